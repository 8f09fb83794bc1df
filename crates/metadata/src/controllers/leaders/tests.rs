use super::clocks::tests::clocks;
use super::*;
use NodeState::{Active, Decommissioning, Draining};
use anabranch_catalog::{Group, Replica, ReplicaState};
use anabranch_consensus::{Progress, Role};

/// Replica 1 leads the catalog, each replica on the node of its number; replica 4 has no vote.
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
fn a_node_that_is_to_stay_leads_on() {
    assert_eq!(successor_among([Active, Active, Draining, Active], &[], &[]), None);
}

#[test]
fn a_node_that_is_to_go_hands_over_to_the_voter_that_lacks_least() {
    for going in [Draining, Decommissioning] {
        assert_eq!(successor_among([going, Active, Active, Active], &[], &[(2, 9), (3, 4), (4, 0)]), Some(3));
    }
}

#[test]
fn a_voter_whose_node_is_down_or_is_to_go_as_well_does_not_inherit() {
    let lags = [(2, 0), (3, 9), (4, 0)];
    assert_eq!(successor_among([Draining, Draining, Active, Active], &[], &lags), Some(3));
    assert_eq!(successor_among([Draining, Active, Active, Active], &[2], &lags), Some(3));
}

#[test]
fn two_nodes_that_are_both_to_go_do_not_hand_over_to_each_other_for_ever() {
    // Simulated seed 316: neither led for long enough to have its replicas moved.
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

/// What a node tells of its disk.
#[derive(Clone, Copy)]
enum Disk {
    Healthy,
    Full,
    /// Nothing: the node does not answer.
    Silent,
}

/// The nodes from 1 on tell of a replica each.
fn observe(disks: &mut StuckDisks, states: [Disk; 3], now_s: u64) {
    let report = |refuses_writes| GroupReport { refuses_writes, ..GroupReport::from(status(&[])) };
    let reports = (1..).map(NodeId).zip(states).filter_map(|(node, disk)| match disk {
        Disk::Healthy => Some((node, vec![report(false)])),
        Disk::Full => Some((node, vec![report(true)])),
        Disk::Silent => None,
    });
    disks.observe(&reports.collect(), Duration::from_secs(now_s));
}

/// What keeps replicas of a group with one on each of these nodes from leading for their disks, while one does.
fn of_disks(disks: &StuckDisks, leader: u64) -> BTreeMap<ReplicaId, ReplicaFault> {
    let replica = |id: u64| Replica { id: ReplicaId(id), node: NodeId(id), state: ReplicaState::Member };
    let group = Group { id: GroupId(1), replicas: (1..=3).map(replica).collect(), replacement: None };
    disks.flaws(&group, NodeId(leader)).collect()
}

fn unfit(disks: &StuckDisks, leader: u64) -> BTreeSet<ReplicaId> {
    of_disks(disks, leader).into_keys().collect()
}

/// Who is to lead the catalog after replica 1, whose node is in this state, for the disks' sake.
fn successor_for(disks: &StuckDisks, own: NodeState) -> Option<ReplicaId> {
    let state_of = |node: NodeId| Some(if node == NodeId(1) { own } else { Active });
    successor(&status(&[]), state_of, &BTreeSet::new(), &of_disks(disks, 1))
}

#[test]
fn a_node_whose_disk_is_full_hands_over_and_gets_nothing_back_while_its_disk_is_at_the_edge() {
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
fn a_node_whose_disk_has_room_again_keeps_what_it_still_leads_and_gets_nothing_more_for_a_while() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Healthy], 100);
    observe(&mut disks, [Disk::Healthy; 3], 102);
    assert_eq!([1, 2].map(|leader| unfit(&disks, leader)), [BTreeSet::new(), [ReplicaId(1)].into()]);
}

#[test]
fn a_group_whose_disks_are_mostly_full_keeps_its_leader_also_when_they_have_room_again() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full, Disk::Full, Disk::Healthy], 102);
    assert_eq!((unfit(&disks, 1), successor_for(&disks, Active)), ([2, 3].map(ReplicaId).into(), None));
    observe(&mut disks, [Disk::Healthy; 3], 104);
    assert_eq!((unfit(&disks, 1), successor_for(&disks, Active)), ([ReplicaId(2)].into(), None));
}

#[test]
fn a_leader_that_takes_no_writes_hands_over_at_once_to_one_that_takes_some_again() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full; 3], 100);
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Healthy], 102);
    let flaws = of_disks(&disks, 1);
    assert!(flaws.get(&ReplicaId(2)) < flaws.get(&ReplicaId(1)), "{flaws:?}");
    assert_eq!(successor_for(&disks, Active), Some(ReplicaId(2)));
}

#[test]
fn a_group_keeps_a_leader_whose_disk_is_full_while_too_few_others_answer() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Silent], 100);
    assert_eq!((unfit(&disks, 1), successor_for(&disks, Active)), ([2, 3].map(ReplicaId).into(), None));
    observe(&mut disks, [Disk::Full, Disk::Healthy, Disk::Healthy], 102);
    assert_eq!(successor_for(&disks, Active), Some(ReplicaId(2)));
}

#[test]
fn a_node_that_is_to_go_hands_over_though_the_disks_of_all_others_are_full() {
    let mut disks = StuckDisks::default();
    observe(&mut disks, [Disk::Healthy, Disk::Full, Disk::Full], 100);
    assert_eq!([Draining, Active].map(|own| successor_for(&disks, own)), [Some(ReplicaId(2)), None]);
}

#[test]
fn a_leader_of_which_the_map_does_not_tell_leads_on() {
    assert_eq!(successor(&status(&[]), |_| None, &BTreeSet::new(), &BTreeMap::new()), None);
}

#[test]
fn a_node_that_has_just_begun_to_lead_calls_none_down_of_which_it_has_not_heard_yet() {
    let catalog = status(&[(2, 0), (3, 0)]);
    assert_eq!(down_nodes(&catalog, false), BTreeSet::new());
    assert_eq!(down_nodes(&catalog, true), [2, 3].map(NodeId).into());
}
