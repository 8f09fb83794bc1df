use super::{catalog, catalog_with, survey};
use anabranch_catalog::{
    AddReplica, Command, CreateGroup, DescribeNode, FEATURE_LEVEL, NodeAddresses, NodeState, RegisterNode,
    ReplicaCondition, ReplicaJoined, SetNodeState, Zone,
};
use anabranch_types::{GroupId, Incarnation, NodeId, Timestamp};

/// The warnings of three nodes in `zones`, of which the first `staying` stay.
fn warnings(zones: [&str; 3], staying: u64) -> Vec<String> {
    let mut catalog = catalog(3);
    for (id, zone) in (1_u64..).zip(zones) {
        let node = NodeId(id);
        let incarnation = Incarnation(id.into());
        let describe = DescribeNode { node, incarnation, zone: Zone::new(zone).unwrap() };
        catalog.apply(100 * id, &describe.encode(), &mut Vec::new()).unwrap();
        if id > staying {
            let leave = SetNodeState { node, incarnation, state: NodeState::Decommissioning };
            catalog.apply(100 * id + 1, &leave.encode(), &mut Vec::new()).unwrap();
        }
    }
    survey(&catalog, [Some(9); 3]).missing_redundancy()
}

#[test]
fn too_few_copies_or_zones_cause_one_warning() {
    for (zones, staying, expected) in [
        (["a", "b", "c"], 1, "only one copy"),
        (["a", "b", "c"], 2, "only two copies"),
        (["a", "a", "b"], 3, "only two zones"),
        (["a", "a", "a"], 3, "only one zone"),
    ] {
        let warnings = warnings(zones, staying);
        assert!(warnings.len() == 1 && warnings[0].contains(expected), "{warnings:?}");
    }
    for zones in [["a", "b", "c"], ["", "", ""]] {
        assert_eq!(warnings(zones, 3), Vec::<String>::new());
    }
}

#[test]
fn a_new_group_whose_voter_is_down_needs_neither_a_recovery_nor_more_nodes() {
    let mut catalog = catalog(3);
    catalog.apply(100, &CreateGroup { node: NodeId(3), known: 1 }.encode(), &mut Vec::new()).unwrap();
    let survey = survey(&catalog, [Some(9), Some(9), None]);
    let problems = survey.health().problems.join("; ");
    assert!(problems.contains("group 2 has no leader") && !problems.contains("group recover"), "{problems}");
    assert_eq!(survey.missing_redundancy(), Vec::<String>::new());
}

#[test]
fn a_drain_does_not_hide_missing_copies_unless_the_group_is_empty() {
    for (voters, short) in [(1, 2), (2, 2), (3, 0)] {
        let mut catalog = catalog(voters);
        let drain = SetNodeState { node: NodeId(3), incarnation: Incarnation(3), state: NodeState::Draining };
        catalog.apply(100, &drain.encode(), &mut Vec::new()).unwrap();
        catalog.apply(101, &CreateGroup { node: NodeId(1), known: 1 }.encode(), &mut Vec::new()).unwrap();
        let group = GroupId(2);
        catalog.apply(102, &AddReplica { group, node: NodeId(2) }.encode(), &mut Vec::new()).unwrap();
        let replica = catalog.shard_map().group(group).unwrap().replica_on(NodeId(2)).unwrap().id;
        catalog.apply(103, &ReplicaJoined { group, replica }.encode(), &mut Vec::new()).unwrap();
        let health = survey(&catalog, [Some(9); 3]).health();
        assert_eq!(health.groups_under_replicated, short, "{:?}", health.problems);
        // The two active nodes could hold a second copy.
        assert_eq!(health.problems.concat().contains("healthy replicas"), voters == 1, "{:?}", health.problems);
    }
}

#[test]
fn the_last_data_group_needs_no_recovery_if_it_is_empty_and_three_nodes_can_replace_it() {
    for (has_stream, third, advises) in [(false, Some(9), false), (false, None, true), (true, Some(9), true)] {
        let mut survey = survey(&catalog_with(1, has_stream), [Some(9), Some(9), third]);
        for report in survey.reports.values_mut().flatten() {
            report.leader = None;
            report.condition = ReplicaCondition::Stopped;
        }
        let problems = survey.health().problems.join("; ");
        assert!(problems.contains("group 1 has no leader"), "{problems}");
        assert_eq!(problems.contains("group recover"), advises, "{problems}");
    }
}

#[test]
fn a_zone_with_more_than_a_third_of_the_nodes_is_reported() {
    let warning = |zones: &[&str]| {
        let mut catalog = catalog(3);
        for (id, zone) in (1_u64..).zip(zones) {
            let incarnation = Incarnation(id.into());
            if id > 3 {
                let addresses = NodeAddresses::new(&format!("n{id}:1"), "").unwrap();
                let register =
                    RegisterNode { incarnation, addresses, feature_level: FEATURE_LEVEL, now: Timestamp::EPOCH };
                catalog.apply(100 * id, &register.encode(), &mut Vec::new()).unwrap();
            }
            let describe = DescribeNode { node: NodeId(id), incarnation, zone: Zone::new(zone).unwrap() };
            catalog.apply(100 * id + 1, &describe.encode(), &mut Vec::new()).unwrap();
        }
        survey(&catalog, [Some(9); 3]).uneven_zones()
    };

    assert!(warning(&["a", "b", "c", "a", "b"]).unwrap().contains("2 in a, 2 in b, 1 in c"));
    for zones in [&["a", "b", "c", "a", "b", "c"][..], &["a", "b", "c", "d"], &["a", "a", "b"], &[""; 5]] {
        assert_eq!(warning(zones), None, "{zones:?}");
    }
}
