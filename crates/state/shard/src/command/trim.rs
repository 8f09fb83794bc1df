//! Trim: hides the oldest records of some shards, so that each replica can erase them.
//!
//! ```text
//! kind u8 = 13 | version u8 = 1 | number u64 | count u32 | cuts
//! cut: uid u64 | shard id u32 | counter u64 | arrival ms u48 | bytes u64
//! row: version u8 = 1 | number u64
//! ```

use crate::codec::{Malformed, Reader};
use crate::command;
use crate::command::outcome::Outcome;
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::row_key::RowKey;
use crate::group_state::shard::{read_cut, write_cut};
use crate::group_state::split::read_key;
use anabranch_types::{Counter, RecordMark, ShardId, StreamUid};
use bytes::{BufMut, Bytes};

pub(crate) const TRIM_ROW_VERSION: u8 = 1;

/// Brings a group up to a trim of the catalog. Every group logs it, even without cuts, so that each replica can tell
/// when its state knows all that must be erased.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trim {
    /// The catalog's latest trim.
    pub number: u64,
    pub cuts: Vec<ShardCut>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardCut {
    pub stream: StreamUid,
    pub shard: ShardId,
    /// The last record to hide.
    pub last: RecordMark,
    /// The bytes to subtract from the extent of `last`, if that extent also has later records.
    pub bytes: u64,
}

impl Trim {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::TRIM, command::VERSION];
        out.put_u64(self.number);
        out.put_u32(u32::try_from(self.cuts.len()).expect("shards are numbered in 32 bits"));
        for cut in &self.cuts {
            out.put_u64(cut.stream.0);
            out.put_u32(cut.shard.0);
            write_cut(&mut out, cut.last);
            out.put_u64(cut.bytes);
        }
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let number = reader.u64("trim number")?;
        let mut cuts = Vec::new();
        for _ in 0..reader.u32("cut count")? {
            let (stream, shard) = read_key(reader)?;
            cuts.push(ShardCut { stream, shard, last: read_cut(reader)?, bytes: reader.u64("cut bytes")? });
        }
        Ok(Trim { number, cuts })
    }

    pub(crate) fn apply(self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        if self.number > state.last_trim {
            state.last_trim = self.number;
            effects.put_row(RowKey::Trim.encode(), [&[TRIM_ROW_VERSION][..], &self.number.to_be_bytes()].concat());
        }

        let end = Counter::new(state.generation, state.applied, 0);
        // Whatever a leader proposes, no later record is hidden.
        for cut in self.cuts.iter().filter(|cut| cut.last.counter < end) {
            cut.apply(state, effects);
        }

        if state.has_extents() {
            // Replicas rewrite only closed buckets.
            let live = state.live_bytes();
            state.buckets.close_if(end, effects, |open| live.get(&open.bucket.id) < Some(&open.bucket.chunk_bytes));
            state.remove_expired(effects);
        }
        Outcome::Trimmed
    }
}

impl ShardCut {
    fn apply(&self, state: &mut GroupState, effects: &mut Effects) {
        let shard = state.numbers.get(&(self.stream, self.shard)).and_then(|no| state.shards.get_mut(no));
        let Some(shard) = shard.filter(|shard| self.last.counter >= shard.kept_from()) else { return };

        // New records are never dated before the cut, so its arrival must be at least that of each removed extent.
        let mut arrival = shard.cut.map_or(self.last.arrival, |earlier| earlier.arrival.max(self.last.arrival));
        for extent in shard.extents.extract_if(.., |extent| extent.last <= self.last.counter) {
            arrival = arrival.max(extent.arrival);
            effects.delete_extent(shard.no, extent.bucket);
        }
        if let Some(extent) = shard.extents.first_mut().filter(|extent| extent.first <= self.last.counter) {
            extent.first = self.last.counter.next();
            // Only a loss of bytes shows that the bucket has garbage.
            extent.bytes = extent.bytes.saturating_sub(self.bytes.max(1));
            effects.put_extent(shard.no, *extent);
        }

        debug_assert!(shard.cut.is_none_or(|cut| cut.counter <= self.last.counter), "a cut never moves back");
        shard.cut = Some(RecordMark { arrival, ..self.last });
        effects.put_row(RowKey::Shard(shard.no).encode(), shard.encode());
    }
}
