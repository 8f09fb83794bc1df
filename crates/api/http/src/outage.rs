//! Decides when a client has failed here for long enough to try another node.
//!
//! It looks only at the client's own calls. A node that is cut off may still serve some shards, and their clients could
//! find no other node.

use anabranch_types::Monotonic;
use std::time::Duration;

/// Longer than an election. A record timeout of 5 s, which the Python and Go libraries set, must reach it, although its
/// last attempt ends a little early.
const LASTING: Duration = Duration::from_millis(4_500);

/// The internal failures of one client since its last success.
#[derive(Debug, Default)]
pub struct Outage {
    succeeded_at: Monotonic,
    /// The start of the first failed call, and the end of the last.
    span: Option<(Monotonic, Monotonic)>,
}

impl Outage {
    pub fn record_success(&mut self, now: Monotonic) {
        *self = Outage { succeeded_at: now, span: None };
    }

    /// Only for `InternalFailure` and `ServiceUnavailable`. Another node would repeat any other error.
    pub fn record_failure(&mut self, started: Monotonic, now: Monotonic) {
        let since = self.span.map_or(started.max(self.succeeded_at), |(since, _)| since);
        self.span = Some((since, now));
    }

    pub fn has_lasted(&self) -> bool {
        self.span.is_some_and(|(since, until)| until.saturating_sub(since) >= LASTING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_add_up_until_a_success_which_also_shortens_the_calls_in_flight() {
        let at = Monotonic::from_secs;
        let mut outage = Outage::default();
        outage.record_failure(at(100), at(103));
        assert!(!outage.has_lasted());
        outage.record_failure(at(104), at(105));
        assert!(outage.has_lasted());

        outage.record_success(at(110));
        outage.record_failure(at(106), at(111));
        assert!(!outage.has_lasted());
    }
}
