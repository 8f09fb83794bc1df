//! What this node knows about the condition of every node, and about the paths between them.
//!
//! Each node evaluates only itself, and the probes of `wire/client/probes.rs` spread the results. All nodes that reach
//! each other therefore report the same faults.

use anabranch_types::{GroupId, Monotonic, NodeId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

/// A round trip is the median of this many probes.
const ROUND_TRIPS_KEPT: usize = 5;
/// Almost the shortest time after which TCP resends a lost packet.
const LATE_AFTER: Duration = Duration::from_millis(190);
/// A path is unsteady if this many of its last 32 probes were late. With a loss of 10 % in each direction, six are.
const LATE_PROBES_MAX: u32 = 6;
/// A survey and the pause after it take less.
const SUMMARY_VALID: Duration = Duration::from_secs(5);
/// A node that finds a path lost has read its peer's vitals after two timeouts of 2 s. A pass that they show is therefore
/// newer than the fault. An older one could make the node withdraw although all paths are alike.
const PASS_VALID: Duration = Duration::from_secs(4);

/// A node's evaluation of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeCondition {
    /// The median latency of its log's recent syncs, if there were enough.
    pub sync_latency: Option<Duration>,
    /// Whether its disk is much slower than those of the other replicas, so that it should not lead.
    pub is_disk_slow: bool,
    /// The only shortage that an older version reports or understands.
    pub is_memory_exhausted: bool,
    pub shortages: Vec<PoolShortage>,
    /// The groups that it leads, and whose entries are not being committed.
    pub stalled_groups: BTreeSet<GroupId>,
    /// The replicas of other nodes that differ from its own (I9).
    pub diverged: BTreeSet<(GroupId, NodeId)>,
    /// `None` for a node that needs no users file.
    pub users_file: Option<UsersFileState>,
    /// Why it cannot use the tier, or which of its objects it cannot read.
    pub tier_fault: Option<String>,
    /// `None` for a node that needs no tier.
    pub tier_access: Option<TierAccess>,
    /// Whether its paths to a healthy majority lose large packets, or work only for the connections that it opens. Those
    /// paths then carry only probes, as in a partition. Otherwise its heartbeats would keep it the leader of groups that
    /// it cannot serve.
    pub is_withdrawn: bool,
    /// Further faults, as sentences that name the node and the remedy. Every user can see them.
    pub faults: Vec<String>,
    /// The same for those that do not fail its health. Only operators see them.
    pub warnings: Vec<String>,
    /// `None` for an older version.
    pub profile: Option<NodeProfile>,
}

/// What the lists of nodes show in addition to the catalog's row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeProfile {
    pub version: String,
    /// The TLS port for clients, as it is bound.
    pub tls_address: Option<String>,
    pub requires_tls: bool,
}

/// A shared pool that has been short for a while.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolShortage {
    pub pool: String,
    /// Whether requests keep failing for it.
    pub is_exhausted: bool,
    /// It can name a user, so only callers with credentials may see it.
    pub largest_holder: Option<String>,
}

/// What a node may do with the tier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TierAccess {
    /// It does not know yet whether it is a copy.
    Unproven,
    Full,
    /// Its settings are wrong or missing, or the store fails.
    Failing,
    /// Another process has used the tier as this node, so the cluster may run on a copy of another's disks.
    Copy,
}

/// The users file that a node applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UsersFileState {
    /// Equal on nodes whose files have the same entries, and 0 without a file. It depends on secrets, so never show it.
    pub digest: u64,
    /// How long the node has applied it.
    pub age: Duration,
    /// Whether the file on disk is a later, invalid version.
    pub is_rejected: bool,
}

/// How one node reaches another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PeerPath {
    /// `None` if the last probe failed.
    pub round_trip: Option<Duration>,
    /// How long the probes have been succeeding, or failing.
    pub lasted: Duration,
    /// The node that relays the connections, if the direct path is broken.
    pub relay: Option<NodeId>,
    pub large_packets: LargePackets,
}

/// Whether a path carries full packets. One with a wrong MTU carries only small ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LargePackets {
    /// Not tested recently. Older versions never test it.
    #[default]
    Untested,
    Pass,
    /// The last large probe timed out.
    Doubtful,
    /// Several in a row did.
    Lost,
}

impl PeerPath {
    pub fn is_silent_for(&self, time: Duration) -> bool {
        self.round_trip.is_none() && self.lasted >= time
    }

    fn is_direct(&self) -> bool {
        self.round_trip.is_some() && self.relay.is_none()
    }
}

