//! Added nodes take an even share of existing streams, at a low cost, and the cluster then rests.

mod model;

use crate::*;
use anabranch_types::*;
use model::{MIB, Model, Work};
use std::collections::BTreeMap;

const SHARD: GroupUsage = GroupUsage { bytes: 16 * MIB, traffic: MIB / 4 };
const GIB: u64 = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Load {
    /// One stream of 48 shards.
    Large,
    /// 24 streams of four shards.
    Small,
    /// Two of those, which start in one group, take half.
    Skewed,
}

const LOADS: [Load; 3] = [Load::Large, Load::Small, Load::Skewed];

fn times(factor: u64) -> GroupUsage {
    GroupUsage { bytes: SHARD.bytes * factor, traffic: SHARD.traffic * factor }
}

/// Three settled nodes under `load`.
fn loaded(load: Load, zones: u64, seed: u64) -> Model {
    let mut model = Model::new(3, zones, seed);
    if load == Load::Large {
        model.stream(48, SHARD);
    } else {
        for nth in 0..24 {
            model.stream(4, times(if load == Load::Skewed && [0, 6].contains(&nth) { 11 } else { 1 }));
        }
    }
    model.settle();
    model
}

/// Grows to `nodes`, and asserts the balance and the bytes that it took.
fn assert_grows(model: &mut Model, nodes: u64, led_max: f64, case: &str) {
    let added = nodes - model.map().nodes().count() as u64;
    let work = model.grow(nodes);
    let least = 3 * model.groups().values().map(|group| group.bytes).sum::<u64>() * added / nodes;
    let copied = work.copied_bytes as f64 / least as f64;
    let led = model.led();
    let stored = model.held(|group| group.bytes);
    let written = model.held(|group| group.traffic);
    let groups = model.groups().len();
    let figures = format!("led {led:.2}, stored {stored:.2}, written {written:.2}, copied {copied:.2}");
    println!("{case}, {nodes} nodes, {groups} groups: {figures}, {work:?}");
    assert!(led <= led_max && stored <= 1.3 && written <= 1.3 && copied <= 1.5, "{case}, {nodes} nodes: {figures}");
    assert!(groups as u64 <= 4 * nodes);
}

fn groups_of(model: &Model, uid: StreamUid) -> usize {
    model.map().stream(uid).unwrap().groups().len()
}

/// The members of `group` in each of its zones, in ascending order.
fn spread(map: &ShardMap, group: &Group) -> Vec<usize> {
    let mut zones: BTreeMap<&Zone, usize> = BTreeMap::new();
    group.members().for_each(|member| *zones.entry(&map.node(member.node).unwrap().zone).or_default() += 1);
    let mut counts: Vec<usize> = zones.into_values().collect();
    counts.sort_unstable();
    counts
}

#[test]
fn growing_from_3_to_6_to_12_nodes_evens_out_every_load_and_then_rests() {
    for load in LOADS {
        for seed in 0..2 {
            let zones = seed % 2 * 3;
            let case = format!("{load:?}, seed {seed}");
            let mut model = loaded(load, zones, seed);
            for nodes in [6, 12] {
                assert_grows(&mut model, nodes, if load == Load::Skewed { 1.6 } else { 1.3 }, &case);
            }
            let map = model.map();
            assert!(zones == 0 || map.data_groups().all(|group| spread(&map, group) == [1, 1, 1]), "{case}");
            model.elect_catalog_leader();
            assert_eq!(model.run(600), Work::default(), "{case}");
        }
    }
}

#[test]
fn other_sizes_are_even_whether_nodes_come_singly_or_together() {
    for load in [Load::Large, Load::Small] {
        for sizes in [&[4, 5, 6, 7, 8, 9, 10, 11][..], &[5, 13], &[7, 16], &[11]] {
            let mut model = loaded(load, 0, sizes[0]);
            sizes.iter().for_each(|nodes| assert_grows(&mut model, *nodes, 1.5, &format!("{load:?} {sizes:?}")));
        }
    }
}

#[test]
fn a_noisy_load_moves_nothing_once_settled() {
    for load in LOADS {
        let mut model = loaded(load, 3, 5);
        model.noise_percent = 10;
        model.grow(12);
        assert_eq!(model.run(1_800), Work::default(), "{load:?}");
    }
}

#[test]
#[ignore = "takes minutes; the full tier runs it"]
fn two_hundred_nodes_with_100_000_shards_converge_and_then_rest() {
    let mut model = Model::new(140, 3, 1);
    for shards in [[8; 250].as_slice(), &[32; 3_000], &[2_000]].concat() {
        let factor = if shards == 8 && model.below(10) == 0 { 64 } else { 1 + model.below(4) };
        model.stream(shards, GroupUsage { bytes: factor * MIB / 2, traffic: factor * MIB / 64 });
    }
    assert_eq!(model.map().streams().map(|stream| stream.open_count()).sum::<u32>(), 100_000);
    assert_grows(&mut model, 200, 1.3, "100,000 shards");
    assert_eq!(model.run(100), Work::default());
}

