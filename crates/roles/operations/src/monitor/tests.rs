mod diagnosis;
mod redundancy;
mod writes;

use super::*;
use anabranch_catalog::{
    AddReplica, Bootstrap, Catalog, Command, CreateCoordinationGroup, CreateStream, DescribeNode, FEATURE_LEVEL,
    NodeAddresses, PromoteReplica, RegisterNode, RemoveReplica, ReplicaCondition, ReplicaJoined, SetUnavailableGroups,
    TokenSecret, Zone,
};
use anabranch_cluster::{GroupReport, MemberReport};
use anabranch_types::{AccountId, ClusterId, Incarnation, ReplicaId, RequestId, StreamName, Timestamp};
use std::num::NonZeroU32;

const GROUP: GroupId = GroupId(1);
const NOW: Monotonic = Monotonic::ZERO;

/// Three nodes with a stream. The catalog and one data group have voters on the first `voters` of them.
fn catalog(voters: u64) -> Catalog {
    catalog_with(voters, true)
}

fn catalog_with(voters: u64, has_stream: bool) -> Catalog {
    let (feature_level, now) = (FEATURE_LEVEL, Timestamp::EPOCH);
    let addresses = |node: u64| NodeAddresses::new(&format!("n{node}:1"), "").expect("valid");
    let (cluster, token_secret) = (ClusterId(7), TokenSecret::new([1; 32]));
    let (node, incarnation, data_groups) = (NodeId(1), Incarnation(1), 1);
    let first = Bootstrap {
        cluster,
        node,
        incarnation,
        addresses: addresses(1),
        feature_level,
        data_groups,
        token_secret,
        now,
    };
    let (account, name) = (AccountId::DEFAULT, StreamName::new("orders").expect("valid"));
    let stream =
        CreateStream { account, name, shard_count: NonZeroU32::MIN, now, shard_limit: 9, request: RequestId(1) };
    let mut commands = vec![first.encode()];
    commands.extend(has_stream.then(|| stream.encode()));
    for node in [2, 3] {
        let incarnation = Incarnation(node.into());
        commands.push(RegisterNode { incarnation, addresses: addresses(node), feature_level, now }.encode());
    }
    for node in 2..=voters {
        let (group, replica) = (GroupId::METADATA, ReplicaId(node + 1));
        commands.extend([PromoteReplica { group, replica }.encode(), ReplicaJoined { group, replica }.encode()]);
        let (group, replica) = (GROUP, ReplicaId(node + 3));
        commands.extend([AddReplica { group, node: NodeId(node) }.encode(), ReplicaJoined { group, replica }.encode()]);
    }
    let mut catalog = Catalog::default();
    for (index, command) in (1..).zip(commands) {
        catalog.apply(index, &command, &mut Vec::new()).expect("a command of this build");
    }
    catalog
}

/// Node 1 leads. `applied` has each node's index, or `None` if the node is down.
fn survey(catalog: &Catalog, applied: [Option<u64>; 3]) -> Survey {
    let map = catalog.shard_map();
    let group = map.group(GROUP).expect("the data group");
    let index = |node: NodeId| applied[node.0 as usize - 1];
    let lag = |node| applied[0].map(|leader| leader - index(node).unwrap_or(leader));
    let members = group.members().map(|own| MemberReport {
        replica: own.id,
        node: own.node,
        votes: true,
        lag_entries: lag(own.node),
        lag_bytes: 0,
        needs_snapshot: false,
    });
    let members: Vec<_> = members.collect();
    let report = |own: &MemberReport| GroupReport {
        group: GROUP,
        replica: own.replica,
        members: members.clone(),
        leader: Some(members[0].replica),
        term: 1,
        applied: index(own.node),
        flushed: None,
        failure: None,
        condition: ReplicaCondition::Unverified,
        refuses_writes: false,
    };
    let (up, down): (BTreeSet<_>, _) = (1..=3).map(NodeId).partition(|node| index(*node).is_some());
    let reports = up.iter().map(|node| (*node, members.iter().filter(|own| own.node == *node).map(report).collect()));
    Survey { reports: reports.collect(), down, catalog_version: (up.len() > 1).then(|| map.version()), map }
}

#[test]
fn health_names_down_nodes_lagging_replicas_and_lost_quorums() {
    let problems = |applied| survey(&catalog(3), applied).health().problems;
    assert_eq!(problems([Some(9); 3]), Vec::<String>::new());
    assert_eq!(problems([Some(2_000), Some(2_000), Some(9)]), ["group 1 has 2 of 3 healthy replicas"]);
    let alone = [
        "node 2 (at n2:1) is down",
        "node 3 (at n3:1) is down",
        "the catalog has no leader",
        "group 1 has no leader",
        "the catalog has 1 of 3 healthy replicas",
        "group 1 has 1 of 3 healthy replicas",
        "stream orders has 1 of 1 shards without a majority",
        "streams and nodes cannot be changed: the catalog has no majority",
        "to regain the majority, bring back with their data: node 2, node 3. If that data is lost, keep every other \
         data directory and use `anabranch group recover --lost-nodes 2,3`: see docs/operations/disaster-recovery.md",
    ];
    assert_eq!(problems([Some(9), None, None]), alone);
}