/// The result of one node's survey of all nodes, in which every group had a leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SurveySummary {
    /// The nodes that did not respond.
    pub down: BTreeSet<NodeId>,
    pub groups_under_replicated: u64,
    pub replica_lag_entries: u64,
    /// One sentence each.
    pub repairs: Vec<String>,
}

/// A node's response to a probe.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeVitals {
    pub condition: NodeCondition,
    pub paths: BTreeMap<NodeId, PeerPath>,
    pub survey: Option<SurveySummary>,
}

/// The latest vitals of this node and its peers.
#[derive(Debug, Default)]
pub struct Vitals {
    own: Mutex<NodeCondition>,
    /// With the time at which it expires.
    survey: Mutex<Option<(SurveySummary, Monotonic)>>,
    peers: Mutex<BTreeMap<NodeId, Probed>>,
}

/// A successful probe.
#[derive(Debug)]
pub(crate) struct Probe {
    pub round_trip: Duration,
    /// The address that this node connected to. It is the relay's, if there is one.
    pub socket: SocketAddr,
    pub relay: Option<NodeId>,
    /// Empty for an older version.
    pub vitals: NodeVitals,
}

#[derive(Debug)]
struct Probed {
    /// `None` if it failed.
    last: Option<Probe>,
    /// When the first probe with the same outcome began.
    since: Monotonic,
    round_trips: VecDeque<Duration>,
    /// The shortest round trip since the last failure.
    fastest: Option<Duration>,
    /// One bit for each recent response, set if it took much longer than the fastest, or followed a failed probe.
    late: u32,
    large_packets: LargePackets,
    tested_at: Monotonic,
    /// According to its last response.
    is_withdrawn: bool,
}

impl Probed {
    fn direct(&self) -> Option<&Probe> {
        self.last.as_ref().filter(|probe| probe.relay.is_none())
    }

    fn path(&self, now: Monotonic) -> PeerPath {
        let mut sorted = Vec::from(self.round_trips.clone());
        sorted.sort_unstable();
        PeerPath {
            round_trip: sorted.get(sorted.len().saturating_sub(1) / 2).copied(),
            lasted: now.saturating_sub(self.since),
            relay: self.last.as_ref().and_then(|probe| probe.relay),
            large_packets: match self.large_packets {
                LargePackets::Pass if now >= self.tested_at + PASS_VALID => LargePackets::Untested,
                state => state,
            },
        }
    }
}

impl Vitals {
    /// Sets this node's condition.
    pub fn publish(&self, condition: NodeCondition) {
        *self.own.lock() = condition;
    }

    /// Offers the result of this node's survey to its peers, or withdraws it.
    pub fn publish_survey(&self, summary: Option<SurveySummary>, now: Monotonic) {
        *self.survey.lock() = summary.map(|summary| (summary, now + SUMMARY_VALID));
    }

    pub fn own(&self, now: Monotonic) -> NodeVitals {
        let paths = self.peers.lock().iter().map(|(node, probed)| (*node, probed.path(now))).collect();
        let survey = self.survey.lock().clone().filter(|(_, expires)| now < *expires).map(|(summary, _)| summary);
        NodeVitals { condition: self.own.lock().clone(), paths, survey }
    }

    /// The vitals of `this` node, and of the peers that responded to their last probe.
    pub fn all(&self, this: NodeId, now: Monotonic) -> BTreeMap<NodeId, NodeVitals> {
        let own = self.own(now);
        let peers = self.peers.lock();
        let others = peers.iter().filter_map(|(node, probed)| Some((*node, probed.last.as_ref()?.vitals.clone())));
        others.chain([(this, own)]).collect()
    }

