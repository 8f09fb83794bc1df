use super::clocks::tests::clocks;
use super::*;
use NodeState::{Active, Decommissioning, Draining};
use anabranch_catalog::{
    Bootstrap, Catalog, Command, FEATURE_LEVEL, Group, NodeAddresses, Replica, ReplicaState, TokenSecret,
};
use anabranch_cluster::GroupReport;
use anabranch_consensus::{Progress, Role};
use anabranch_types::{ClusterId, Incarnation, Monotonic, Timestamp};

/// Replica 1 leads the catalog and replica 4 has no vote. Each replica is on the node with its number.
fn status(lags: &[(u64, u64)]) -> GroupStatus {
    let progress = |(id, lag): &(u64, u64)| Progress {
        replica: ReplicaId(*id),
        matched_index: Some(100 - lag),
        lag_entries: *lag,
        needs_snapshot: false,
        heard_ago: None,
    };
    GroupStatus {
        group: GroupId(0),
        replica: ReplicaId(1),
        role: Role::Leader,
        leader: Some(ReplicaId(1)),
        term: 1,
        last_index: Some(100),
        applied_index: Some(100),
        flushed_index: None,
        members: (1..=4).map(|id| (ReplicaId(id), NodeId(id))).collect(),
        voters: [1, 2, 3].map(ReplicaId).to_vec(),
        is_committed: true,
        is_joint: false,
        progress: lags.iter().map(progress).collect(),
        failure: None,
    }
}

fn successor_among(states: [NodeState; 4], down: &[u64], lags: &[(u64, u64)]) -> Option<u64> {
    let state_of = |node: NodeId| usize::try_from(node.0 - 1).ok().and_then(|nth| states.get(nth).copied());
    successor(&status(lags), state_of, &down.iter().copied().map(NodeId).collect(), &BTreeMap::new()).map(|id| id.0)
}

#[test]
fn an_active_node_keeps_leading() {
    assert_eq!(successor_among([Active, Active, Draining, Active], &[], &[]), None);
}

#[test]
fn a_leaving_node_hands_over_to_the_voter_with_the_least_lag() {
    for going in [Draining, Decommissioning] {
        assert_eq!(successor_among([going, Active, Active, Active], &[], &[(2, 9), (3, 4), (4, 0)]), Some(3));
    }
}

#[test]
fn a_voter_on_a_down_or_leaving_node_is_not_chosen() {
    let lags = [(2, 0), (3, 9), (4, 0)];
    assert_eq!(successor_among([Draining, Draining, Active, Active], &[], &lags), Some(3));
    assert_eq!(successor_among([Draining, Active, Active, Active], &[2], &lags), Some(3));
}

#[test]
fn two_leaving_nodes_do_not_hand_over_to_each_other_forever() {
    // Otherwise neither leads long enough to move its replicas.
    assert_eq!(successor_among([Decommissioning, Decommissioning, Active, Active], &[3], &[]), None);
}

#[test]
fn a_node_whose_clock_is_a_day_ahead_hands_over_until_it_is_right() {
    let mut known = SkewedClocks::default();
    let successors = [86_400, 0].map(|ahead_s| {
        let down = known.evaluate(&clocks(&[ahead_s, 0, 0, 0]), 4);
        successor(&status(&[]), |_| Some(Active), &down, &BTreeMap::new())
    });
    assert_eq!(successors, [Some(ReplicaId(2)), None]);
}

/// The disk state that a node reports.
#[derive(Clone, Copy)]
enum Disk {
    Healthy,
    Full,
    /// The node does not respond.
    Silent,
}

/// Reports one replica for each of nodes 1 to 3.
fn observe(disks: &mut StuckDisks, states: [Disk; 3], now_s: u64) {
    let report = |refuses_writes| GroupReport { refuses_writes, ..GroupReport::from(status(&[])) };
    let reports = (1..).map(NodeId).zip(states).filter_map(|(node, disk)| match disk {
        Disk::Healthy => Some((node, vec![report(false)])),
        Disk::Full => Some((node, vec![report(true)])),
        Disk::Silent => None,
    });
    disks.observe(&reports.collect(), Monotonic::from_secs(now_s));
}

