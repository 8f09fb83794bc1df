//! The parts of the trim clock that the group did not see pass (docs/internals/design/retention.md#running-time).
//!
//! ```text
//! version u8 = 1 | ticks u64 | confirmed tick u64 | gap count u8
//!   | each: tick u64 | age ms u48 | length ms u48 | stepped ms u48
//! ```
//!
//! No new record is dated before the trim clock. A stream's horizon, [`Stream::visible_from`], is that clock minus the
//! retention and minus the gaps that are younger than the retention. A record thus lives for a whole retention of
//! running time (I11). Apply depends on the constants here, so changing one needs a new command.

use crate::chunk_key::ShardNo;
use crate::codec::{Malformed, Reader};
use crate::effects::Effects;
use crate::group_state::GroupState;
use crate::group_state::policy::{read_span, write_span};
use crate::group_state::row_key::RowKey;
use crate::group_state::stream::Stream;
use anabranch_types::limits::RETENTION_MAX;
use anabranch_types::{StreamUid, Timestamp};
use bytes::BufMut;
use std::time::Duration;

pub(crate) const RUNNING_TIME_ROW_VERSION: u8 = 1;
const GAPS_MAX: usize = 64;
/// A smaller advance is left to a later tick.
const GAP_MIN: Duration = Duration::from_secs(1);
/// Times that differ by less come from clocks that agree.
const SKEW_MAX: Duration = Duration::from_secs(60);
/// A leader's own clock can close only the gaps that are younger than this.
const REVERSIBLE_FOR: Duration = Duration::from_secs(24 * 3600);

/// An advance of the trim clock beyond the running time: a shutdown, or a clock that was set forward.
#[derive(Debug, Clone, Copy)]
struct Gap {
    /// The number of the tick that found it.
    tick: u64,
    /// The running time since.
    age: Duration,
    length: Duration,
    /// The part of `length` that a node saw as a step of its clock. No confirmation ends it.
    stepped: Duration,
}

/// The gap of one stream, from its backup to the end of its restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RestoreGap {
    pub from: Timestamp,
    /// In the future while the restore is unfinished.
    pub until: Timestamp,
}

impl RestoreGap {
    /// Takes the past part of `gap` from `time`, while it is younger than `wait`. `time` leaves out the group's later
    /// gaps, so its distance from `until` is running time.
    pub fn skip(gap: Option<Self>, time: Timestamp, wait: Duration) -> Timestamp {
        let pending = gap.filter(|gap| time.minus(wait) < gap.until);
        pending.map_or(time, |gap| time.minus(Duration::from_millis(time.min(gap.until).millis_since(gap.from))))
    }
}

/// The gaps that do not delay a stream, each as the number of the last tick that it covers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Exemption {
    /// The gaps from before the stream was restored.
    pub restored: u64,
    /// The gaps that an operator has confirmed as shutdowns.
    pub confirmed: u64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct RunningTime {
    /// The number of ticks that have counted running time.
    pub ticks: u64,
    /// As [`Exemption::confirmed`], for the waits that belong to no stream.
    pub confirmed: u64,
    /// Oldest first.
    gaps: Vec<Gap>,
}

