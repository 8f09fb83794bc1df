//! SetRetention: changes how long a stream keeps its records.
//!
//! ```text
//! kind u8 = 6 | version u8 = 1 | uid u64 | retention ms u48
//! kind u8 = 6 | version u8 = 2 | uid u64 | retention ms u48 | change u64
//! ```
//!
//! Version 1 is change 0, which comes before every other.

use crate::codec::{Malformed, Reader};
use crate::command;
use crate::command::outcome::{Outcome, Rejection};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::policy::{read_span, write_span};
use crate::group_state::row_key::RowKey;
use anabranch_types::limits::RETENTION_MAX;
use anabranch_types::{StreamUid, Timestamp};
use bytes::{BufMut, Bytes};
use std::time::Duration;

/// Changes a stream's retention, up to the larger of the service's and the policy's maximum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SetRetention {
    pub stream: StreamUid,
    /// How long records are kept from now on. Expired records stay expired.
    pub retention: Duration,
    /// The number of this change, increasing per stream. A change older than the group's current one has no effect.
    pub change: u64,
}

impl SetRetention {
    /// The command's bytes, in the lowest version that can encode it.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::SET_RETENTION, command::version_for(self.change)];
        out.put_u64(self.stream.0);
        write_span(&mut out, self.retention);
        command::write_change(&mut out, self.change);
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>, version: u8) -> Result<Self, Malformed> {
        let stream = StreamUid(reader.u64("stream uid")?);
        let retention = read_span(reader, "retention")?;
        Ok(SetRetention { stream, retention, change: command::read_change(reader, version)? })
    }

    pub(crate) fn apply(self, state: &mut GroupState, effects: &mut Effects) -> Outcome {
        if let Err(rejection) = check_retention(state, self.retention) {
            return Outcome::Rejected(rejection);
        }
        if !state.streams.contains_key(&self.stream) {
            return Outcome::Rejected(Rejection::NotFound);
        }
        Outcome::RetentionSet { retention: self.retain(state, effects) }
    }

    /// Applies the change to a stream that exists, and returns its resulting retention.
    pub(crate) fn retain(self, state: &mut GroupState, effects: &mut Effects) -> Duration {
        let trim_clock: Timestamp = state.trim_clock;
        let stream = state.streams.get_mut(&self.stream).expect("the caller checked that the stream exists");
        let same = (self.change, self.retention) == (stream.retention_change, stream.retention);
        if !same && self.change >= stream.retention_change {
            // Raise the floor under both retentions, so that no expired record becomes visible again.
            stream.trim_floor = stream.visible_from(trim_clock);
            stream.retention = self.retention;
            let old_horizon = stream.trim_floor;
            stream.update_delay(&state.running);
            stream.trim_floor = stream.visible_from(trim_clock);
            debug_assert!(stream.trim_floor >= old_horizon, "expired records stay expired (I11)");
            stream.retention_change = self.change;
            effects.put_row(RowKey::Stream(stream.uid).encode(), stream.encode());
            state.remove_expired(effects);
            return self.retention;
        }
        stream.retention
    }
}

/// Checks `retention` against the group's maximum.
pub(crate) fn check_retention(state: &GroupState, retention: Duration) -> Result<(), Rejection> {
    let policy = state.policy.ok_or(Rejection::NotInitialized)?;
    let most = policy.retention_max.max(RETENTION_MAX);
    if retention > most { Err(Rejection::RetentionTooLong { most }) } else { Ok(()) }
}