/// The disk faults of a group on nodes 1 to 3 that `leader` leads.
fn of_disks(disks: &StuckDisks, leader: u64) -> BTreeMap<ReplicaId, ReplicaFault> {
    let replica = |id: u64| Replica { id: ReplicaId(id), node: NodeId(id), state: ReplicaState::Member };
    let group = Group { id: GroupId(1), replicas: (1..=3).map(replica).collect(), replacement: None };
    disks.faults(&group, NodeId(leader)).collect()
}

fn unfit(disks: &StuckDisks, leader: u64) -> BTreeSet<ReplicaId> {
    of_disks(disks, leader).into_keys().collect()
}

/// The successor of replica 1, given the disks and the state of its `own` node.
fn successor_for(disks: &StuckDisks, own: NodeState) -> Option<ReplicaId> {
    let state_of = |node: NodeId| Some(if node == NodeId(1) { own } else { Active });
    successor(&status(&[]), state_of, &BTreeSet::new(), &of_disks(disks, 1))
}

#[test]
fn a_node_with_a_full_disk_hands_over_and_gets_nothing_back_during_the_cooldown() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Healthy], 100);
    assert_eq!(unfit(&disks, 1), [ReplicaId(1)].into());
    assert_eq!(successor_for(&disks, Active), Some(ReplicaId(2)));
    for now_s in [102, 119] {
        observe(&mut disks, [Disk::Healthy; 3], now_s);
        assert_eq!(unfit(&disks, 2), [ReplicaId(1)].into(), "after {now_s} s");
    }
    observe(&mut disks, [Disk::Healthy; 3], 120);
    assert_eq!(unfit(&disks, 2), BTreeSet::new());
}

#[test]
fn a_slow_disk_leads_only_instead_of_one_that_rejects_writes() {
    let vitals = |is_disk_slow| {
        let mut vitals = anabranch_cluster::NodeVitals::default();
        vitals.condition.is_disk_slow = is_disk_slow;
        BTreeMap::from([(NodeId(1), vitals)])
    };
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Healthy; 3], 100);
    disks.observe_speeds(&vitals(true));
    disks.observe_speeds(&BTreeMap::new());
    assert_eq!(successor_for(&disks, Active), Some(ReplicaId(2)), "a lost probe changes nothing");
    observe(&mut disks, [Disk::Healthy, Disk::Full, Disk::Full], 102);
    assert_eq!(successor_for(&disks, Active), None);
    observe(&mut disks, [Disk::Healthy; 3], 200);
    disks.observe_speeds(&vitals(false));
    assert_eq!(unfit(&disks, 2), BTreeSet::new());
}

#[test]
fn a_recovered_node_keeps_its_leaderships_and_gets_no_more_during_the_cooldown() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Healthy], 100);
    observe(&mut disks, [Disk::Healthy; 3], 102);
    assert_eq!([1, 2].map(|leader| unfit(&disks, leader)), [BTreeSet::new(), [ReplicaId(1)].into()]);
}

#[test]
fn a_group_whose_disks_are_mostly_full_keeps_its_leader_even_after_they_recover() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full, Disk::Full, Disk::Healthy], 102);
    assert_eq!((unfit(&disks, 1), successor_for(&disks, Active)), ([2, 3].map(ReplicaId).into(), None));
    observe(&mut disks, [Disk::Healthy; 3], 104);
    assert_eq!((unfit(&disks, 1), successor_for(&disks, Active)), ([ReplicaId(2)].into(), None));
}

#[test]
fn a_leader_that_rejects_writes_hands_over_at_once_to_a_recovered_node() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full; 3], 100);
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Healthy], 102);
    let faults = of_disks(&disks, 1);
    assert!(faults.get(&ReplicaId(2)) < faults.get(&ReplicaId(1)), "{faults:?}");
    assert_eq!(successor_for(&disks, Active), Some(ReplicaId(2)));
}

#[test]
fn a_leader_with_a_full_disk_stays_while_too_few_others_respond() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Silent], 100);
    assert_eq!((unfit(&disks, 1), successor_for(&disks, Active)), ([2, 3].map(ReplicaId).into(), None));
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Healthy], 102);
    assert_eq!(successor_for(&disks, Active), Some(ReplicaId(2)));
}

