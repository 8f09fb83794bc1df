//! Writes the results of records into a response.

use super::record::Outcome;
use crate::wire;
use anabranch_proto::v1::{Error, ProduceFailed, ProduceResponse, ProduceStored, ProduceStoredRange};
use anabranch_types::SequenceNumber;

/// The most stored records, ranges and failures in one response.
const ELEMENTS_MAX: usize = 1_000;

/// A response that is being filled.
pub(super) struct Results {
    pub message: ProduceResponse,
    /// The sequence number that would continue the last range.
    next: Option<SequenceNumber>,
}

impl Results {
    pub fn new(packed: bool) -> Self {
        Results { message: ProduceResponse { packed, ..ProduceResponse::default() }, next: None }
    }

    pub fn is_full(&self) -> bool {
        self.message.stored.len() + self.message.stored_ranges.len() + self.message.failed.len() >= ELEMENTS_MAX
    }

    pub fn push(&mut self, number: u64, outcome: Outcome) {
        match outcome {
            Outcome::Stored(stored) if self.message.packed => {
                let ranges = &mut self.message.stored_ranges;
                let own = stored.sequence_number;
                match ranges.last_mut().filter(|_| self.next == Some(own)) {
                    Some(range) => range.numbers.push(number),
                    None => {
                        let text = wire::stored_out(stored);
                        let shard_id = text.shard_id;
                        let first_sequence_number = text.sequence_number;
                        ranges.push(ProduceStoredRange { shard_id, first_sequence_number, numbers: vec![number] });
                    }
                }
                self.next = Some(SequenceNumber { counter: own.counter.next(), ..own });
            }
            Outcome::Stored(stored) => {
                let text = wire::stored_out(stored);
                let shard_id = text.shard_id;
                let sequence_number = text.sequence_number;
                self.message.stored.push(ProduceStored { number, shard_id, sequence_number });
            }
            Outcome::Failed(error) => {
                self.message.failed.push(ProduceFailed { number, error: Some(error.to_message()), blocked_by: None });
            }
            Outcome::Blocked(by) => {
                // AWS has no such code, because its callers order their own writes.
                let error = Error {
                    code: "BlockedByEarlierFailure".to_owned(),
                    message: format!("Record {by} of the same partition key failed and was not acknowledged."),
                    ..Error::default()
                };
                self.message.failed.push(ProduceFailed { number, error: Some(error), blocked_by: Some(by) });
            }
        }
    }
}
