//! The outcome of any command except Put.
//!
//! ```text
//! version u8 = 1 | tag u8 | fields
//! 1 initialized    generation u8
//! 2 created        new u32 | existing u32
//! 3 dropped        shards u32
//! 4 sealed         shard u32 | created s u64 | closed ms u48
//! 5 ticked         trim clock ms u48 | dropped buckets u32
//! 6 retention set  retention ms u48
//! 7 indexed        from bucket u32
//! 8 split step
//! 9 trimmed
//! 10 tiered
//! 16 not initialized    17 generation or policy differs    18 stream or shard not found
//! 19 stream was dropped 20 shard differs: shard u32        21 retention too long: most ms u48
//! 22 frozen
//! ```

use crate::codec::{Malformed, Reader, Writer};
use crate::group_state::bucket::BucketId;
use crate::group_state::policy::{read_span, write_span};
use anabranch_types::{SequenceNumber, ShardEpoch, ShardId, Timestamp};
use bytes::{BufMut, Bytes};
use std::time::Duration;

const OUTCOME_VERSION: u8 = 1;

/// The outcome of every entry that a frozen group rejects. No outcome of a Put or of a queue has these bytes.
pub const FROZEN_OUTCOME: &[u8] = &[OUTCOME_VERSION, 22];

/// A command's outcome, the same on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The group has this policy and generation.
    Initialized { generation: u8 },
    /// The shards exist. For an import, the counts are those of chunks.
    Created {
        /// Shards that this command created.
        new: u32,
        /// Shards that already existed.
        existing: u32,
    },
    /// A stream was dropped, or shards were forgotten.
    Dropped {
        /// Shards that this command removed.
        shards: u32,
    },
    Sealed {
        epoch: ShardEpoch,
        /// The time in its ending sequence number.
        closed: Timestamp,
    },
    /// The trim clock was advanced.
    Ticked {
        /// At or after the time of the tick.
        trim_clock: Timestamp,
        dropped_buckets: u32,
    },
    /// The stream keeps records this long.
    RetentionSet { retention: Duration },
    /// The group records extents.
    Indexed {
        /// Extents describe the buckets from this id on.
        from: BucketId,
    },
    /// A step of a split was applied, or came too late.
    SplitStep,
    /// The group has applied the trim.
    Trimmed,
    /// The group has applied the steps of the tier that were still valid.
    Tiered,
    /// The command changed nothing.
    Rejected(Rejection),
}

/// Why a command changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// `Init` has not been applied, or `EnableExtents` for a command that needs extents.
    #[error("the group is not initialized")]
    NotInitialized,
    /// The group was initialized with another policy or generation.
    #[error("the group was initialized differently")]
    InitializedDifferently,
    #[error("the group has no such stream or shard")]
    NotFound,
    /// The stream was dropped; its uid is not used again.
    #[error("the stream was dropped")]
    StreamDropped,
    /// The shard exists with another range, parents, stream name or creation time.
    #[error("{0} exists and differs")]
    ShardDiffers(ShardId),
    #[error("retention exceeds the group's maximum of {most:?}")]
    RetentionTooLong {
        /// The longest retention of the group.
        most: Duration,
    },
    #[error("the group is frozen for a split")]
    Frozen,
}