#[test]
fn a_replica_that_lacks_few_entries_is_unhealthy_if_they_are_purged_or_large() {
    for (needs_snapshot, lag_bytes, is_healthy) in [(false, 4 << 20, true), (true, 0, false), (false, 60 << 20, false)]
    {
        let mut survey = survey(&catalog(3), [Some(9), Some(9), Some(3)]);
        let member = &mut survey.reports.get_mut(&NodeId(1)).expect("the leader")[0].members[2];
        *member = MemberReport { needs_snapshot, lag_bytes, ..*member };
        let expected = (!is_healthy).then_some("group 1 has 2 of 3 healthy replicas");
        assert_eq!(survey.health().problems, Vec::from_iter(expected));
    }
}

#[test]
fn health_names_the_tables_and_no_stream_when_only_the_coordination_group_has_lost_its_majority() {
    let mut catalog = catalog(1);
    let create = CreateCoordinationGroup { node: NodeId(3) };
    catalog.apply(100, &create.encode(), &mut Vec::new()).expect("a command of this build");
    let health = survey(&catalog, [Some(9), Some(9), None]).health();
    assert!(
        health.problems.contains(&"tables and consumer groups are unavailable: group 2 has no majority".to_owned())
    );
    assert_eq!(health.unavailable_streams, Vec::<String>::new());
}

#[test]
fn a_node_is_ready_without_a_group_only_if_it_and_the_catalog_both_find_the_majority_lost() {
    let waiting = |catalog: &Catalog, applied| {
        let mut survey = survey(catalog, applied);
        survey.catalog_version = Some(survey.map.version());
        Readiness::new(NodeId(3), Vec::new()).waiting_for(&survey, &(1..=3).map(NodeId).collect(), NOW)
    };
    let (mut catalog, no_leader) = (catalog(3), Some("group 1 has no leader".to_owned()));
    assert_eq!(waiting(&catalog, [None, None, Some(9)]), no_leader, "the others may reach each other");
    let record = SetUnavailableGroups { groups: [GROUP].into() };
    catalog.apply(100, &record.encode(), &mut Vec::new()).expect("a command of this build");
    assert_eq!(waiting(&catalog, [None, None, Some(9)]), None);
    assert_eq!(waiting(&catalog, [None, Some(9), Some(9)]), no_leader, "this node gives the group a majority");
}

#[test]
fn health_names_a_zone_with_a_majority_only_if_a_third_zone_exists() {
    let problems = |zones: [&str; 4]| {
        let (mut catalog, addresses) = (catalog(3), NodeAddresses::new("n4:1", "").expect("valid"));
        let (feature_level, now) = (FEATURE_LEVEL, Timestamp::EPOCH);
        let fourth = RegisterNode { incarnation: Incarnation(4), addresses, feature_level, now };
        let described = (1..).zip(zones).map(|(node, zone): (u64, _)| {
            let zone = Zone::new(zone).expect("valid");
            DescribeNode { node: NodeId(node), incarnation: Incarnation(node.into()), zone }.encode()
        });
        for (index, command) in (100..).zip(std::iter::once(fourth.encode()).chain(described)) {
            catalog.apply(index, &command, &mut Vec::new()).expect("a command of this build");
        }
        survey(&catalog, [Some(9); 3]).health().problems
    };
    let crowded = [
        "the catalog has a majority of its voters in zone a: wait for a voter to move to another zone",
        "group 1 has a majority of its voters in zone a: wait for a voter to move to another zone",
    ];
    assert_eq!(problems(["a", "a", "b", "c"]), crowded);
    for zones in [[""; 4], ["a"; 4], ["a", "a", "a", "b"], ["a", "a", "b", "b"], ["a", "b", "c", "a"]] {
        assert_eq!(problems(zones), Vec::<String>::new(), "{zones:?}");
    }
}

#[test]
fn a_node_is_ready_once_it_is_reached_and_has_what_its_leader_recently_had() {
    let (catalog, mut readiness) = (catalog(3), Readiness::new(NodeId(3), Vec::new()));
    let mut waiting = |applied, callers: &[u64], seconds| {
        let callers = callers.iter().copied().map(NodeId).collect();
        readiness.waiting_for(&survey(&catalog, applied), &callers, Monotonic::from_secs(seconds))
    };
    let behind = Some("the replica of group 1 is catching up".to_owned());
    assert_eq!(waiting([None, None, Some(9)], &[], 0).as_deref(), Some("the catalog has no leader"));
    assert_eq!(waiting([Some(9); 3], &[1], 0).as_deref(), Some("node 2 (at n2:1) has not reached this node yet"));
    assert_eq!(waiting([Some(50), Some(50), Some(20)], &[1, 2], 10), behind);
    assert_eq!(waiting([Some(90), Some(90), Some(50)], &[1, 2], 20), behind, "the leader had that too long ago");
    assert_eq!(waiting([Some(99), None, Some(90)], &[1], 21), None);
}

