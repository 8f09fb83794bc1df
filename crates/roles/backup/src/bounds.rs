//! The settings of a stream with which an operator removes its records.

use anabranch_catalog::Stream;
use anabranch_types::{Counter, ShardId};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Debug, Clone)]
pub(crate) struct Bounds {
    pub retention: Duration,
    /// The last trimmed record of each shard that has one.
    pub cuts: BTreeMap<ShardId, Counter>,
}

/// The bounds before and after the export of a stream's records, which may reflect either.
#[derive(Debug, Clone)]
pub(crate) struct ExportBounds {
    pub before: Bounds,
    pub after: Bounds,
}

impl Bounds {
    pub fn of(stream: &Stream) -> Self {
        let cuts = stream.cuts.iter().map(|(shard, cut)| (*shard, cut.counter)).collect();
        Bounds { retention: stream.retention, cuts }
    }

    /// Whether the stream was trimmed since `earlier`, or its retention period was shortened.
    pub fn keeps_less_than(&self, earlier: &Bounds) -> bool {
        self.retention < earlier.retention || self.cuts.iter().any(|(shard, cut)| earlier.cuts.get(shard) < Some(cut))
    }
}
