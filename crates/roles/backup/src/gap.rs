//! Locates the records of an unreadable segment. A manifest does not list them, but in each shard they lie between those
//! of the intact segments.

use crate::manifest::Records;
use crate::segment::Page;
use anabranch_catalog::StreamMap;
use anabranch_types::{Counter, SequenceNumber, ShardId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A stream with more unreadable segments gets no holes, which bounds their number.
const UNREADABLE_MAX: usize = 16;

/// A record's counter and arrival time.
pub(crate) type Mark = (Counter, Timestamp);

/// The first and the last record of each shard in an intact segment.
pub(crate) type Spans = BTreeMap<ShardId, (Mark, Mark)>;

pub(crate) fn spans(pages: &[Page]) -> Spans {
    let mut spans = Spans::new();
    for (shard, chunks) in pages {
        let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else { continue };
        let counter = Counter::from_bits(first.last().bits() + 1 - first.record_count()).unwrap_or(Counter::ZERO);
        let last = (last.last(), last.arrival());
        spans.entry(*shard).or_insert(((counter, first.arrival()), last)).1 = last;
    }
    spans
}

/// The part of a shard between two intact records. It may be empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hole {
    pub shard: ShardId,
    /// `None` is the shard's start.
    pub after: Option<Mark>,
    /// `None` is the end of the shard's records in the backup.
    pub before: Option<Mark>,
    /// No record of the hole has a higher counter.
    pub through: Counter,
}

/// The holes that segment `place` leaves. `spans` has an entry per segment of `records`, which is `None` if that one is
/// unreadable. Returns `None` if too many are.
pub(crate) fn holes(records: &Records, spans: &[Option<&Spans>], place: usize) -> Option<Vec<Hole>> {
    let is_bounded = spans.iter().filter(|spans| spans.is_none()).nth(UNREADABLE_MAX).is_none();
    is_bounded.then(|| holes_around(records, spans, place))
}

/// Like [`holes`], without its limit. Neighbouring unreadable segments have the same holes.
pub(crate) fn holes_around(records: &Records, spans: &[Option<&Spans>], place: usize) -> Vec<Hole> {
    let holes = records.shards.iter().filter_map(|(shard, position)| {
        let after = spans[..place].iter().rev().find_map(|spans| Some((*spans)?.get(shard)?.1));
        let before = spans[place..].iter().find_map(|spans| Some((*spans)?.get(shard)?.0));
        let through = before.map_or(position.last, |(counter, _)| counter.previous());
        after.is_none_or(|(counter, _)| counter < through).then_some(Hole { shard: *shard, after, before, through })
    });
    holes.collect()
}

/// The records that a restore left out because their object is unreadable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Gap {
    pub stream: String,
    pub object: String,
    pub fault: String,
    /// Some may have expired before the backup.
    pub records: u64,
    /// Where the records can be. `None` if the stream has too many gaps to tell.
    pub shards: Option<Vec<ShardGap>>,
}

/// The sequence numbers of the restored records around a gap. `None` is the start or the end of the shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ShardGap {
    pub shard_id: String,
    pub after: Option<String>,
    pub before: Option<String>,
}

impl Hole {
    pub fn describe(&self, stream: &StreamMap) -> Option<ShardGap> {
        let epoch = stream.shard(self.shard)?.epoch();
        let number = |(counter, arrival): Mark| SequenceNumber::of_record(epoch, counter, arrival).to_string();
        Some(ShardGap {
            shard_id: self.shard.to_string(),
            after: self.after.map(number),
            before: self.before.map(number),
        })
    }
}
