//! What a node may do with its tier, and the failures for `health`. Each is logged when it begins.

use super::presence::Presence;
use super::readers::Readers;
use crate::metrics;
use anabranch_catalog::ShardMap;
use anabranch_cluster::{NodeVitals, ShardKey, TierAccess};
use anabranch_runtime::Env;
use anabranch_types::{Counter, GroupId, Monotonic, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long an unreadable range is a fault after a read has met it. It then causes a warning, which lets restarts go on.
const UNREADABLE_FOR: Duration = Duration::from_secs(60);
/// Further ranges of a shard replace its last one. They are found again when the earlier ones are verified.
const UNREADABLE_PER_SHARD_MAX: usize = 16;
/// A store that fails for less than this may only be restarting.
const OUTAGE_AFTER: Duration = Duration::from_secs(20);
/// How long a shard's failed reads count after the last one.
const STALLED_FOR: Duration = Duration::from_secs(30);

/// Ordered by importance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Probe,
    Presence,
    Heir,
    Extension(GroupId),
    Upload(GroupId),
    Release(GroupId),
    Removal(GroupId),
    Survey,
    Sweep,
    Adoption,
    EndedAdoption,
}

struct Failure {
    text: String,
    since: Monotonic,
    latest: Monotonic,
}

impl Failure {
    fn new(text: String, now: Monotonic) -> Self {
        Failure { text, since: now, latest: now }
    }

    fn is_lasting(&self) -> bool {
        self.latest >= self.since + OUTAGE_AFTER
    }
}

struct Unreadable {
    counters: Range<Counter>,
    text: String,
    met_at: Monotonic,
}

impl Unreadable {
    fn is_recent(&self, now: Monotonic) -> bool {
        now < self.met_at + UNREADABLE_FOR
    }
}

pub(super) struct Status {
    is_confirmed: AtomicBool,
    presence: Mutex<Presence>,
    /// The cluster's nodes that are a copy, or may be one.
    suspects: Mutex<BTreeMap<NodeId, TierAccess>>,
    readers: Mutex<Readers>,
    /// Until then, no other cluster can have adopted the objects of this one.
    unadopted_until: Mutex<Option<Monotonic>>,
    failures: Mutex<BTreeMap<Activity, Failure>>,
    /// The ranges of each shard, with the latest last. No list is empty.
    unreadable: Mutex<BTreeMap<ShardKey, Vec<Unreadable>>>,
    /// The shards whose reads have got nothing from the store since their last success.
    stalled: Mutex<BTreeMap<ShardKey, Failure>>,
    env: Env,
}

impl Status {
    pub fn new(env: Env) -> Self {
        Status {
            is_confirmed: AtomicBool::new(false),
            presence: Mutex::default(),
            suspects: Mutex::default(),
            readers: Mutex::default(),
            unadopted_until: Mutex::default(),
            failures: Mutex::default(),
            unreadable: Mutex::default(),
            stalled: Mutex::default(),
            env,
        }
    }

    fn now(&self) -> Monotonic {
        self.env.clock.monotonic()
    }