    /// Records the outcome of the probe of `node` that started at `began`.
    pub(crate) fn record(&self, node: NodeId, began: Monotonic, probe: Option<Probe>) {
        let mut peers = self.peers.lock();
        let previous = peers.remove(&node);
        let (large_packets, tested_at) = previous
            .as_ref()
            .map_or((LargePackets::Untested, began), |probed| (probed.large_packets, probed.tested_at));
        let was_withdrawn = previous.as_ref().is_some_and(|probed| probed.is_withdrawn);
        let is_withdrawn = probe.as_ref().map_or(was_withdrawn, |probe| probe.vitals.condition.is_withdrawn);

        let mut late = previous.as_ref().map_or(0, |probed| probed.late);
        let has_failed = previous.as_ref().is_some_and(|probed| probed.last.is_none());
        let continued = previous.filter(|probed| probed.last.is_some() == probe.is_some());
        let since = continued.as_ref().map_or(began, |probed| probed.since);
        let earlier = continued.as_ref().and_then(|probed| probed.fastest);
        let fastest = earlier.into_iter().chain(probe.as_ref().map(|probe| probe.round_trip)).min();

        let mut round_trips = continued.map(|probed| probed.round_trips).unwrap_or_default();
        if let Some(probe) = &probe {
            round_trips.push_front(probe.round_trip);
            round_trips.truncate(ROUND_TRIPS_KEPT);
            let is_late = has_failed || earlier.is_some_and(|fastest| probe.round_trip > fastest + LATE_AFTER);
            late = late << 1 | u32::from(is_late);
        }
        peers.insert(
            node,
            Probed { last: probe, since, round_trips, fastest, late, large_packets, tested_at, is_withdrawn },
        );
    }

    /// The nodes whose responses are often late. The median round trip hides a loss of packets. Under a heavy loss the last
    /// probe has often failed, although the node is not down.
    pub fn unsteady_paths(&self) -> Vec<NodeId> {
        let is_unsteady = |probed: &Probed| probed.late.count_ones() >= LATE_PROBES_MAX;
        self.peers.lock().iter().filter(|(_, probed)| is_unsteady(probed)).map(|(node, _)| *node).collect()
    }

    pub(crate) fn record_large_packets(&self, node: NodeId, state: LargePackets, now: Monotonic) {
        self.peers.lock().entry(node).and_modify(|probed| (probed.large_packets, probed.tested_at) = (state, now));
    }

    /// Whether any path in the cluster may lose large packets.
    pub(crate) fn doubts_a_path(&self) -> bool {
        let is_in_doubt = |large_packets| matches!(large_packets, LargePackets::Doubtful | LargePackets::Lost);
        let peers = self.peers.lock();
        let mut responding = peers.values().filter_map(|probed| Some((probed, probed.last.as_ref()?)));
        responding.any(|(probed, probe)| {
            let mut onward = probe.vitals.paths.values().filter(|path| path.round_trip.is_some());
            is_in_doubt(probed.large_packets) || onward.any(|path| is_in_doubt(path.large_packets))
        })
    }

    /// Whether the path from `this` node to `node` carries only probes. See [`NodeCondition::is_withdrawn`].
    pub(crate) fn is_closed(&self, this: NodeId, node: NodeId) -> bool {
        let is_withdrawn = self.own.lock().is_withdrawn;
        let peers = self.peers.lock();
        let Some(probed) = peers.get(&node).filter(|probed| is_withdrawn || probed.is_withdrawn) else { return false };

        let way_back = probed.last.as_ref().and_then(|probe| probe.vitals.paths.get(&this));
        probed.large_packets != LargePackets::Pass || way_back.is_none_or(|path| path.round_trip.is_none())
    }

    /// The round trip to the farthest peer that responds, without the delays of busy CPUs.
    pub(crate) fn network_round_trip(&self) -> Duration {
        self.peers.lock().values().filter_map(|probed| probed.fastest).max().unwrap_or_default()
    }

    pub(crate) fn sync_latency(&self) -> Duration {
        let mut latencies = Vec::from_iter(self.own.lock().sync_latency);
        latencies.extend(
            self.peers.lock().values().filter_map(|probed| probed.last.as_ref()?.vitals.condition.sync_latency),
        );
        latencies.sort_unstable();
        latencies.get(latencies.len() / 2).copied().unwrap_or_default()
    }

    pub(crate) fn forget(&self, node: NodeId) {
        self.peers.lock().remove(&node);
    }

    /// Where `node` responded to its last probe, unless that needed a relay.
    pub(crate) fn direct_socket(&self, node: NodeId) -> Option<SocketAddr> {
        Some(self.peers.lock().get(&node)?.direct()?.socket)
    }

