use super::{GROUP, catalog, survey};
use crate::monitor::Diagnosis;
use anabranch_catalog::{Command, CreateCoordinationGroup, ShardMap};
use anabranch_cluster::{LargePackets, NodeVitals, PeerPath};
use anabranch_types::NodeId;
use std::time::Duration;

fn path(millis: Option<u64>, seconds: u64) -> PeerPath {
    let round_trip = millis.map(Duration::from_millis);
    PeerPath { round_trip, lasted: Duration::from_secs(seconds), relay: None, large_packets: LargePackets::Pass }
}

/// The view of node `this`. All paths between three nodes are good, except the `unusual` ones.
fn at<'a>(this: u64, map: &'a ShardMap, unusual: &[(u64, u64, PeerPath)]) -> Diagnosis<'a> {
    let between = |from, to| {
        let found = unusual.iter().find(|(start, end, _)| *start == from && *end == to);
        found.map_or(path(Some(1), 60), |(.., path)| *path)
    };
    let nodes = (1..=3).filter(|node| between(this, *node).round_trip.is_some()).map(|from| {
        let paths = (1..=3).filter(|to| *to != from).map(|to| (NodeId(to), between(from, to))).collect();
        (NodeId(from), NodeVitals { paths, ..NodeVitals::default() })
    });
    Diagnosis { this: NodeId(this), map, nodes: nodes.collect() }
}

#[test]
fn a_node_is_cut_off_only_after_a_while_and_even_if_it_can_serve_a_group() {
    let mut catalog = catalog(3);
    let alone = |seconds| [(3, 1, path(None, 60)), (3, 2, path(None, seconds))];
    assert!(!at(3, &catalog.shard_map(), &alone(7)).is_cut_off());
    assert!(at(3, &catalog.shard_map(), &alone(8)).is_cut_off());
    let own_group = CreateCoordinationGroup { node: NodeId(3) };
    catalog.apply(100, &own_group.encode(), &mut Vec::new()).expect("a command of this build");
    assert!(at(3, &catalog.shard_map(), &alone(8)).is_cut_off());
}

#[test]
fn the_catalog_or_half_of_the_nodes_with_replicas_keep_a_node_ready() {
    let mut catalog = catalog(1);
    let own_group = CreateCoordinationGroup { node: NodeId(3) };
    catalog.apply(100, &own_group.encode(), &mut Vec::new()).expect("a command of this build");
    let is_cut_off_alone = |this| {
        at(this, &catalog.shard_map(), &[1, 2].map(|step| (this, (this + step - 1) % 3 + 1, path(None, 60))))
            .is_cut_off()
    };
    assert_eq!([1, 2, 3].map(is_cut_off_alone), [false, true, false]);
}

#[test]
fn a_node_that_loses_large_packets_withdraws_only_from_a_majority_that_works_without_it() {
    let map = catalog(3).shard_map();
    let with = |large_packets| PeerPath { large_packets, ..path(Some(1), 60) };
    let lost = with(LargePackets::Lost);
    let withdraws = |to_second, between| {
        at(3, &map, &[(3, 1, lost), (3, 2, to_second), (1, 2, between), (2, 1, between)]).should_withdraw()
    };

    assert!(withdraws(lost, with(LargePackets::Pass)));
    assert!(withdraws(path(None, 1), with(LargePackets::Pass)));
    assert!(!withdraws(with(LargePackets::Pass), with(LargePackets::Pass)), "a relay serves the other path");
    for between in [lost, with(LargePackets::Doubtful), with(LargePackets::Untested), path(None, 60)] {
        assert!(!withdraws(lost, between), "{between:?}");
    }

    let healthy = at(1, &map, &[(1, 3, lost)]);
    assert!(!healthy.should_withdraw());
    assert!(healthy.faults()[0].starts_with("the path from node 1 to node 3 loses large packets: check the MTU"));
}

#[test]
fn a_node_is_unreachable_if_a_working_majority_has_missed_it_for_a_while() {
    let map = catalog(3).shard_map();
    let silent = path(None, 60);
    let is_unreachable =
        |others: &[(u64, u64, PeerPath)]| at(3, &map, &[others, &[(1, 3, silent)]].concat()).is_unreachable();

    assert!(is_unreachable(&[(2, 3, silent)]));
    assert!(!is_unreachable(&[]), "a relay serves the other path");
    assert!(!is_unreachable(&[(2, 3, path(None, 5))]));
    assert!(!is_unreachable(&[(2, 3, silent), (3, 2, path(Some(1), 5))]), "it has just started");
    assert!(!is_unreachable(&[(2, 3, silent), (1, 2, silent), (2, 1, silent)]), "no other node can lead");
}

