//! Batches prepared before the run, so that sending is cheap.

use super::credits::Grant;
use crate::link::frame;
use crate::requests;
use anabranch_proto::packed_batch;
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::{ProduceBatch, ProduceRecord, ProduceRequest, PutEntry};
use bytes::Bytes;

/// Distinct batches that are sent in rotation, with increasing numbers.
pub struct Batches {
    prepared: Vec<ProduceBatch>,
    sent: u64,
    records: usize,
    costs: Vec<Grant>,
}

impl Batches {
    /// Divides `pool` into batches of `records`, with a random partition key per record.
    pub fn prepare(pool: &[Bytes], records: usize) -> Batches {
        let record = |data: &Bytes| {
            let entry = PutEntry { partition_key: requests::random_key(), explicit_hash_key: None, data: data.clone() };
            ProduceRecord { number: 0, entry: Some(entry), ..Default::default() }
        };
        let batch = |data: &[Bytes]| ProduceBatch { records: data.iter().map(record).collect(), ..Default::default() };
        let prepared: Vec<ProduceBatch> = pool.chunks_exact(records).map(batch).collect();
        let cost = |batch: &ProduceBatch| Grant {
            records: records as u64,
            bytes: batch.records.iter().map(credit_bytes).sum(),
        };
        Batches { costs: prepared.iter().map(cost).collect(), prepared, sent: 0, records }
    }

    /// Converts all batches to the packed form.
    pub fn pack(&mut self) {
        for batch in &mut self.prepared {
            (0..).zip(&mut batch.records).for_each(|(number, record)| record.number = number);
            packed_batch::pack(batch);
        }
    }

    /// The credits that the next batch needs.
    pub fn cost(&self) -> Grant {
        self.costs[self.sent as usize % self.costs.len()]
    }

    /// The next framed batch. Batch n, counted from 1, starts at record (n - 1) * records + 1.
    pub fn next(&mut self, settled_below: u64) -> Bytes {
        let at = usize::try_from(self.sent).unwrap_or(usize::MAX) % self.prepared.len();
        let first = self.sent * self.records as u64 + 1;
        self.sent += 1;
        let mut batch = std::mem::take(&mut self.prepared[at]);
        (batch.batch, batch.settled_below) = (self.sent, settled_below);
        batch.first_number = if batch.records.is_empty() { first } else { 0 };
        for (number, record) in (first..).zip(&mut batch.records) {
            record.number = number;
        }
        let mut request = ProduceRequest { step: Some(Step::Batch(batch)) };
        let framed = frame(&request);
        if let Some(Step::Batch(batch)) = request.step.take() {
            self.prepared[at] = batch;
        }
        framed
    }
}

fn credit_bytes(record: &ProduceRecord) -> u64 {
    record.entry.as_ref().map_or(0, |entry| (entry.data.len() + entry.partition_key.len()) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::Frames;
    use prost::Message;

    #[test]
    fn numbers_increase_while_batches_repeat() {
        let mut batches = Batches::prepare(&[1, 2, 3, 4, 5, 6, 7].map(requests::random_data), 3);
        let mut frames = Frames::default();
        let mut sent = Vec::new();
        for bytes in [6, 15, 6] {
            assert_eq!(batches.cost(), Grant { records: 3, bytes: bytes + 3 * 20 });
            frames.push(&batches.next(0));
            let message = frames.next().expect("no error").expect("a whole frame");
            match ProduceRequest::decode(message).expect("a request").step {
                Some(Step::Batch(batch)) => sent.push(batch),
                other => panic!("{other:?}"),
            }
        }
        let numbers: Vec<u64> = sent.iter().flat_map(|batch| batch.records.iter().map(|r| r.number)).collect();
        assert_eq!(numbers, (1..=9).collect::<Vec<_>>());
        assert_eq!(sent.iter().map(|batch| batch.batch).collect::<Vec<_>>(), [1, 2, 3]);
        assert_eq!(sent[0].records[1].entry, sent[2].records[1].entry);
        assert_ne!(sent[0].records[1].entry, sent[1].records[1].entry);
    }
}