#[test]
fn a_leaving_node_hands_over_even_if_all_other_disks_are_full() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Healthy, Disk::Full, Disk::Full], 100);
    assert_eq!([Draining, Active].map(|own| successor_for(&disks, own)), [Some(ReplicaId(2)), None]);
}

#[test]
fn a_leader_missing_from_the_map_keeps_leading() {
    assert_eq!(successor(&status(&[]), |_| None, &BTreeSet::new(), &BTreeMap::new()), None);
}

#[test]
fn a_new_leader_does_not_count_nodes_as_down_before_it_has_heard_from_them() {
    let catalog = status(&[(2, 0), (3, 0)]);
    assert_eq!(down_nodes(&catalog, false), BTreeSet::new());
    assert_eq!(down_nodes(&catalog, true), [2, 3].map(NodeId).into());
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Symptom {
    Down,
    Unreported,
    Skewed,
    Slow,
    NoTier,
    Failed,
}

/// Whether a sole node with the `symptoms` is ineligible, and the faults of its catalog replica and its data replica.
fn fitness_with(symptoms: &[Symptom]) -> (bool, [Option<ReplicaFault>; 2]) {
    let node = NodeId(1);
    let bootstrap = Bootstrap {
        cluster: ClusterId(7),
        node,
        incarnation: Incarnation(1),
        addresses: NodeAddresses::new("n1:1", "").unwrap(),
        feature_level: FEATURE_LEVEL,
        data_groups: 1,
        token_secret: TokenSecret::new([1; 32]),
        now: Timestamp::EPOCH,
    };
    let mut catalog = Catalog::default();
    catalog.apply(1, &bootstrap.encode(), &mut Vec::new()).unwrap();
    let map = catalog.shard_map();
    let groups = [GroupId::METADATA, GroupId(1)];
    let replicas = groups.map(|group| map.group(group).unwrap().replicas[0].id);

    let has = |symptom| symptoms.contains(&symptom);
    let nodes = |symptom| BTreeSet::from_iter(has(symptom).then_some(node));
    let failure = has(Symptom::Failed).then(|| "bad checksum".to_owned());
    let report = GroupReport { group: groups[1], replica: replicas[1], failure, ..status(&[]).into() };
    let reports = BTreeMap::from_iter((!has(Symptom::Unreported)).then(|| (node, vec![report])));
    let mut vitals = anabranch_cluster::NodeVitals::default();
    vitals.condition.is_disk_slow = has(Symptom::Slow);
    let mut disks = StuckDisks::default();
    disks.observe(&reports, Monotonic::ZERO);
    disks.observe_speeds(&[(node, vitals)].into());

    let evidence = Evidence {
        reports: &reports,
        down: nodes(Symptom::Down),
        skewed: nodes(Symptom::Skewed),
        without_tier: nodes(Symptom::NoTier),
        disks: &disks,
    };
    let fitness = fitness::evaluate(&map, &groups.map(|group| (group, node)).into(), &evidence);
    (fitness.ineligible.contains(&node), replicas.map(|replica| fitness.faults.get(&replica).copied()))
}

#[test]
fn a_node_that_is_down_misses_a_poll_or_has_a_skewed_clock_is_ineligible() {
    assert_eq!(fitness_with(&[]), (false, [None, None]));
    for symptom in [Symptom::Down, Symptom::Unreported, Symptom::Skewed] {
        assert_eq!(fitness_with(&[symptom]), (true, [None, None]), "{symptom:?}");
    }
}

#[test]
fn the_worst_fault_of_a_replica_counts_and_the_catalog_needs_no_tier() {
    use ReplicaFault::{Corrupt, LacksTier, SlowDisk};
    use Symptom::{Failed, NoTier, Slow};
    assert_eq!(fitness_with(&[Slow]), (false, [Some(SlowDisk), Some(SlowDisk)]));
    assert_eq!(fitness_with(&[Slow, NoTier]), (false, [Some(SlowDisk), Some(LacksTier)]));
    assert_eq!(fitness_with(&[Slow, NoTier, Failed]), (false, [Some(SlowDisk), Some(Corrupt)]));
}
