//! The item in which the Kinesis Client Library (KCL) stores a lease. To the tables it is an item like any other.

use std::collections::BTreeSet;

use anabranch_types::{HashKeyRange, SequenceNumber, ShardEpoch, ShardId};

use crate::condition::{Comparator, Condition, Operand};
use crate::path::Path;
use crate::value::{Item, Value};

/// The partition key of a lease table.
pub const KEY: &str = "leaseKey";

// The checkpoints that are not sequence numbers.
pub const TRIM_HORIZON: &str = "TRIM_HORIZON";
pub const LATEST: &str = "LATEST";
pub const AT_TIMESTAMP: &str = "AT_TIMESTAMP";
pub const SHARD_END: &str = "SHARD_END";

const CHECKPOINT: &str = "checkpoint";
const SUB_SEQUENCE_NUMBER: &str = "checkpointSubSequenceNumber";
const COUNTER: &str = "leaseCounter";
const OWNER: &str = "leaseOwner";
const STARTING_HASH_KEY: &str = "startingHashKey";
const ENDING_HASH_KEY: &str = "endingHashKey";
const PARENTS: &str = "parentShardId";
const CHILDREN: &str = "childShardIds";
const ENTITY_TYPE: &str = "entityType";

/// Omits pending checkpoints and the state of a handover. Leases sort by key, so parents precede their children.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lease {
    /// The shard id. An application with several streams uses `account:stream:epoch:shard`.
    pub key: String,
    pub checkpoint: String,
    /// The last processed part of an aggregate. With [`AT_TIMESTAMP`], the time in milliseconds.
    pub sub_sequence_number: Option<u64>,
    /// Every renewal increases it, and a worker's write fails unless it has the worker's last value.
    pub counter: Option<u64>,
    /// A stopped worker remains the owner, so only the counter shows whether it runs.
    pub owner: Option<String>,
    pub starting_hash_key: Option<String>,
    pub ending_hash_key: Option<String>,
    pub parents: BTreeSet<String>,
    pub children: BTreeSet<String>,
    /// Newer versions of KCL 3 distinguish leases from their other items by it.
    pub entity_type: Option<String>,
}

/// The stream in the key of a lease. The application chooses the account and the epoch, so they need not be the stream's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamIdentifier<'a> {
    pub account: &'a str,
    pub name: &'a str,
    /// Normally the stream's creation time in seconds.
    pub epoch: &'a str,
}

impl Lease {
    /// A lease without an owner. `identifier` is as in [`Lease::identifier`].
    pub fn new(identifier: Option<&str>, shard_id: &str, checkpoint: String) -> Self {
        let key = identifier.map_or_else(|| shard_id.to_owned(), |identifier| format!("{identifier}:{shard_id}"));
        Lease { key, checkpoint, sub_sequence_number: Some(0), counter: Some(0), ..Lease::default() }
    }

    /// `None` for other items, such as those that KCL 3 keeps about its workers.
    pub fn parse(item: &Item) -> Option<Self> {
        let text = |name: &str| if let Value::String(text) = item.get(name)? { Some(text.clone()) } else { None };
        let number = |name: &str| if let Value::Number(number) = item.get(name)? { number.to_u64() } else { None };
        let set =
            |name: &str| if let Some(Value::StringSet(set)) = item.get(name) { set.clone() } else { BTreeSet::new() };
        Some(Lease {
            key: text(KEY)?,
            checkpoint: text(CHECKPOINT)?,
            sub_sequence_number: number(SUB_SEQUENCE_NUMBER),
            counter: number(COUNTER),
            owner: text(OWNER),
            starting_hash_key: text(STARTING_HASH_KEY),
            ending_hash_key: text(ENDING_HASH_KEY),
            parents: set(PARENTS),
            children: set(CHILDREN),
            entity_type: text(ENTITY_TYPE),
        })
    }

    pub fn to_item(&self) -> Item {
        let text = |text: Option<&str>| text.map(|text| Value::String(text.to_owned()));
        let number = |number: Option<u64>| number.map(|number| Value::Number(number.into()));
        let set = |set: &BTreeSet<String>| (!set.is_empty()).then(|| Value::StringSet(set.clone()));
        let attributes = [
            (KEY, text(Some(&self.key))),
            (CHECKPOINT, text(Some(&self.checkpoint))),
            (SUB_SEQUENCE_NUMBER, number(self.sub_sequence_number)),
            (COUNTER, number(self.counter)),
            (OWNER, text(self.owner.as_deref())),
            (STARTING_HASH_KEY, text(self.starting_hash_key.as_deref())),
            (ENDING_HASH_KEY, text(self.ending_hash_key.as_deref())),
            (PARENTS, set(&self.parents)),
            (CHILDREN, set(&self.children)),
            (ENTITY_TYPE, text(self.entity_type.as_deref())),
            ("ownerSwitchesSinceCheckpoint", number(Some(0))),
            ("streamName", text(self.identifier())),
            ("shardId", text(self.identifier().map(|_| self.shard_id()))),
        ];
        attributes.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// `account:stream:epoch`. An application with one stream does not store that stream's name.
    pub fn identifier(&self) -> Option<&str> {
        Some(self.key.rsplit_once(':')?.0)
    }

    pub fn stream(&self) -> Option<StreamIdentifier<'_>> {
        match self.identifier()?.split(':').collect::<Vec<_>>()[..] {
            [account, name, epoch] => Some(StreamIdentifier { account, name, epoch }),
            _ => None,
        }
    }

    /// Whether the key names this stream or none.
    pub fn may_belong_to(&self, stream: &str) -> bool {
        self.identifier().is_none() || self.stream().is_some_and(|named| named.name == stream)
    }

    pub fn shard_id(&self) -> &str {
        self.key.rsplit_once(':').map_or(self.key.as_str(), |(_, shard_id)| shard_id)
    }

    /// `None` if the key names no shard of Kinesis.
    pub fn shard(&self) -> Option<ShardId> {
        ShardId::parse(self.shard_id()).ok().filter(|_| self.shard_id().starts_with("shardId-"))
    }

    pub fn sequence_number(&self) -> Option<SequenceNumber> {
        SequenceNumber::parse(&self.checkpoint).ok()
    }

    /// Whether neither the checkpoint nor the hash keys contradict a shard.
    pub fn fits(&self, epoch: ShardEpoch, range: HashKeyRange) -> bool {
        self.sequence_number().is_none_or(|number| number.epoch == epoch)
            && self.starting_hash_key.as_ref().is_none_or(|key| *key == range.start().0.to_string())
            && self.ending_hash_key.as_ref().is_none_or(|key| *key == range.end().0.to_string())
    }
}

/// Holds while a lease has this counter. With `None`, it also holds for a missing lease.
pub fn has_counter(counter: Option<u64>) -> Condition {
    let path = Path::new(COUNTER);
    match counter {
        Some(seen) => {
            Condition::Compare(Operand::Path(path), Comparator::Equal, Operand::Value(Value::Number(seen.into())))
        }
        None => Condition::Not(Box::new(Condition::Exists(path))),
    }
}

/// Moves a finished lease back to `checkpoint`, and keeps the attributes that [`Lease`] omits.
pub fn reopen(item: &mut Item, checkpoint: String) {
    item.insert(CHECKPOINT.to_owned(), Value::String(checkpoint));
    item.remove(CHILDREN);
}
