//! PauseExpiry and ResumeExpiry: keep the time from a backup to the end of its restore from ageing a stream's records.
//!
//! ```text
//! kind u8 = 16 | version u8 = 1 | uid u64 | aged to ms u48 | now ms u48
//! kind u8 = 17 | version u8 = 1 | now ms u48
//! ```

use crate::codec::{Malformed, Reader, Writer};
use crate::command;
use crate::command::outcome::{Outcome, Rejection};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::row_key::RowKey;
use crate::group_state::running_time::{RestoreGap, RunningTime};
use crate::group_state::stream::Stream;
use anabranch_types::{StreamUid, Timestamp};
use bytes::{BufMut, Bytes};
use std::time::Duration;

/// A pause ends by itself after this time, because a recovery can lose its [`ResumeExpiry`].
const PAUSE_MAX: Duration = Duration::from_secs(7 * 86_400);

/// Follows the `CreateShards` of a restored stream, and precedes its records. Repeating it changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PauseExpiry {
    pub stream: StreamUid,
    /// [`GroupState::aged_to`] in the cluster that was backed up.
    pub aged_to: Timestamp,
    /// The leader's time.
    pub now: Timestamp,
}

impl PauseExpiry {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::PAUSE_EXPIRY, command::VERSION];
        out.put_u64(self.stream.0);
        out.timestamp(self.aged_to);
        out.timestamp(self.now);
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let stream = StreamUid(reader.u64("stream uid")?);
        Ok(PauseExpiry { stream, aged_to: reader.timestamp("aged to")?, now: reader.timestamp("now")? })
    }

    pub(crate) fn apply(self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        let has_records =
            state.shards().any(|shard| shard.stream == self.stream && (shard.newest.is_some() || shard.tier.is_some()));
        let Some(stream) = state.streams.get_mut(&self.stream) else { return Outcome::Rejected(Rejection::NotFound) };
        if stream.restore_gap.is_some() {
            return Outcome::Created { new: 0, existing: 1 };
        }

        // The horizon may fall only while it has hidden nothing (I11).
        stream.trim_floor = if has_records { stream.visible_from(state.trim_clock) } else { Timestamp::EPOCH };
        let until = self.now.max(state.trim_clock).plus(PAUSE_MAX);
        set_gap(stream, RestoreGap { from: self.aged_to, until }, &state.running, effects);
        Outcome::Created { new: 1, existing: 0 }
    }
}

/// Ends the pause of every stream of the group, at the end of a restore. Repeating it changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResumeExpiry {
    /// The leader's time.
    pub now: Timestamp,
}

impl ResumeExpiry {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::RESUME_EXPIRY, command::VERSION];
        out.timestamp(self.now);
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(ResumeExpiry { now: reader.timestamp("now")? })
    }

    pub(crate) fn apply(self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        let until = self.now.max(state.trim_clock);
        for stream in state.streams.values_mut() {
            if let Some(gap) = stream.restore_gap.filter(|gap| gap.until > until) {
                let horizon = stream.visible_from(state.trim_clock);
                set_gap(stream, RestoreGap { until, ..gap }, &state.running, effects);
                debug_assert!(stream.visible_from(state.trim_clock) >= horizon, "expired records stay expired (I11)");
            }
        }
        Outcome::Ticked { trim_clock: state.trim_clock, dropped_buckets: 0 }
    }
}

/// The group's gaps so far lie within `gap`, and must not count twice.
fn set_gap(stream: &mut Stream, gap: RestoreGap, running: &RunningTime, effects: &mut Effects) {
    stream.restore_gap = Some(gap);
    stream.exemption.restored = running.ticks;
    stream.update_delay(running);
    effects.put_row(RowKey::Stream(stream.uid).encode(), stream.encode());
}