impl RunningTime {
    /// The sum of the gaps that are younger than `wait`.
    pub fn delay(&self, wait: Duration, exemption: Exemption) -> Duration {
        #[cfg(feature = "planted-bugs")]
        if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::ExpiresByWallClock) {
            return Duration::ZERO;
        }
        let pending = self.gaps.iter().filter(|gap| gap.age < wait && gap.tick > exemption.restored);
        pending.map(|gap| if gap.tick > exemption.confirmed { gap.length } else { gap.stepped }).sum()
    }

    /// Begins the next tick.
    pub fn pass(&mut self, elapsed: Duration) {
        self.ticks = self.ticks.saturating_add(1);
        self.gaps.iter_mut().for_each(|gap| gap.age += elapsed);
        self.gaps.retain(|gap| gap.age < RETENTION_MAX);
    }

    /// Moves the clock from `time` to `target` without running time. Returns its new value.
    pub fn step(&mut self, time: Timestamp, target: Timestamp, stepped: Duration) -> Timestamp {
        let length = Duration::from_millis(target.millis_since(time));
        if length < GAP_MIN {
            self.shorten(Duration::from_millis(time.millis_since(target)));
            return time.min(target);
        }

        self.gaps.push(Gap { tick: self.ticks, age: Duration::ZERO, length, stepped: stepped.min(length) });
        if self.gaps.len() > GAPS_MAX {
            self.merge();
        }
        target
    }

    /// Takes `span` from the newest gaps.
    pub fn shorten(&mut self, mut span: Duration) {
        for gap in self.gaps.iter_mut().rev() {
            let taken = span.min(gap.length);
            gap.length -= taken;
            gap.stepped = gap.stepped.min(gap.length);
            span -= taken;
        }
        self.gaps.retain(|gap| !gap.length.is_zero());
    }

    /// Adds the gap that is shortest for its age to the next one. That can only delay expiry.
    fn merge(&mut self) {
        let cost = |at: &usize| (self.gaps[*at].length.as_millis() << 48) / (self.gaps[at + 1].age.as_millis() + 1);
        let Some(at) = (0..self.gaps.len() - 1).min_by_key(cost) else { return };
        let older = self.gaps.remove(at);
        self.gaps[at].length += older.length;
        self.gaps[at].stepped += older.stepped;
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut row = vec![RUNNING_TIME_ROW_VERSION];
        row.put_u64(self.ticks);
        row.put_u64(self.confirmed);
        row.put_u8(self.gaps.len() as u8);
        for gap in &self.gaps {
            row.put_u64(gap.tick);
            for span in [gap.age, gap.length, gap.stepped] {
                write_span(&mut row, span);
            }
        }
        row
    }

    /// Reads what follows the row's version.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let ticks = reader.u64("ticks")?;
        let confirmed = reader.u64("confirmed tick")?;
        let mut gaps = Vec::new();
        for _ in 0..reader.u8("gap count")? {
            gaps.push(Gap {
                tick: reader.u64("gap tick")?,
                age: read_span(reader, "gap age")?,
                length: read_span(reader, "gap length")?,
                stepped: read_span(reader, "gap step")?,
            });
        }
        Ok(RunningTime { ticks, confirmed, gaps })
    }
}

impl GroupState {
    /// The number of applied [`RunningTick`](crate::RunningTick)s.
    pub fn ticks(&self) -> u64 {
        self.running.ticks
    }

    /// The time that ends a `wait` which began at a timestamp, once the group has run for `elapsed` after its last tick.
    /// It leaves out the gaps that are younger than the wait.
    pub fn time_for(&self, wait: Duration, elapsed: Duration, stream: Option<&Stream>) -> Timestamp {
        let of_group = Exemption { restored: 0, confirmed: self.running.confirmed };
        let exemption = stream.map_or(of_group, |stream| stream.exemption);
        let time = self.trim_clock.plus(elapsed).minus(self.running.delay(wait.saturating_sub(elapsed), exemption));
        RestoreGap::skip(stream.and_then(|stream| stream.restore_gap), time, wait)
    }

    /// The running time after the last tick at which the horizon of `stream` reaches `arrival`.
    pub fn time_left(&self, stream: &Stream, arrival: Timestamp) -> Duration {
        let due = arrival.plus(stream.retention);
        let if_no_gap_ends_after = |elapsed: Duration| {
            let time = self.time_for(stream.retention, elapsed, Some(stream));
            elapsed + Duration::from_millis(due.millis_since(time))
        };
        // The horizon follows the running time, and jumps when a gap gets as old as the retention.
        let jumps = self.running.gaps.iter().map(|gap| stream.retention.saturating_sub(gap.age));
        let restored = stream.restore_gap.map(|gap| gap.until.plus(stream.retention + stream.delay));
        let jumps = jumps.chain(restored.map(|end| Duration::from_millis(end.millis_since(self.trim_clock))));
        jumps.map(if_no_gap_ends_after).fold(if_no_gap_ends_after(Duration::ZERO), Duration::min)
    }