#[test]
fn cold_bytes_and_new_traffic_are_both_spread() {
    let mut model = Model::new(3, 0, 1);
    for nth in 0..48 {
        model.stream(
            4,
            if nth % 2 == 0 { GroupUsage { traffic: 0, ..SHARD } } else { GroupUsage { bytes: 0, ..SHARD } },
        );
    }
    assert_grows(&mut model, 9, 1.5, "cold and hot");
}

#[test]
fn a_load_that_arrives_after_the_nodes_is_spread_and_the_empty_groups_retire() {
    let mut model = Model::new(3, 3, 1);
    let uid = model.stream(48, GroupUsage { bytes: MIB, traffic: MIB / 48 });
    assert_eq!(model.grow(12).splits, 0, "a light load is not worth a split");
    model.set_load(uid, SHARD);
    model.settle();
    assert!(model.led() <= 1.3 && model.held(|group| group.bytes) <= 1.3, "{:?}", model.groups());
    assert_eq!(model.groups().len(), groups_of(&model, uid).max(24));
}

#[test]
fn a_light_cluster_also_waits_for_the_next_node() {
    let mut model = Model::new(3, 3, 1);
    model.stream(48, GroupUsage { bytes: MIB, traffic: 0 });
    model.settle();
    for _ in 3..6 {
        model.join();
        assert_eq!(Work { new_catalog_voters: 0, ..model.run(2) }, Work::default());
    }
    assert!(model.settle().copies > 0);
}

#[test]
fn a_burst_moves_nothing_and_a_lasting_load_does() {
    let mut model = loaded(Load::Small, 3, 1);
    model.grow(6);
    let burst = GroupUsage { traffic: 4 * MIB, ..SHARD };
    model.set_load(StreamUid(1), burst);
    assert_eq!(model.run(24), Work::default());
    model.set_load(StreamUid(1), SHARD);
    assert_eq!(model.settle(), Work::default());
    model.set_load(StreamUid(1), burst);
    assert!(model.settle().splits > 0 && model.led() <= 1.3, "{}", model.led());
}

#[test]
fn a_wandering_load_stops_causing_splits() {
    let mut model = loaded(Load::Small, 3, 1);
    model.grow(6);
    for uid in (1..=12).map(StreamUid) {
        model.set_load(uid, GroupUsage { traffic: 16 * MIB, ..SHARD });
        model.settle();
        model.set_load(uid, SHARD);
    }
    assert_eq!(model.map().data_groups().count(), 24);
}

#[test]
fn a_small_stream_stays_in_one_group_on_three_nodes_until_its_limits_are_raised() {
    let mut model = Model::new(3, 0, 1);
    let uid = model.stream(8, times(3));
    assert_eq!((model.settle().splits, groups_of(&model, uid)), (0, 1));
    model.apply(SetStreamLimits { uid, limits: StreamLimits::Off, request: RequestId(1) });
    model.settle();
    assert!(model.led() <= 1.3, "{}", model.led());
}

#[test]
fn traffic_gives_each_node_one_group_of_a_stream_without_a_split_or_a_copy() {
    for idle_streams in 0..4 {
        let mut model = Model::new(3, 3, 1);
        // These shift the groups that the stream gets, and so their first leaders.
        for _ in 0..idle_streams {
            model.stream(1, GroupUsage::default());
        }
        let uid = model.stream(48, SHARD);

        let work = model.settle();
        assert_eq!((groups_of(&model, uid), work.splits, work.copies), (3, 0, 0));
        assert!(model.led() <= 1.3, "{}", model.led());
    }
}

#[test]
fn a_new_stream_on_six_nodes_gets_six_groups_and_loads_the_nodes_evenly() {
    let mut model = Model::new(6, 3, 1);
    let uid = model.stream(96, SHARD);
    assert_eq!(groups_of(&model, uid), 6);

    model.settle();
    assert!(model.led() <= 1.3 && model.held(|group| group.bytes) <= 1.3, "{:?}", model.groups());
}

#[test]
fn a_full_medium_stream_stays_whole_on_three_nodes_and_spreads_to_six() {
    let mut model = Model::new(3, 3, 1);
    let uid = model.stream(32, times(4));
    model.settle();
    assert_eq!(groups_of(&model, uid), 1);

    model.grow(6);
    assert!(model.led() <= 1.3 && model.held(|group| group.bytes) <= 1.3, "{:?}", model.groups());
}

fn keep_for_a_week(model: &mut Model, uid: StreamUid) {
    let retention = std::time::Duration::from_secs(7 * 24 * 3600);
    model.apply(SetRetention { uid, retention, direction: RetentionDirection::Increase, request: RequestId(1) });
    let change = model.map().stream(uid).unwrap().stream.retention_changes.last;
    model.apply(FinishRetention { uid, change });
}

