//! While faults concern a minority of the nodes, who keeps trying has a record acknowledged in bounded time.

use crate::violation::{Findings, Invariant};
use std::collections::BTreeMap;

/// How long a probe may go unacknowledged while a majority is well. It tells a group that stands still from one that
/// recovers, also on a busy machine: docs/internals/testing.md has the longest waits that were seen.
pub const WAIT_MS_MAX: u64 = 15_000;

/// The probes that wait.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// By client, the first time that was told since it waits and a majority is well.
    waiting: BTreeMap<u64, Option<u64>>,
    pub longest_wait_ms: u64,
}

impl Progress {
    pub fn begin(&mut self, client: u64) {
        self.waiting.entry(client).or_default();
    }

    pub fn acknowledge(&mut self, client: u64) {
        self.waiting.remove(&client);
    }

    /// A wait that has become too long is told once.
    pub fn tick(&mut self, line: u64, now_ms: u64, majority_is_well: bool, findings: &mut Findings) {
        self.waiting.retain(|client, since_ms| {
            *since_ms = majority_is_well.then(|| since_ms.unwrap_or(now_ms));
            let waited_ms = since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
            self.longest_wait_ms = self.longest_wait_ms.max(waited_ms);
            let is_in_time = waited_ms <= WAIT_MS_MAX;
            if !is_in_time {
                let what = format!("at {now_ms} ms client {client} has tried for {waited_ms} ms with a majority well");
                findings.add(Invariant::Progress, line, what);
            }
            is_in_time
        });
    }
}
