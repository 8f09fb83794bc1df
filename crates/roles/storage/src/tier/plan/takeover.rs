//! Decides whether a stale shard takes over a chain of objects, and what it must read first.

use crate::recovery::facts::data_key_of;
use crate::tier::Lookup;
use anabranch_catalog::StreamMap;
use anabranch_cluster::ShardKey;
use anabranch_shard::{Extension, GroupState, StoredChunk, Target, TierRow, counter_after};
use anabranch_types::{Counter, RecordMark, Timestamp};

/// A row names at most so many lost objects before its oldest intact one, because a search asks for each.
const LOST_MAX: u64 = 64;

pub struct Takeover {
    pub extension: Extension,
    /// `None` if the extension releases no visible record.
    pub local: Option<LocalRecords>,
}

/// The records that an extension releases. The objects must have all of them intact.
pub struct LocalRecords {
    pub last: RecordMark,
    /// Where to find the [`Trace`] of `last`, unless the stale row has uploaded that record.
    pub history: Option<Lookup>,
    /// Read from here through the last object of the stale row.
    pub known: Lookup,
    /// Then read from here through `last`.
    pub newer: Lookup,
}

/// What the objects have at the counter of a local record.
pub struct Trace {
    /// The chunks of its page, if that is readable.
    pub chunks: Vec<StoredChunk>,
    /// The last record of that page, or of the unreadable objects around the counter.
    pub through: RecordMark,
}

impl Trace {
    /// Whether the objects continue the local record `last`. A node that has accepted puts since its restore has given
    /// their counters to other records, which arrived later.
    pub fn continues(&self, last: RecordMark) -> bool {
        if self.chunks.first().is_some_and(|first| first.first() <= last.counter) {
            return self.chunks.iter().any(|own| (own.last(), own.arrival()) == (last.counter, last.arrival));
        }
        // The record was corrupted or trimmed after the copy.
        last.arrival <= self.through.arrival
    }
}

/// A shard as it would be after an extension.
pub struct Extended {
    /// For the first record that is not released yet.
    pub lookup: Lookup,
    /// The last visible record that the extension releases.
    local: Option<RecordMark>,
}

impl Extended {
    /// `None` unless the objects fit the shard.
    pub fn of(state: &GroupState, key: ShardKey, by: &Extension) -> Option<Self> {
        let shard = state.shard(key.stream, key.shard)?;
        let target = state.target(shard, counter_after(shard.released()), Timestamp::EPOCH);
        let mut lookup = Lookup::of(state, shard, target)?;
        lookup.row = by.row_of(shard, state.generation())?;

        let extent = shard.extents.iter().rfind(|extent| extent.last <= by.uploaded.counter);
        let local = extent.map(|extent| RecordMark { counter: extent.last, arrival: extent.arrival });
        Some(Extended { lookup, local: local.filter(|last| target.is_reached_by(*last)) })
    }

    /// Adds the missing objects before the first one, unless their records have expired or were trimmed. Only an operator
    /// may let readers skip them.
    fn with_lost_start(&self, mut found: Extension) -> Extension {
        let Some(previous) = found.previous.filter(|last| self.lookup.target.is_reached_by(*last)) else {
            return found;
        };
        let first = if self.local.is_some() { 0 } else { found.runs[0].first.saturating_sub(LOST_MAX) };
        found.runs[0].first = first;
        found.previous = (first > 0).then_some(RecordMark { counter: Counter::ZERO, arrival: Timestamp::EPOCH });
        Extension { oldest: previous, earlier_bytes: 0, ..found }
    }
}

impl Takeover {
    /// `None` if the shard continues without the objects.
    pub fn plan(state: &GroupState, key: ShardKey, stale: &TierRow, mut extension: Extension) -> Option<Self> {
        if stale.next == 0 {
            extension = Extended::of(state, key, &extension)?.with_lost_start(extension);
        }
        let Extended { lookup, local } = Extended::of(state, key, &extension)?;
        let Some(last) = local else { return Some(Takeover { extension, local: None }) };
        // Objects that add no record are not worth the release.
        if Some(last) == lookup.row.uploaded {
            return None;
        }

        let known_end = counter_after(stale.uploaded);
        let mut history = None;
        if last.counter >= known_end {
            if last.counter < counter_after(lookup.row.hidden) {
                return None;
            }
            history.insert(lookup.clone()).target = Target { from: last.counter, at: Timestamp::EPOCH };
        }

        let mut known = lookup.clone();
        known.row = stale.clone();

        let mut newer = lookup;
        newer.target.from = newer.target.from.max(known_end);
        // A repair then starts at the first newer object, also if the ones before it are lost too.
        if stale.next > 0 {
            newer.row.first = stale.next;
            newer.row.hidden = stale.uploaded;
            newer.row.hidden_bytes = stale.uploaded_bytes;
        }
        Some(Takeover { extension, local: Some(LocalRecords { last, history, known, newer }) })
    }
}

/// Whether a page that ends at `arrival` needs a data key which was lost with the newer catalog. A catalog that was
/// `recovered` at that time gives the ids of lost keys to new ones.
pub fn lacks_key(stream: &StreamMap, recovered: Option<Timestamp>, page: &[StoredChunk], arrival: Timestamp) -> bool {
    let is_reused = |created| recovered.is_some_and(|began| arrival < began && began <= created);
    let mut keys = page.iter().filter_map(data_key_of);
    keys.any(|id| stream.data_key(id).is_none_or(|key| is_reused(key.created)))
}
