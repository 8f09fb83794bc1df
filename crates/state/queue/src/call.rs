//! The calls to a data group's leader, and their replies. Add variants at the end, and never add a field.

use crate::codec::{Malformed, decode_prefix, encode};
use crate::entry::{Action, Delivery, Settlement};
use crate::pending::{Kind, RecordKey};
use crate::queue::ShardProgress;
use crate::state::QueueKey;
use anabranch_types::{MapVersion, RecordOut, ShardId, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A request about one queue. All but `Receive` are idempotent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// Waits up to this long for a visible record, and claims none. The reply is a `usize` that estimates their number.
    Wait(Kind, Duration),
    /// The reply is a list of [`Delivered`].
    Receive(Receive),
    /// The reply is a `Vec<Settled>`.
    Settle(Vec<Settlement>),
    /// The reply is [`Counts`].
    Count,
    /// The reply is an `Option<ShardProgress>`.
    Export(ShardId),
    /// As [`Entry::Import`](crate::Entry::Import). The reply is `()`.
    Import(MapVersion, ShardId, ShardProgress),
}

impl Call {
    pub fn encode(&self, queue: QueueKey) -> Bytes {
        encode(&(queue, self)).into()
    }
}

/// Claims the records that are visible now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receive {
    pub kind: Kind,
    pub records_max: usize,
    /// Data and key bytes. The first record is returned even if it is larger.
    pub bytes_max: u64,
    pub timeout_ms: u32,
}

/// One group's part of a queue's counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub visible: u64,
    pub has_more_visible: bool,
    pub in_flight: u64,
    pub dead_letters: u64,
    pub dead_letters_in_flight: u64,
    /// Of the ordinary records.
    pub oldest_arrival: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivered {
    pub shard: ShardId,
    pub record: RecordOut,
    pub delivery: Delivery,
}

/// Ends with the lengths of the partition key and the data.
type Header = (RecordKey, Timestamp, Delivery, Option<usize>, usize);

impl Delivered {
    pub fn undo(&self, kind: Kind) -> Settlement {
        Settlement { record: (self.shard, self.record.counter), delivery: self.delivery.id, kind, action: Action::Undo }
    }

    /// The headers of all records, and then their keys and data.
    pub fn encode_list(list: &[Delivered]) -> Bytes {
        let header = |Delivered { shard, record, delivery }: &Delivered| -> Header {
            let key_bytes = record.partition_key.as_ref().map(Bytes::len);
            ((*shard, record.counter), record.arrival, *delivery, key_bytes, record.data.len())
        };
        let mut message = encode(&list.iter().map(header).collect::<Vec<_>>());
        let parts = list.iter().flat_map(|one| one.record.partition_key.iter().chain([&one.record.data]));
        message.reserve_exact(parts.clone().map(Bytes::len).sum());
        parts.for_each(|part| message.extend_from_slice(part));
        message.into()
    }

    /// The records are slices of `message`.
    ///
    /// # Errors
    /// [`Malformed`] if it is truncated or from a newer version.
    pub fn decode_list(message: &Bytes) -> Result<Vec<Delivered>, Malformed> {
        let (headers, mut rest) = decode_prefix::<Vec<Header>>(message)?;
        let mut take =
            |bytes: usize| rest.split_off(..bytes).map(|part| message.slice_ref(part)).ok_or(Malformed::Layout);
        let list = headers.into_iter().map(|((shard, counter), arrival, delivery, key_bytes, data_bytes)| {
            let partition_key = key_bytes.map(&mut take).transpose()?;
            let data = take(data_bytes)?;
            Ok(Delivered { shard, record: RecordOut { counter, arrival, partition_key, data }, delivery })
        });
        list.collect()
    }
}
