//! The Tick that counts running time.
//!
//! ```text
//! kind u8 = 5 | version u8 = 3 | now ms u48 | after u64 | elapsed ms u48 | advance ms u48 | stepped ms u48
//!   | flags u8 (1: future records, 2: confirmation) | with flag 2: stream count u32, each uid u64
//! ```

use crate::codec::{Malformed, Reader, Writer};
use crate::command;
use crate::command::outcome::{Outcome, Rejection};
use crate::command::tick::Tick;
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::policy::{read_span, write_span};
use crate::group_state::row_key::RowKey;
use crate::group_state::running_time::{RestoreGap, RunningTime};
use crate::group_state::stream::Stream;
use anabranch_types::{StreamUid, Timestamp};
use bytes::{BufMut, Bytes};
use std::collections::BTreeSet;
use std::time::Duration;

const FUTURE_RECORDS: u8 = 1;
const CONFIRMATION: u8 = 2;

/// Sets the group's trim clock, in either direction, and expires the records that are older than their retention both
/// by that clock and by running time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunningTick {
    /// The time that a majority of clocks has reached. If too few nodes report theirs, the trim clock plus `advance`.
    pub now: Timestamp,
    /// [`GroupState::ticks`] at the measurement. The tick is rejected after another, so that no time counts twice.
    pub after: u64,
    /// The running time since the previous tick.
    pub elapsed: Duration,
    /// How far the clock moves without a gap. It is below `elapsed` if a slow clock may have dated a record meanwhile.
    /// The first tick advances to the time that the nodes have proven.
    pub advance: Duration,
    /// How far a node has seen its clock step forward.
    pub stepped: Duration,
    /// See [`Tick::encode_despite_future`].
    pub has_future_records: bool,
    /// An operator has confirmed the shutdowns so far, for these streams and for the group's other waits.
    pub confirmed: Option<BTreeSet<StreamUid>>,
}

impl RunningTick {
    pub fn encode(&self) -> Bytes {
        let mut out = vec![command::TICK, command::RUNNING_TIME_VERSION];
        out.timestamp(self.now);
        out.put_u64(self.after);
        for span in [self.elapsed, self.advance, self.stepped] {
            write_span(&mut out, span);
        }

        let future = if self.has_future_records { FUTURE_RECORDS } else { 0 };
        out.put_u8(if self.confirmed.is_some() { future | CONFIRMATION } else { future });
        if let Some(streams) = &self.confirmed {
            out.put_u32(streams.len() as u32);
            streams.iter().for_each(|uid| out.put_u64(uid.0));
        }
        out.into()
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut tick = RunningTick {
            now: reader.timestamp("now")?,
            after: reader.u64("previous tick")?,
            elapsed: read_span(reader, "elapsed")?,
            advance: read_span(reader, "advance")?,
            stepped: read_span(reader, "stepped")?,
            ..RunningTick::default()
        };

        let invalid = reader.malformed("flags");
        let flags = reader.u8("flags")?;
        if flags > (FUTURE_RECORDS | CONFIRMATION) {
            return Err(invalid);
        }
        tick.has_future_records = flags & FUTURE_RECORDS != 0;
        if flags & CONFIRMATION != 0 {
            let uids = (0..reader.u32("stream count")?).map(|_| reader.u64("stream uid").map(StreamUid));
            tick.confirmed = Some(uids.collect::<Result<_, _>>()?);
        }
        Ok(tick)
    }

    /// Predicts the arrival before which each stream's records expire by this tick.
    pub fn horizons(&self, state: &GroupState) -> impl Fn(&Stream) -> Timestamp + use<'_> {
        let (running, time) = self.next_clock(state);
        move |stream| {
            let mut exemption = stream.exemption;
            let mut restore_gap = stream.restore_gap;
            if self.confirms(stream) {
                exemption.confirmed = running.ticks;
                restore_gap.take_if(|gap| gap.until <= time);
            }
            let time = time.minus(running.delay(stream.retention, exemption));
            RestoreGap::skip(restore_gap, time, stream.retention).minus(stream.retention)
        }
    }

    pub(crate) fn apply(self, state: &mut GroupState, log_index: u64, effects: &mut Effects) -> Outcome {
        if state.policy.is_none() {
            return Outcome::Rejected(Rejection::NotInitialized);
        }
        if self.after != state.running.ticks {
            return Outcome::Rejected(Rejection::NotFound);
        }

        let (running, time) = self.next_clock(state);
        for stream in state.streams.values_mut().filter(|stream| self.confirms(stream)) {
            stream.exemption.confirmed = running.ticks;
            stream.restore_gap.take_if(|gap| gap.until <= time);
            effects.put_row(RowKey::Stream(stream.uid).encode(), stream.encode());
        }
        state.running = running;
        state.set_clock(time, effects);

        let tick = Tick { now: time };
        if self.has_future_records {
            tick.apply_despite_future(state, log_index, effects)
        } else {
            tick.apply(state, log_index, effects)
        }
    }

    fn confirms(&self, stream: &Stream) -> bool {
        self.confirmed.as_ref().is_some_and(|streams| streams.contains(&stream.uid))
    }

    fn next_clock(&self, state: &GroupState) -> (RunningTime, Timestamp) {
        let mut running = state.running.clone();
        running.pass(self.elapsed);
        if self.confirmed.is_some() {
            running.confirmed = running.ticks;
        }

        // Running time that does not advance the clock shortens the newest gaps. Otherwise every tick that a slow clock
        // holds back would add to them.
        running.shorten(self.elapsed.saturating_sub(self.advance));
        let time = running.step(state.trim_clock.plus(self.advance), self.now, self.stepped);
        (running, time)
    }
}
