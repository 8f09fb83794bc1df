//! Keeps KCL from falling behind a light load.
//!
//! KCL calls its processor once for each event, and thousands of small events fit in the transport's buffers. So the
//! node sees no delay while a processor with a cost for each call falls minutes behind. Two rules bound that lag:
//!
//! - A pause after each small event lets the next one hold more records.
//! - The subscription ends after some such events. KCL subscribes again only when it has reached the last one.
//!
//! Other clients are not paced. Some never subscribe again, and all would get a higher latency.

use super::DURATION_MIN;
use anabranch_runtime::SLOW_AFTER;
use anabranch_service::SubscribeToShardEvent;
use http::HeaderMap;
use http::header::USER_AGENT;
use std::time::Duration;

/// The default pause. A processor that takes no longer for a call keeps up.
pub const KCL_EVENT_INTERVAL_DEFAULT: Duration = Duration::from_millis(200);

const KCL_AGENT: &str = "amazon-kinesis-client-library-java";
/// A slower processor lags by at most about this many calls.
const SMALL_EVENTS_MAX: u32 = 30;
/// Only a few larger messages fit in the transport's buffers.
const SMALL_BYTES: usize = 256 << 10;

/// The state of one paced subscription.
pub(crate) struct Pacing {
    interval: Duration,
    small_events: u32,
    is_pause_due: bool,
}

impl Pacing {
    /// `None` for other clients than KCL, and for an `interval` of zero.
    pub fn of(headers: &HeaderMap, interval: Duration) -> Option<Pacing> {
        let is_kcl = String::from_utf8_lossy(headers.get(USER_AGENT)?.as_bytes()).contains(KCL_AGENT);
        (is_kcl && !interval.is_zero()).then_some(Pacing { interval, small_events: 0, is_pause_due: false })
    }

    /// Whether a short message of `event` counts as small. Heartbeats do not, so a quiet shard keeps its subscription.
    /// Nor does a backlog, which can come in short pages.
    pub(super) fn applies_to(event: &SubscribeToShardEvent) -> bool {
        !event.records.is_empty() && Duration::from_millis(event.millis_behind_latest) < SLOW_AFTER
    }

    pub(super) fn count(&mut self, message_bytes: usize) {
        if message_bytes < SMALL_BYTES {
            self.small_events += 1;
            self.is_pause_due = true;
        }
    }

    /// Whether a subscription of this `age` should end now.
    pub(super) fn is_over(&self, age: Duration) -> bool {
        self.small_events >= SMALL_EVENTS_MAX && age >= DURATION_MIN
    }

    /// The time to wait before the next read, if any.
    pub(super) fn take_pause(&mut self) -> Option<Duration> {
        std::mem::take(&mut self.is_pause_due).then_some(self.interval)
    }
}
