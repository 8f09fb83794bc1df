//! A shard's lineage, state and newest record.

use crate::chunk_key::{ShardNo, counter};
use crate::codec::{Malformed, Reader, Writer};
use crate::group_state::bucket::Newest;
use crate::group_state::extent::Extent;
use crate::tier::row::TierRow;
use crate::tier::{read_mark, write_mark};
use anabranch_types::{Counter, HashKeyRange, RecordMark, ShardEpoch, ShardId, StreamUid, Timestamp};
use bytes::{BufMut, Bytes};

/// Version 2 is version 1 with a cut at its end. Version 3 has an optional cut and the tier's row there.
pub(crate) const SHARD_ROW_VERSION: u8 = 3;

/// The shards that a shard took its hash keys from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parents {
    /// It was created with its stream.
    None,
    /// It is a half of a split shard.
    Split(ShardId),
    /// It replaced two adjacent shards.
    Merge(ShardId, ShardId),
}

/// Whether a shard accepts records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardState {
    /// It accepts records.
    Open,
    /// It is permanently closed.
    Sealed {
        /// At or after the arrival of its last record: the time in its ending sequence number.
        closed: Timestamp,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shard {
    /// Its number in the group; the key of its row.
    pub no: ShardNo,
    pub stream: StreamUid,
    /// Its id and creation second, which every sequence number carries.
    pub epoch: ShardEpoch,
    pub range: HashKeyRange,
    pub parents: Parents,
    pub state: ShardState,
    /// Its newest record, unless all have expired. Replicas may then differ in it. Not part of the row: load derives it
    /// from the extents, the last released record, or the chunks of unindexed buckets.
    pub newest: Option<Newest>,
    /// Its records in the indexed buckets, oldest first. Each extent has a row of its own.
    pub extents: Vec<Extent>,
    /// The last record that a [`Trim`](crate::Trim) has hidden. Never decreases.
    pub cut: Option<RecordMark>,
    /// Its objects, once an upload has begun.
    pub tier: Option<Box<TierRow>>,
    /// The last record of the extents that have expired since this replica was loaded. Not stored.
    pub(crate) last_expired: Option<Counter>,
}

impl Shard {
    /// The records below this counter are trimmed.
    pub fn kept_from(&self) -> Counter {
        self.cut.map_or(Counter::ZERO, |cut| cut.counter.next())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut row = vec![if self.tier.is_some() { SHARD_ROW_VERSION } else { 1 + u8::from(self.cut.is_some()) }];
        row.put_u64(self.stream.0);
        write_shard(&mut row, self.epoch, self.range, self.parents);
        match self.state {
            ShardState::Open => row.put_u8(0),
            ShardState::Sealed { closed } => {
                row.put_u8(1);
                row.timestamp(closed);
            }
        }
        if let Some(tier) = &self.tier {
            write_mark(&mut row, self.cut);
            tier.write(&mut row);
        } else if let Some(cut) = self.cut {
            write_cut(&mut row, cut);
        }
        row
    }

    pub(crate) fn decode(no: ShardNo, row: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(row);
        let version = reader.u8("row version")?;
        let stream = StreamUid(reader.u64("stream uid")?);
        let (epoch, range, parents) = read_shard(&mut reader)?;

        let invalid = reader.malformed("shard state");
        let state = match reader.u8("shard state")? {
            0 => ShardState::Open,
            1 => ShardState::Sealed { closed: reader.timestamp("closed")? },
            _ => return Err(invalid),
        };

        let cut = match version {
            1 => None,
            2 => Some(read_cut(&mut reader)?),
            _ => read_mark(&mut reader, "cut")?,
        };
        let tier = (version > 2).then(|| TierRow::read(&mut reader)).transpose()?.map(Box::new);
        reader.end("shard row")?;

        Ok(Shard {
            no,
            stream,
            epoch,
            range,
            parents,
            state,
            newest: None,
            extents: Vec::new(),
            cut,
            tier,
            last_expired: None,
        })
    }

    /// The earliest arrival time for a new record. No dropped record is later than both `dates_from` and the cut, so
    /// the result is the same after a restart.
    pub(crate) fn earliest_arrival(&self, dates_from: Timestamp) -> Timestamp {
        let dropped = self.cut.map_or(dates_from, |cut| cut.arrival.max(dates_from));
        self.newest.map_or(dropped, |newest| newest.arrival.max(dropped))
    }
}

pub(crate) fn write_cut(out: &mut Vec<u8>, cut: RecordMark) {
    out.put_u64(cut.counter.bits());
    out.timestamp(cut.arrival);
}

pub(crate) fn read_cut(reader: &mut Reader<'_>) -> Result<RecordMark, Malformed> {
    Ok(RecordMark { counter: counter(reader, "cut counter")?, arrival: reader.timestamp("cut arrival")? })
}

/// The largest creation second that fits in a sequence number. A truncated one could collide with another shard's.
const CREATED_SECONDS_MAX: u64 = (1 << 36) - 1;

pub(crate) fn write_shard(out: &mut Vec<u8>, epoch: ShardEpoch, range: HashKeyRange, parents: Parents) {
    out.put_u32(epoch.shard.0);
    out.put_u64(epoch.created_s);
    out.range(range);
    match parents {
        Parents::None => out.put_u8(0),
        Parents::Split(parent) => {
            out.put_u8(1);
            out.put_u32(parent.0);
        }
        Parents::Merge(parent, adjacent) => {
            out.put_u8(2);
            out.put_u32(parent.0);
            out.put_u32(adjacent.0);
        }
    }
}

pub(crate) fn read_shard(reader: &mut Reader<'_>) -> Result<(ShardEpoch, HashKeyRange, Parents), Malformed> {
    let invalid = reader.malformed("shard id or its creation");
    let shard = ShardId(reader.u32("shard id")?);
    let created_s = reader.u64("shard created")?;
    if shard.0 >> 31 != 0 || created_s > CREATED_SECONDS_MAX {
        return Err(invalid);
    }

    let range = reader.range("hash key range")?;
    let invalid = reader.malformed("parents");
    let parents = match reader.u8("parents")? {
        0 => Parents::None,
        1 => Parents::Split(ShardId(reader.u32("parent")?)),
        2 => Parents::Merge(ShardId(reader.u32("parent")?), ShardId(reader.u32("adjacent parent")?)),
        _ => return Err(invalid),
    };
    Ok((ShardEpoch { created_s, shard }, range, parents))
}
