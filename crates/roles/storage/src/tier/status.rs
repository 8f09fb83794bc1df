//! The failures of a node's tier, for `health`. Each is logged when it begins and when it ends.

use crate::metrics;
use anabranch_cluster::ShardKey;
use anabranch_types::{Counter, GroupId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long an unreadable range counts after a read has met it.
const UNREADABLE_FOR: Duration = Duration::from_secs(60);

/// Ordered by importance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Probe,
    Upload(GroupId),
    Removal(GroupId),
    Sweep,
    Adoption,
}

struct Unreadable {
    counters: Range<Counter>,
    text: String,
    /// Monotonic time.
    until: Duration,
}

#[derive(Default)]
pub(super) struct Status {
    is_confirmed: AtomicBool,
    failures: Mutex<BTreeMap<Activity, String>>,
    /// The latest range of each shard.
    unreadable: Mutex<BTreeMap<ShardKey, Unreadable>>,
}

impl Status {
    /// Whether the last probe has found the cluster's marker.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::Relaxed)
    }

    pub fn set_confirmed(&self, is_confirmed: bool) {
        self.is_confirmed.store(is_confirmed, Ordering::Relaxed);
    }

    pub fn set(&self, activity: Activity, failure: Option<String>) {
        let mut failures = self.failures.lock();
        match failure {
            Some(reason) if failures.insert(activity, reason.clone()).is_none() => {
                tracing::warn!(?activity, reason, "the tier fails; will retry");
            }
            None if failures.remove(&activity).is_some() => tracing::info!(?activity, "the tier no longer fails"),
            Some(_) | None => {}
        }
    }

    pub fn forget_group(&self, group: GroupId) {
        let own = [Activity::Upload(group), Activity::Removal(group)];
        self.failures.lock().retain(|activity, _| !own.contains(activity));
    }

    pub fn note_unreadable(&self, shard: ShardKey, counters: Range<Counter>, text: &str, now: Duration) {
        let noted = Unreadable { counters, text: text.to_owned(), until: now + UNREADABLE_FOR };
        if self.unreadable.lock().insert(shard, noted).is_none() {
            tracing::error!(reason = text, "cannot read records from the tier");
        }
    }

    /// Forgets the shard's unreadable range if it has `counter`, which was read or given up.
    pub fn note_passed(&self, shard: ShardKey, counter: Counter) {
        let mut unreadable = self.unreadable.lock();
        if unreadable.get(&shard).is_some_and(|noted| noted.counters.contains(&counter)) {
            unreadable.remove(&shard);
        }
    }

    pub fn unreadable_range(&self, shard: ShardKey) -> Option<Range<Counter>> {
        self.unreadable.lock().get(&shard).map(|noted| noted.counters.clone())
    }

    /// Also exports the result as a metric.
    pub fn fault(&self, now: Duration) -> Option<String> {
        let mut unreadable = self.unreadable.lock();
        unreadable.retain(|_, noted| now < noted.until);
        let failure = self.failures.lock().values().next().cloned();
        let fault = failure.or_else(|| unreadable.values().next().map(|noted| noted.text.clone()));
        metrics::tier_failing(fault.is_some());
        fault
    }
}
