//! Checks liveness: while only a minority of nodes is faulty, a retrying client gets an acknowledgement in bounded
//! time.

use crate::violation::{Findings, Invariant};
use std::collections::BTreeMap;

/// How long a probe may wait while a majority is healthy. The bound separates a stalled group from a recovering one,
/// even on a busy machine (docs/internals/testing.md).
pub const WAIT_MS_MAX: u64 = 15_000;

/// The waiting probes.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// For each client, the first clock reading of its wait with a healthy majority.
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

    /// Advances the clock. Each wait that exceeds the limit is reported once.
    pub fn tick(&mut self, line: u64, now_ms: u64, majority_is_well: bool, findings: &mut Findings) {
        self.waiting.retain(|client, since_ms| {
            *since_ms = majority_is_well.then(|| since_ms.unwrap_or(now_ms));
            let waited_ms = since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
            self.longest_wait_ms = self.longest_wait_ms.max(waited_ms);
            let is_in_time = waited_ms <= WAIT_MS_MAX;
            if !is_in_time {
                let what = format!("at {now_ms} ms client {client} has waited {waited_ms} ms with a healthy majority");
                findings.add(Invariant::Progress, line, what);
            }
            is_in_time
        });
    }
}