#[test]
fn a_node_is_not_ready_while_a_group_lacks_the_replica_that_it_could_hold() {
    let (survey, callers) = (survey(&catalog(2), [Some(9); 3]), (1..=3).map(NodeId).collect());
    let waiting = |node| Readiness::new(NodeId(node), Vec::new()).waiting_for(&survey, &callers, NOW);
    assert_eq!((waiting(2), waiting(3).as_deref()), (None, Some("the catalog has 2 of 3 replicas")));
}

#[test]
fn a_fault_is_reported_once_it_lasts_and_again_when_it_ends() {
    let mut lasting = Faults::new();
    let mut at =
        |faults: &[u8], seconds| lasting.update(faults.iter().copied().collect(), Monotonic::from_secs(seconds));
    assert_eq!((at(&[1, 2], 0), at(&[1], 1)), (vec![], vec![]));
    assert_eq!((at(&[1, 2], 2), at(&[1, 2], 3)), (vec![(1, true)], vec![]));
    assert_eq!(at(&[2], 4), [(1, false), (2, true)]);
}

#[test]
fn repairs_name_the_fault_and_the_current_step() {
    let mut catalog = catalog(3);
    assert_eq!(survey(&catalog, [Some(9), Some(9), None]).repairs(), Vec::<String>::new(), "nothing is replaced yet");
    let mut corrupt = survey(&catalog, [Some(9); 3]);
    corrupt.reports.get_mut(&NodeId(2)).expect("it responded")[0].condition = ReplicaCondition::Stopped;
    let waiting = "group 1 has a corrupt replica on node 2: waiting for a verified copy and a node for its replacement";
    assert_eq!(corrupt.repairs(), [waiting]);
    let remove = RemoveReplica { group: GROUP, replica: ReplicaId(6) };
    catalog.apply(100, &remove.encode(), &mut Vec::new()).expect("a command of this build");
    let removing = "group 1 has a replica on node 3, which is down: removing the replica on node 3";
    assert_eq!(survey(&catalog, [Some(9), Some(9), None]).repairs(), [removing]);
}

#[test]
fn health_names_corrupt_records_that_no_other_replica_has() {
    let lines = |voters| {
        let mut survey = survey(&catalog(voters), [Some(9); 3]);
        survey.reports.get_mut(&NodeId(1)).expect("it responded")[0].condition = ReplicaCondition::Corrupt;
        Vec::from_iter(survey.health().problems.into_iter().filter(|problem| problem.contains("corrupt records")))
    };
    let only = "group 1 has only one replica, on node 1, with corrupt records: its copy to another node can fail until \
                they expire. Move its open shards with `anabranch stream split`, as \
                docs/operations/disaster-recovery.md describes";
    assert_eq!(lines(1), [only]);
    assert_eq!(lines(3), Vec::<String>::new());
}

#[test]
fn a_growing_group_is_a_repair_only_if_it_holds_shards() {
    let mut catalog = catalog(2);
    let promote = PromoteReplica { group: GroupId::METADATA, replica: ReplicaId(4) };
    for (index, command) in (100..).zip([promote.encode(), AddReplica { group: GROUP, node: NodeId(3) }.encode()]) {
        catalog.apply(index, &command, &mut Vec::new()).expect("a command of this build");
    }
    assert_eq!(survey(&catalog, [Some(9); 3]).repairs(), ["group 1 has only two replicas: copying to node 3"]);
    let of_group = |applied| survey(&catalog, applied).repairs().pop().expect("the data group is listed last");
    assert!(of_group([Some(9), Some(9), None]).ends_with(": waiting for node 3, which is down"));
    let no_leader = "group 1 has a replica on node 2, which is down: waiting for the group to have a leader";
    assert_eq!(of_group([Some(9), None, None]), no_leader);
}

#[test]
fn a_node_without_a_vote_uses_the_survey_of_a_voter_that_reaches_the_same_nodes() {
    let survey = survey(&catalog(1), [Some(9), Some(9), None]);
    let offered = survey.summary().expect("every group has a leader");
    let used = |this: u64, from: u64, reached: &[u64]| {
        let vitals = reached.iter().map(|node| {
            let survey = (*node == from).then(|| offered.clone());
            (NodeId(*node), anabranch_cluster::NodeVitals { survey, ..Default::default() })
        });
        summary::usable(NodeId(this), &survey.map, vitals.collect())
    };
    assert_eq!(used(2, 1, &[1, 2]).as_ref(), Some(&offered));
    assert_eq!(used(2, 1, &[1, 2, 3]), None, "it reaches a node that the voter does not");
    assert_eq!(used(2, 2, &[1, 2]), None, "no voter offers one, as in an older version");
    assert_eq!(used(1, 1, &[1, 2]), None, "a voter surveys for itself");

    let mut counts = survey.health();
    counts.clear_problems();
    assert_eq!(summary::health(&offered, &survey.map, &survey.down), counts);
}

#[test]
fn a_survey_that_finds_a_group_without_a_leader_is_not_shared() {
    assert_eq!(survey(&catalog(3), [Some(9), None, None]).summary(), None);
}