impl Outcome {
    /// The ending sequence number that a seal fixed; none for other outcomes.
    pub fn ending(&self) -> Option<SequenceNumber> {
        match *self {
            Outcome::Sealed { epoch, closed } => Some(SequenceNumber::ending(epoch, closed)),
            _ => None,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![OUTCOME_VERSION];
        match *self {
            Outcome::Initialized { generation } => out.extend([1, generation]),
            Outcome::Created { new, existing } => {
                out.put_u8(2);
                out.put_u32(new);
                out.put_u32(existing);
            }
            Outcome::Dropped { shards } => {
                out.put_u8(3);
                out.put_u32(shards);
            }
            Outcome::Sealed { epoch, closed } => {
                out.put_u8(4);
                out.put_u32(epoch.shard.0);
                out.put_u64(epoch.created_s);
                out.timestamp(closed);
            }
            Outcome::Ticked { trim_clock, dropped_buckets } => {
                out.put_u8(5);
                out.timestamp(trim_clock);
                out.put_u32(dropped_buckets);
            }
            Outcome::RetentionSet { retention } => {
                out.put_u8(6);
                write_span(&mut out, retention);
            }
            Outcome::Indexed { from } => {
                out.put_u8(7);
                out.put_u32(from.0);
            }
            Outcome::SplitStep => out.put_u8(8),
            Outcome::Trimmed => out.put_u8(9),
            Outcome::Tiered => out.put_u8(10),
            Outcome::Rejected(rejection) => rejection.write(&mut out),
        }

        out.into()
    }

    /// Reads the outcome of any command but Put.
    ///
    /// # Errors
    /// [`Malformed`] when `outcome` is not what apply returned for such a command.
    pub fn decode(outcome: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(outcome);
        let rejection = reader.malformed("outcome version");
        if reader.u8("outcome version")? != OUTCOME_VERSION {
            return Err(rejection);
        }

        let decoded = match reader.u8("outcome")? {
            1 => Outcome::Initialized { generation: reader.u8("generation")? },
            2 => Outcome::Created { new: reader.u32("new")?, existing: reader.u32("existing")? },
            3 => Outcome::Dropped { shards: reader.u32("shards")? },
            4 => {
                let shard = ShardId(reader.u32("shard")?);
                let epoch = ShardEpoch { shard, created_s: reader.u64("created")? };
                Outcome::Sealed { epoch, closed: reader.timestamp("closed")? }
            }
            5 => Outcome::Ticked {
                trim_clock: reader.timestamp("trim clock")?,
                dropped_buckets: reader.u32("dropped buckets")?,
            },
            6 => Outcome::RetentionSet { retention: read_span(&mut reader, "retention")? },
            7 => Outcome::Indexed { from: BucketId(reader.u32("bucket")?) },
            8 => Outcome::SplitStep,
            9 => Outcome::Trimmed,
            10 => Outcome::Tiered,
            tag => Outcome::Rejected(Rejection::read(tag, &mut reader)?),
        };

        reader.end("outcome")?;
        Ok(decoded)
    }
}

impl Rejection {
    fn write(self, out: &mut Vec<u8>) {
        match self {
            Rejection::NotInitialized => out.put_u8(16),
            Rejection::InitializedDifferently => out.put_u8(17),
            Rejection::NotFound => out.put_u8(18),
            Rejection::StreamDropped => out.put_u8(19),
            Rejection::ShardDiffers(shard) => {
                out.put_u8(20);
                out.put_u32(shard.0);
            }
            Rejection::RetentionTooLong { most } => {
                out.put_u8(21);
                write_span(out, most);
            }
            Rejection::Frozen => out.put_u8(22),
        }
    }

    fn read(tag: u8, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        match tag {
            16 => Ok(Rejection::NotInitialized),
            17 => Ok(Rejection::InitializedDifferently),
            18 => Ok(Rejection::NotFound),
            19 => Ok(Rejection::StreamDropped),
            20 => Ok(Rejection::ShardDiffers(ShardId(reader.u32("shard")?))),
            21 => Ok(Rejection::RetentionTooLong { most: read_span(reader, "longest retention")? }),
            22 => Ok(Rejection::Frozen),
            _ => Err(reader.malformed("outcome")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_outcome_round_trips_and_every_truncation_is_rejected() {
        let (time, span) = (Timestamp::from_millis(1 << 40), Duration::from_millis(1 << 41));
        let rejections = [
            Rejection::NotInitialized,
            Rejection::InitializedDifferently,
            Rejection::NotFound,
            Rejection::StreamDropped,
            Rejection::ShardDiffers(ShardId(u32::MAX)),
            Rejection::RetentionTooLong { most: span },
        ];
        let outcomes = [
            Outcome::Initialized { generation: 127 },
            Outcome::Created { new: 1, existing: u32::MAX },
            Outcome::Dropped { shards: 2 },
            Outcome::Sealed { epoch: ShardEpoch { created_s: 3, shard: ShardId(4) }, closed: time },
            Outcome::Ticked { trim_clock: time, dropped_buckets: 5 },
            Outcome::RetentionSet { retention: span },
            Outcome::Indexed { from: BucketId(6) },
        ];
        for outcome in outcomes.into_iter().chain(rejections.map(Outcome::Rejected)) {
            let bytes = outcome.encode();
            assert_eq!(Outcome::decode(&bytes), Ok(outcome));
            for cut in 0..bytes.len() {
                assert!(Outcome::decode(&bytes.slice(..cut)).is_err(), "{outcome:?} cut at {cut}");
            }
        }
    }
}