    /// The peers with a direct path from this node, and one to `target`.
    pub(crate) fn relays_to(&self, target: NodeId) -> Vec<NodeId> {
        let reaches = |probe: &Probe| probe.vitals.paths.get(&target).is_some_and(PeerPath::is_direct);
        let peers = self.peers.lock();
        peers.iter().filter(|(_, probed)| probed.direct().is_some_and(reaches)).map(|(node, _)| *node).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: NodeId = NodeId(9);

    fn probe(millis: u64, relay: Option<NodeId>, onward: Option<PeerPath>) -> Probe {
        let paths = onward.map(|path| (TARGET, path)).into_iter().collect();
        let vitals = NodeVitals { paths, ..NodeVitals::default() };
        Probe { round_trip: Duration::from_millis(millis), socket: ([127, 0, 0, 1], 1).into(), relay, vitals }
    }

    #[test]
    fn a_path_is_unsteady_while_many_recent_probes_were_late_but_not_for_its_distance() {
        let is_unsteady = |round_trips: &[u64]| {
            let vitals = Vitals::default();
            round_trips
                .iter()
                .for_each(|millis| vitals.record(TARGET, Monotonic::ZERO, Some(probe(*millis, None, None))));
            vitals.unsteady_paths() == [TARGET]
        };
        assert!(is_unsteady(&[1, 1, 205].repeat(6)));
        assert!(!is_unsteady(&[1, 1, 205].repeat(5)));
        assert!(!is_unsteady(&[300, 310, 400].repeat(10)));
        assert!(!is_unsteady(&[[1, 205].repeat(16), vec![1; 22]].concat()));
    }

    #[test]
    fn a_path_that_keeps_failing_and_returning_is_unsteady_but_one_long_failure_is_not() {
        let is_unsteady = |responses: &[bool]| {
            let vitals = Vitals::default();
            for responds in responses {
                vitals.record(TARGET, Monotonic::ZERO, responds.then(|| probe(1, None, None)));
            }
            vitals.unsteady_paths() == [TARGET]
        };
        assert!(is_unsteady(&[true, false].repeat(7)));
        assert!(!is_unsteady(&[[true; 10], [false; 10], [true; 10]].concat()));
    }

    #[test]
    fn one_late_probe_does_not_move_the_round_trip_and_a_failed_one_clears_it() {
        let vitals = Vitals::default();
        let at = Monotonic::from_secs;
        for (second, millis) in (0..).zip([10, 12, 900]) {
            vitals.record(TARGET, at(second), Some(probe(millis, None, None)));
        }
        assert_eq!(vitals.own(at(3)).paths[&TARGET].round_trip, Some(Duration::from_millis(12)));
        vitals.record(TARGET, at(3), None);
        vitals.record(TARGET, at(5), None);
        assert_eq!(
            vitals.own(at(7)).paths[&TARGET],
            PeerPath { round_trip: None, lasted: Duration::from_secs(4), ..PeerPath::default() }
        );
        assert!(!vitals.all(NodeId(1), at(7)).contains_key(&TARGET));
    }

    #[test]
    fn a_survey_that_is_not_repeated_is_no_longer_offered() {
        let vitals = Vitals::default();
        vitals.publish_survey(Some(SurveySummary::default()), Monotonic::ZERO);
        assert!(vitals.own(Monotonic::ZERO + SUMMARY_VALID / 2).survey.is_some());
        assert_eq!(vitals.own(Monotonic::ZERO + SUMMARY_VALID).survey, None);
    }

    #[test]
    fn a_pass_of_large_packets_expires_and_a_loss_does_not() {
        use LargePackets::{Lost, Pass, Untested};
        let offered = |state, age| {
            let (vitals, at) = (Vitals::default(), Monotonic::from_secs(100));
            vitals.record(TARGET, Monotonic::ZERO, Some(probe(1, None, None)));
            vitals.record_large_packets(TARGET, state, at);
            vitals.record(TARGET, at + age, Some(probe(1, None, None)));
            vitals.own(at + age).paths[&TARGET].large_packets
        };
        assert_eq!([offered(Pass, PASS_VALID / 2), offered(Pass, PASS_VALID)], [Pass, Untested]);
        assert_eq!(offered(Lost, PASS_VALID), Lost);
    }

    #[test]
    fn a_relay_needs_two_direct_paths() {
        let vitals = Vitals::default();
        let direct = PeerPath { round_trip: Some(Duration::ZERO), ..PeerPath::default() };
        let probes = [
            probe(1, None, Some(direct)),
            probe(1, Some(NodeId(2)), Some(direct)),
            probe(1, None, Some(PeerPath { relay: Some(NodeId(2)), ..direct })),
            probe(1, None, Some(PeerPath { round_trip: None, ..direct })),
            probe(1, None, None),
        ];
        for (node, probe) in (2..).zip(probes) {
            vitals.record(NodeId(node), Monotonic::ZERO, Some(probe));
        }
        assert_eq!(vitals.relays_to(TARGET), [NodeId(2)]);
        assert_eq!(vitals.direct_socket(NodeId(3)), None);
    }
}
