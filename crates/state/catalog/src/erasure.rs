//! The cluster's latest trim, and the nodes that have yet to erase its records
//! (docs/internals/design/retention.md#trims).

use crate::codec::fields;
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use crate::stream::Stream;
use anabranch_types::{Counter, MapVersion, NodeId, RecordMark, ShardId};
use bytes::Bytes;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Erasure {
    /// A trim's number is the first map version that contains it. 0 before the first.
    pub last_trim: u64,
    pub nodes: BTreeMap<NodeId, PendingErasure>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingErasure {
    /// The node has erased the records of all trims with lower numbers.
    pub from: u64,
    /// The node is done after a pass that began at this version or later.
    pub until: MapVersion,
    /// Why the node cannot finish, and the remedy.
    pub obstacle: Option<String>,
}

fields!(Erasure { last_trim, nodes });
fields!(PendingErasure { from, until, obstacle });
fields!(RecordMark { counter, arrival });

impl Erasure {
    pub(crate) fn require(&mut self, node: NodeId, from: u64, until: MapVersion) {
        let pending = self.nodes.entry(node).or_insert(PendingErasure { from, until, obstacle: None });
        pending.from = pending.from.min(from);
        pending.until = until;
    }

    /// A new replica can receive trimmed records from any node that still has them.
    pub(crate) fn add_receiver(&mut self, node: NodeId, version: MapVersion) {
        if let Some(from) = self.nodes.values().map(|pending| pending.from).min() {
            self.require(node, from, version);
        }
    }
}

impl ShardMap {
    pub fn erasure(&self) -> &Erasure {
        &self.erasure
    }

    pub(crate) fn erasure_row(&self) -> Option<(Bytes, Bytes)> {
        (self.erasure.last_trim > 0).then(|| (RowKey::Erasure.encode(), encode_value(self.erasure())))
    }
}

impl Stream {
    /// The records of `shard` below this counter are trimmed.
    pub fn kept_from(&self, shard: ShardId) -> Counter {
        self.cuts.get(&shard).map_or(Counter::ZERO, |cut| cut.counter.next())
    }
}