    /// Whether the last probe has found the cluster's marker.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::Relaxed)
    }

    pub fn set_confirmed(&self, is_confirmed: bool) {
        self.is_confirmed.store(is_confirmed, Ordering::Relaxed);
    }

    pub fn set_presence(&self, presence: Presence) {
        *self.presence.lock() = presence;
    }

    pub fn set_unadopted_until(&self, time: Option<Monotonic>) {
        *self.unadopted_until.lock() = time;
    }

    /// An upload replaces no other records, so it need not wait for a proof.
    pub fn may_write(&self) -> bool {
        self.is_confirmed() && *self.presence.lock() != Presence::Contested
    }

    /// This node may be alone only because its original is down, so every node's result counts.
    pub fn may_delete(&self) -> bool {
        let is_alone = *self.presence.lock() == Presence::Alone && self.suspects.lock().is_empty();
        self.is_confirmed() && is_alone && self.unadopted_until.lock().is_some_and(|time| self.now() < time)
    }

    pub fn access(&self) -> TierAccess {
        let presence = *self.presence.lock();
        let is_failing = self.failures.lock().keys().any(|of| matches!(of, Activity::Probe | Activity::Presence));
        match presence {
            Presence::Contested | Presence::Remaining => TierAccess::Copy,
            _ if is_failing => TierAccess::Failing,
            Presence::Unproven => TierAccess::Unproven,
            Presence::Alone => TierAccess::Full,
        }
    }

    /// A copy that stops responding remains one, until it is removed from the cluster.
    pub fn observe_nodes(&self, map: &ShardMap, vitals: &BTreeMap<NodeId, NodeVitals>) {
        let mut suspects = self.suspects.lock();
        suspects.retain(|node, access| *access == TierAccess::Copy && !vitals.contains_key(node));
        let reported = vitals.iter().filter_map(|(node, vitals)| Some((*node, vitals.condition.tier_access?)));
        suspects.extend(reported.filter(|(_, access)| matches!(access, TierAccess::Unproven | TierAccess::Copy)));
        suspects.retain(|node, _| map.node(*node).is_some());

        let access = |node: NodeId| (node, vitals.get(&node).and_then(|vitals| vitals.condition.tier_access));
        self.readers.lock().observe(map.nodes().map(|node| access(node.id)), self.now());
    }

    pub fn holds_release(&self, node: NodeId) -> bool {
        self.readers.lock().holds_release(node, self.now())
    }

    pub fn set(&self, activity: Activity, failure: Option<String>) {
        let mut failures = self.failures.lock();
        let earlier = failures.remove(&activity);
        match (&failure, &earlier) {
            (Some(reason), None) => tracing::warn!(?activity, reason, "the tier fails; will retry"),
            (None, Some(_)) => tracing::info!(?activity, "the tier no longer fails"),
            _ => {}
        }
        if let Some(text) = failure {
            let latest = self.now();
            failures.insert(activity, Failure { text, since: earlier.map_or(latest, |known| known.since), latest });
        }
    }

    /// Why the last probe has not found the marker.
    pub fn probe_failure(&self) -> Option<String> {
        self.failures.lock().get(&Activity::Probe).map(|failure| failure.text.clone())
    }

    pub fn is_store_down(&self) -> bool {
        self.failures.lock().get(&Activity::Probe).is_some_and(Failure::is_lasting)
    }

    pub fn forget_group(&self, group: GroupId) {
        let own =
            [Activity::Extension(group), Activity::Upload(group), Activity::Release(group), Activity::Removal(group)];
        self.failures.lock().retain(|activity, _| !own.contains(activity));
    }

    pub fn note_unreadable(&self, shard: ShardKey, counters: Range<Counter>, text: &str) {
        let mut unreadable = self.unreadable.lock();
        let ranges = unreadable.entry(shard).or_default();
        if ranges.is_empty() {
            tracing::error!(reason = text, "cannot read records from the tier");
        }
        ranges.retain(|known| known.counters.end <= counters.start || counters.end <= known.counters.start);
        ranges.truncate(UNREADABLE_PER_SHARD_MAX - 1);
        ranges.push(Unreadable { counters, text: text.to_owned(), met_at: self.now() });
    }

    pub fn note_stalled(&self, shard: ShardKey, text: String) {
        let mut stalled = self.stalled.lock();
        let mut failure = Failure::new(text, self.now());
        if let Some(earlier) = stalled.get(&shard).filter(|earlier| failure.latest < earlier.latest + STALLED_FOR) {
            failure.since = earlier.since;
            if failure.is_lasting() && !earlier.is_lasting() {
                tracing::warn!(reason = failure.text, "reads from the tier keep failing");
            }
        }
        stalled.insert(shard, failure);
    }

    pub fn is_stalled(&self, shard: ShardKey) -> bool {
        self.stalled.lock().get(&shard).is_some_and(Failure::is_lasting)
    }

    /// Forgets the shard's failed reads, and its unreadable range if that has `counter`, which was read or given up.
    pub fn note_passed(&self, shard: ShardKey, counter: Counter) {
        self.stalled.lock().remove(&shard);
        self.forget_unreadable(shard, counter);
    }

    pub fn forget_unreadable(&self, shard: ShardKey, counter: Counter) {
        let mut unreadable = self.unreadable.lock();
        let Some(ranges) = unreadable.get_mut(&shard) else { return };
        ranges.retain(|known| !known.counters.contains(&counter));
        if ranges.is_empty() {
            unreadable.remove(&shard);
        }
    }

    /// The range that a read of the shard has just met.
    pub fn unreadable_range(&self, shard: ShardKey) -> Option<Range<Counter>> {
        let unreadable = self.unreadable.lock();
        let latest = unreadable.get(&shard)?.last().filter(|latest| latest.is_recent(self.now()))?;
        Some(latest.counters.clone())
    }

    /// The ranges that are no longer a fault, with their descriptions.
    pub fn earlier_losses(&self) -> Vec<(ShardKey, Range<Counter>, String)> {
        let now = self.now();
        let unreadable = self.unreadable.lock();
        let all = unreadable.iter().flat_map(|(shard, ranges)| ranges.iter().map(move |range| (*shard, range)));
        let earlier = all.filter(|(_, range)| !range.is_recent(now));
        earlier.map(|(shard, range)| (shard, range.counters.clone(), range.text.clone())).collect()
    }

    /// Also sets the gauge, which includes the earlier losses.
    pub fn fault(&self) -> Option<String> {
        let now = self.now();
        let failures = self.failures.lock();
        let unreadable = self.unreadable.lock();
        let mut stalled = self.stalled.lock();
        stalled.retain(|_, failure| now < failure.latest + STALLED_FOR);

        let of_activities = failures.values().map(|failure| &failure.text);
        let of_objects = unreadable.values().flatten().filter(|range| range.is_recent(now)).map(|range| &range.text);
        let of_reads = stalled.values().filter(|failure| failure.is_lasting()).map(|failure| &failure.text);
        let fault = of_activities.chain(of_objects).chain(of_reads).next().cloned();
        metrics::tier_failing().set(u8::from(fault.is_some() || !unreadable.is_empty()));
        fault
    }
}