    /// How long the oldest records of `stream` can outlive its retention. Zero up to a minute.
    pub fn expiry_delay(&self, stream: &Stream) -> Duration {
        Some(self.exact_delay(stream)).filter(|delay| *delay > SKEW_MAX).unwrap_or_default()
    }

    /// The trim clock without the gaps that the stream's records wait for. `None` if the group lacks the stream, or does
    /// not count its running time.
    pub fn aged_to(&self, stream: StreamUid) -> Option<Timestamp> {
        let stream = self.streams.get(&stream).filter(|_| self.running.ticks > 0)?;
        Some(self.trim_clock.minus(self.exact_delay(stream)))
    }

    fn exact_delay(&self, stream: &Stream) -> Duration {
        // A gap from before the stream delays none of its records. The dates of a gap's ends are inexact.
        let mut exemption = stream.exemption;
        let mut later_gaps = Duration::ZERO;
        for gap in self.running.gaps.iter().rev() {
            let middle = self.trim_clock.minus(gap.age + later_gaps + gap.length / 2);
            if middle < stream.created {
                exemption.restored = exemption.restored.max(gap.tick);
            }
            later_gaps += gap.length;
        }
        let time = self.trim_clock.minus(self.running.delay(stream.retention, exemption));
        Duration::from_millis(self.trim_clock.millis_since(RestoreGap::skip(
            stream.restore_gap,
            time,
            stream.retention,
        )))
    }

    /// A restored stream is older than its row here, and the group's earlier gaps are not its own. Any other stream
    /// waits for the earlier gaps too, so that a clock that is ahead does not move its horizon into the future.
    pub(crate) fn exemption_for(&self, created: Timestamp) -> Exemption {
        let is_restored = self.generation > 0 && created.plus(SKEW_MAX) < self.trim_clock;
        Exemption { restored: if is_restored { self.running.ticks } else { 0 }, confirmed: 0 }
    }

    /// Closes recent gaps if the leader's time lies in or before them. A clock that was ahead would otherwise date new
    /// records until the next tick.
    pub(crate) fn follow_leader(&mut self, now: Timestamp, effects: &mut Effects) {
        if now.plus(SKEW_MAX) >= self.trim_clock {
            return;
        }
        let target = now.max(self.trim_clock.minus(self.running.delay(REVERSIBLE_FOR, Exemption::default())));
        if target < self.trim_clock {
            let time = self.running.step(self.trim_clock, target, Duration::ZERO);
            self.set_clock(time, effects);
        }
    }

    /// Call it after every change of the gaps. Expired records stay expired.
    pub(crate) fn set_clock(&mut self, time: Timestamp, effects: &mut Effects) {
        for stream in self.streams.values_mut() {
            let horizon = stream.visible_from(self.trim_clock);
            stream.update_delay(&self.running);
            if stream.visible_from(time) < horizon {
                stream.trim_floor = horizon;
                effects.put_row(RowKey::Stream(stream.uid).encode(), stream.encode());
            }
            debug_assert!(stream.visible_from(time) >= horizon, "expired records stay expired (I11)");
        }
        self.trim_clock = time;
        effects.put_row(RowKey::RunningTime.encode(), self.running.encode());
    }

    /// The earliest date of a new record of `shard`. A clock that has fallen can be below the stream's horizon.
    pub(crate) fn dates_from(&self, shard: ShardNo) -> Timestamp {
        let shard = self.shards.get(&shard).filter(|_| self.running.ticks > 0);
        shard.map_or(self.trim_clock, |shard| self.visible_from(shard).max(self.trim_clock))
    }
}