#[test]
fn a_longer_retention_of_idle_streams_uses_no_split() {
    let mut model = Model::new(6, 6, 1);
    for _ in 0..4 {
        let uid = model.stream(32, GroupUsage::default());
        keep_for_a_week(&mut model, uid);
    }
    assert_eq!(model.settle().splits, 0);
}

#[test]
fn a_stream_with_a_longer_retention_is_divided_by_size_while_small_disks_have_the_space() {
    const DISK: u64 = 20 * GIB;
    let mut model = Model::new(6, 6, 1);
    model.capacity = DISK;
    let uid = model.stream(32, GroupUsage { bytes: DISK / 10 / 32, traffic: 0 });
    keep_for_a_week(&mut model, uid);
    assert_eq!(groups_of(&model, uid), 1);

    model.settle();
    assert!(groups_of(&model, uid) > 1, "at a tenth of a disk");
}

#[test]
fn one_hot_shard_causes_no_split() {
    let mut model = Model::new(6, 0, 1);
    model.stream(1, times(100));
    model.stream(48, GroupUsage { bytes: 1_000, traffic: 1_000 });
    assert_eq!(model.settle().splits, 0);
}

#[test]
fn a_group_splits_when_it_is_too_large_to_move_and_its_nodes_have_the_space() {
    for (capacity_gib, shard_gib, groups) in [(10_000, 8, 1), (10_000, 18, 2), (180, 8, 2), (100, 8, 1)] {
        let mut model = Model::new(3, 0, 1);
        model.capacity = capacity_gib * GIB;
        let uid = model.stream(8, GroupUsage { bytes: shard_gib * GIB, traffic: 0 });
        model.run(700);
        assert_eq!(groups_of(&model, uid), groups, "shards of {shard_gib} GiB on {capacity_gib} GiB");
    }
}

#[test]
fn splits_stop_at_the_replica_limit_of_a_node() {
    let mut model = Model::new(3, 0, 1);
    model.stream(200, GroupUsage { bytes: 90 * GIB, traffic: 0 });
    model.run(1_400);
    assert_eq!(model.groups().len(), REPLICAS_PER_NODE_MAX as usize);
}

#[test]
fn a_split_that_always_fails_is_rarely_repeated_and_holds_up_nothing() {
    let mut model = Model::new(3, 0, 1);
    // Without limits the stream gets six groups. One of three would alone exceed a node's share of the bytes.
    model.apply(SetNodeLimits { node: NodeId(1), incarnation: Incarnation(11), limits: NodeLimits::Off });
    model.stream(48, SHARD);
    model.settle();
    model.failing.insert(GroupId(1));
    model.grow(12);
    assert!(model.held(|group| group.bytes) <= 1.3);
    let later = model.run(1_800);
    assert!((1..=6).contains(&later.splits), "{later:?}");
}

#[test]
fn a_new_leader_of_the_catalog_finishes_an_interrupted_round() {
    for seconds in [4, 20, 36] {
        let mut model = loaded(Load::Large, 3, 1);
        (3..6).for_each(|_| model.join());
        model.run(seconds);
        model.elect_catalog_leader();
        model.settle();
        assert!(model.led() <= 1.3 && model.held(|group| group.bytes) <= 1.3, "after {seconds} s");
    }
}

#[test]
fn a_pause_stops_balancing_but_not_a_decommission() {
    for mut model in [loaded(Load::Large, 0, 1), Model::new(3, 0, 1)] {
        model.apply(SetBalancing { is_paused: true });
        assert_eq!(model.grow(6), Work { new_catalog_voters: 2, ..Work::default() });
        model.apply(SetBalancing { is_paused: false });
        assert!(model.settle().copies > 0 && model.groups().len() >= 12);
        model.apply(SetBalancing { is_paused: true });
        model.shrink(3);
        assert!(model.map().nodes().count() == 3 && model.groups().len() >= 12);
    }
}

#[test]
fn after_a_shrink_the_load_is_even_and_the_surplus_empty_groups_retire() {
    for each in [SHARD, GroupUsage { bytes: 1_000, traffic: 1_000 }] {
        let mut model = Model::new(3, 3, 1);
        let uid = model.stream(48, each);
        model.grow(12);
        assert_eq!(model.shrink(3).splits, 0);
        assert_eq!(model.groups().len(), groups_of(&model, uid).max(6));
        assert!(model.led() <= 1.3, "{}", model.led());
    }
}

#[test]
fn the_catalog_has_five_voters_over_all_zones_from_five_nodes_on() {
    let voters = |model: &Model| spread(&model.map(), model.map().group(GroupId::METADATA).unwrap());
    let mut model = Model::new(4, 3, 1);
    assert_eq!(voters(&model), [1, 1, 1]);
    model.grow(5);
    assert_eq!(voters(&model), [1, 2, 2]);
    model.shrink(4);
    assert_eq!(voters(&model), [1, 1, 1]);
}