#[test]
fn every_node_names_the_replicas_that_differ() {
    let survey = survey(&catalog(3), [Some(9); 3]);
    for this in 1..=3 {
        let mut diagnosis = at(this, &survey.map, &[]);
        for node in [1, 2] {
            diagnosis.nodes.get_mut(&NodeId(node)).expect("it responds").condition.diverged.insert((GROUP, NodeId(3)));
        }
        let problems = diagnosis.health(&survey).problems;
        let causes: Vec<_> = problems.iter().filter_map(|problem| problem.split(':').next()).collect();
        assert_eq!(causes, ["the replicas of group 1 differ between nodes 1 and 3, and between nodes 2 and 3"]);
    }
}

#[test]
fn a_silent_path_is_broken_unless_one_of_its_nodes_is_down_or_has_just_returned() {
    let map = catalog(3).shard_map();
    let faults = |own| at(1, &map, &[(2, 3, path(None, 60)), (1, 3, own)]).faults();
    assert_eq!(faults(path(Some(1), 60)), ["the path from node 2 to node 3 is broken: check the network between them"]);
    assert!(faults(path(None, 60)).is_empty());
    assert!(faults(path(Some(1), 2)).is_empty());
}

#[test]
fn every_node_names_a_stalled_group_and_exhausted_memory_and_only_reports_slowness() {
    let survey = survey(&catalog(3), [Some(9); 3]);
    for this in 1..=3 {
        let mut diagnosis = at(this, &survey.map, &[(2, 3, path(Some(300), 60))]);
        let health = diagnosis.health(&survey);
        assert!(health.problems.is_empty());
        assert_eq!(health.slow, ["the path from node 2 to node 3 is slow: a round trip takes 300 ms"]);
        let condition = &mut diagnosis.nodes.get_mut(&NodeId(1)).expect("it responds").condition;
        condition.stalled_groups.insert(GROUP);
        condition.is_memory_exhausted = true;
        let problems = diagnosis.health(&survey).problems;
        let causes: Vec<_> = problems.iter().filter_map(|problem| problem.split(':').next()).collect();
        assert_eq!(causes, ["group 1 has entries but commits nothing", "the request memory of node 1 stays exhausted"]);
    }
}

#[test]
fn only_health_names_the_largest_holder_of_a_pool() {
    let survey = survey(&catalog(3), [Some(9); 3]);
    let mut diagnosis = at(1, &survey.map, &[]);
    let shortage = |(pool, is_exhausted): (&str, bool)| anabranch_cluster::PoolShortage {
        pool: pool.to_owned(),
        is_exhausted,
        largest_holder: Some("user alice".to_owned()),
    };
    let condition = &mut diagnosis.nodes.get_mut(&NodeId(2)).expect("it responds").condition;
    condition.is_memory_exhausted = true;
    condition.shortages = [("connections", true), ("request_memory", true), ("scans", false)].map(shortage).into();

    let health = diagnosis.health(&survey);
    let causes = health.problems.iter().chain(&health.slow).filter_map(|line| line.split(':').next());
    let expected = [
        "the request memory of node 2 stays exhausted, and its largest holder is user alice",
        "the pool connections of node 2 stays exhausted, and its largest holder is user alice",
        "the pool scans of node 2 stays short, and its largest holder is user alice",
    ];
    assert_eq!((Vec::from_iter(causes), health.problems.len()), (expected.to_vec(), 2));
    let public = [diagnosis.faults(), diagnosis.slow()].concat();
    assert!(public.len() == 2 && !public.concat().contains("alice"), "{public:?}");
    let for_users = Vec::from_iter(health.findings.iter().map(|finding| finding.text_for_user(|_| true)));
    assert!(for_users.len() == 3 && !for_users.concat().contains("alice"), "{for_users:?}");
}

#[test]
fn each_full_disk_is_a_problem_and_a_majority_of_them_stops_its_group() {
    let mut survey = survey(&catalog(3), [Some(9); 3]);
    let [one, two] = [2, 3].map(|node| {
        survey.reports.get_mut(&NodeId(node)).expect("it responded")[0].refuses_writes = true;
        at(1, &survey.map, &[]).health(&survey).problems
    });
    assert_eq!(one, ["the disk of node 2 is full or stalled: see docs/operations/disks.md"]);
    assert!(two.len() == 3 && two[2].starts_with("group 1 accepts no writes"), "{two:?}");
}
