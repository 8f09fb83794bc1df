//! Seal: closes a shard permanently and fixes its ending sequence number.
//!
//! ```text
//! kind u8 = 4 | version u8 = 1 | uid u64 | shard id u32 | closed ms u48
//! ```

use crate::codec::{Malformed, Reader, Writer};
use crate::command;
use crate::command::outcome::{Outcome, Rejection};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::row_key::RowKey;
use crate::group_state::shard::ShardState;
use anabranch_types::{ShardId, StreamUid, Timestamp};
use bytes::{BufMut, Bytes};

/// Closes a shard. Repeating it returns the original outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seal {
    pub stream: StreamUid,
    pub shard: ShardId,
    /// The leader's time. It is raised if necessary, so that no record of the shard arrived later.
    pub closed: Timestamp,
}

impl Seal {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::SEAL, command::VERSION];
        out.put_u64(self.stream.0);
        out.put_u32(self.shard.0);
        out.timestamp(self.closed);
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Seal {
            stream: StreamUid(reader.u64("stream uid")?),
            shard: ShardId(reader.u32("shard id")?),
            closed: reader.timestamp("closed")?,
        })
    }

    pub(crate) fn apply(self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        state.follow_leader(self.closed, effects);
        let no = state.numbers.get(&(self.stream, self.shard));
        let dates_from = no.map(|no| state.dates_from(*no)).unwrap_or_default();
        let Some(shard) = no.and_then(|no| state.shards.get_mut(no)) else {
            return Outcome::Rejected(Rejection::NotFound);
        };

        let closed = match shard.state {
            ShardState::Sealed { closed } => closed,
            ShardState::Open => {
                let closed = self.closed.max(shard.earliest_arrival(dates_from));
                debug_assert!(
                    shard.newest.is_none_or(|newest| newest.arrival <= closed),
                    "no record follows a shard's end (I4)"
                );
                shard.state = ShardState::Sealed { closed };
                effects.put_row(RowKey::Shard(shard.no).encode(), shard.encode());
                effects.sealed.push(shard.no);
                closed
            }
        };
        Outcome::Sealed { epoch: shard.epoch, closed }
    }
}
