//! A stream whose limits fit easily in one group stays in one. A larger one uses one per node until it needs more.

use super::resharding::*;
use super::stream_limits::writing_mib;
use super::world::*;
use crate::*;
use anabranch_types::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The most shards that three groups get.
const THREE_FULL_GROUPS: u32 = 288;

impl World {
    /// Three nodes that enforce the limits, each with a replica of six groups.
    pub fn limited() -> Self {
        World::limited_at(FEATURE_LEVEL)
    }

    fn limited_at(feature_level: u16) -> Self {
        let mut world = World::default();
        world.apply(Bootstrap { feature_level, ..bootstrap(6) }).expect("the first bootstrap");
        for incarnation in [12, 13] {
            world.apply(register(incarnation)).expect("a new node");
        }
        for node in 1..=3 {
            world.set_limits(node, NodeLimits::Enforced);
        }
        for group in 1..=6 {
            world.joined(group, 2);
            world.joined(group, 3);
        }
        world
    }

    fn set_limits(&mut self, node: u64, limits: NodeLimits) {
        let Node { id: node, incarnation, .. } = self.node(node);
        self.apply(SetNodeLimits { node, incarnation, limits }).expect("a member");
        assert_eq!(Catalog::load(self.stored.clone().into_iter()).as_ref(), Ok(&self.catalog));
    }

    fn groups_of(&self, uid: StreamUid) -> BTreeSet<GroupId> {
        self.stream(uid).open_shards().map(|shard| shard.group).collect()
    }

    fn groups_of_new_stream(&mut self, shards: u32) -> usize {
        let uid = self.active("new", shards, START);
        let groups = self.groups_of(uid).len();
        self.delete("new");
        groups
    }

    /// Runs the scaling in progress to its end, in rounds of at most `steps_max` steps.
    fn finish_scaling(&mut self, uid: StreamUid, steps_max: usize) {
        loop {
            let stream = self.stream(uid);
            let Scaling { request, target } = stream.scaling().expect("in progress");
            let mut steps = match stream.is_rebalancing() {
                true => stream.rebalance_steps(),
                false => scaling_steps(stream.open_shards(), NonZeroU32::new(target).expect("from 1")),
            };
            if steps.is_empty() {
                self.apply(FinishScaling { uid, request }).expect("the target is reached");
                return;
            }
            steps.truncate(steps_max);
            self.apply(ContinueScaling { uid, request, steps, now: at(1) }).expect("planned");
            self.seal(uid).expect("in preparation");
            self.commit(uid, at(1)).expect("sealed");
        }
    }

    /// Returns the number of moved shards.
    fn rebalance(&mut self, uid: StreamUid) -> usize {
        let map = self.catalog.shard_map();
        let responsive = map.nodes().map(|node| node.id).collect();
        let moves = rebalance_moves(&map, &self.stream(uid), &responsive, &BTreeMap::new());
        let (count, request) = (moves.len(), RequestId(map.version().0.into()));
        if count > 0 {
            self.apply(RebalanceStream { uid, moves, request }).expect("planned");
            self.finish_scaling(uid, 64);
        }
        count
    }

    fn open_by_group(&self) -> Vec<u32> {
        self.catalog.shard_counts.open_by_group.values().copied().collect()
    }
}

#[test]
fn a_stream_of_up_to_32_shards_gets_one_group_from_its_level() {
    for (level, expected) in [(28, [1, 1, 3, 3, 3]), (29, [1, 1, 1, 1, 3])] {
        let mut world = World::limited_at(level);
        assert_eq!([1, 8, 9, 32, 33].map(|shards| world.groups_of_new_stream(shards)), expected);
    }
}

#[test]
fn a_medium_stream_spreads_at_once_if_its_group_could_not_split_later() {
    let mut world = World::limited();
    for known in 6..10 {
        assert_eq!(world.groups_of_new_stream(16), 1);
        world.apply(CreateGroup { node: NodeId(1), known }).expect("an active node");
        world.joined(known + 1, 2);
        world.joined(known + 1, 3);
    }
    assert_eq!([8, 16].map(|shards| world.groups_of_new_stream(shards)), [1, 3]);
}

#[test]
fn creation_and_rebalance_agree_on_one_group_per_node_from_its_level_until_the_groups_are_full() {
    for (level, expected) in [(GROUP_PER_NODE_LEVEL - 1, [4, 6, 6]), (GROUP_PER_NODE_LEVEL, [3, 3, 6])] {
        for (shards, groups) in [16, THREE_FULL_GROUPS, THREE_FULL_GROUPS + 1].into_iter().zip(expected) {
            let mut world = World::limited_at(level);
            let uid = world.active("s", shards, START);
            assert_eq!((world.groups_of(uid).len(), world.rebalance(uid)), (groups, 0), "{shards} at level {level}");
        }
    }
}

#[test]
fn a_stream_gets_equal_parts_however_full_its_groups_are() {
    let mut world = World::limited();
    world.active("large", 90, START);
    world.active("small", 8, START);
    world.active("s", 36, START);
    assert_eq!(world.open_by_group(), [30, 30, 30, 20, 12, 12]);
}

#[test]
fn a_rebalance_adds_groups_for_raised_limits_and_removes_none() {
    let mut world = World::limited();
    let uid = world.active("s", 24, START);
    for (request, (limits, groups)) in (1..).zip([(writing_mib(1), 1), (writing_mib(2), 6), (StreamLimits::Default, 6)])
    {
        world.apply(SetStreamLimits { uid, limits, request: RequestId(request) }).expect("an active stream");
        world.rebalance(uid);
        assert_eq!(world.groups_of(uid).len(), groups, "{limits:?}");
    }
}

#[test]
fn a_scaling_adds_groups_only_if_its_target_needs_them() {
    let full = THREE_FULL_GROUPS;
    for (shards, target, groups) in
        [(8, 16, 1), (48, 24, 3), (24, 36, 3), (full, full / 4 * 3, 3), (full / 3 * 2, full / 3 * 4, 6)]
    {
        let mut world = World::limited();
        let uid = world.active("s", shards, START);
        let target = NonZeroU32::new(target).expect("from 1");
        let command = UpdateShardCount { uid, target, now: at(1), shard_limit: 1_000, request: RequestId(1) };
        world.apply(command).expect("in range");
        world.finish_scaling(uid, 64);
        assert_eq!((world.groups_of(uid).len(), world.rebalance(uid)), (groups, 0), "{shards} to {target}");
    }
}

#[test]
fn a_stream_spreads_if_a_node_that_could_lead_it_has_no_limits() {
    let mut world = World::limited();
    world.apply(register(14)).expect("a new node");
    assert_eq!(world.groups_of_new_stream(8), 1, "node 4 has no replica");
    world.set_limits(2, NodeLimits::Off);
    assert_eq!(world.groups_of_new_stream(8), 3);
    world.set_limits(2, NodeLimits::Enforced);
    assert_eq!(world.groups_of_new_stream(8), 1);
    world.joined(1, 4);
    assert_eq!(world.groups_of_new_stream(8), 4, "node 4 has not reported");
}

#[test]
fn children_leave_the_group_when_the_stream_outgrows_it() {
    let mut world = World::limited();
    let uid = world.active("s", 31, START);
    for (parent, groups) in [(0, 1), (1, 3)] {
        let middle = HashKey(world.stream(uid).shard(ShardId(parent)).expect("a shard").range.start().0 + 100);
        world.begin(uid, parent.into(), &[split(parent, middle)], at(1)).expect("an open shard");
        world.seal(uid).expect("in preparation");
        world.commit(uid, at(1)).expect("sealed");
        assert_eq!(world.groups_of(uid).len(), groups);
    }
    assert_eq!(world.rebalance(uid), 20, "eleven shards in each group");
}

#[test]
fn a_rebalance_follows_the_limits() {
    let mut world = World::limited();
    let uid = world.active("s", 6, START);
    assert_eq!(world.rebalance(uid), 0);
    for (limits, groups) in [(NodeLimits::Off, 3), (NodeLimits::Enforced, 1)] {
        world.set_limits(1, limits);
        assert_eq!((world.rebalance(uid), world.groups_of(uid).len(), world.rebalance(uid)), (4, groups, 0));
    }
}

#[test]
fn a_rebalance_follows_the_limits_of_the_stream() {
    let mut world = World::limited();
    let uid = world.active("s", 4, START);
    let cases = [(writing_mib(3), 3), (writing_mib(2), 1), (StreamLimits::Off, 3), (StreamLimits::Default, 1)];
    for (request, (limits, groups)) in (1..).zip(cases) {
        world.apply(SetStreamLimits { uid, limits, request: RequestId(request) }).expect("an active stream");
        world.rebalance(uid);
        assert_eq!(world.groups_of(uid).len(), groups, "{limits:?}");
    }
}

#[test]
fn a_rebalance_spreads_a_stream_whose_retention_exceeds_the_bound_on_its_disk() {
    for (shards, days, groups) in [(6, 7, 1), (6, 8, 3), (14, 4, 1), (15, 4, 3), (28, 2, 1), (29, 2, 3)] {
        let mut world = World::limited();
        let uid = world.active("s", shards, START);
        let (direction, request) = (RetentionDirection::Increase, RequestId(days.into()));
        world.apply(SetRetention { uid, retention: DAY * days, direction, request }).expect("longer");
        let change = world.stream(uid).stream.retention_changes.last;
        world.apply(FinishRetention { uid, change }).expect("pending");
        world.rebalance(uid);
        assert_eq!(world.groups_of(uid).len(), groups);
    }
}

#[test]
fn small_streams_fill_the_groups_evenly_and_move_whole_to_new_ones() {
    let mut world = World::limited();
    let streams: Vec<StreamUid> = (0..24).map(|number| world.active(&format!("s{number}"), 4, START)).collect();
    assert_eq!(world.open_by_group(), [16; 6]);
    for known in 6..8 {
        world.apply(CreateGroup { node: NodeId(1), known }).expect("an active node");
        world.joined(known + 1, 2);
        world.joined(known + 1, 3);
    }
    for uid in streams {
        world.rebalance(uid);
        assert_eq!(world.groups_of(uid).len(), 1);
    }
    assert_eq!(world.open_by_group()[6..], [4, 4]);
    for number in 24..32 {
        world.active(&format!("s{number}"), 4, START);
    }
    assert_eq!(world.open_by_group(), [16; 8]);
}

#[test]
fn a_removed_node_leaves_no_row_and_an_older_cluster_gets_none() {
    let mut world = World::of_nodes(2);
    let rows = world.stored.len();
    world.set_limits(2, NodeLimits::Enforced);
    world.set_state(2, NodeState::Decommissioning).expect("not the last node");
    let observer = world.group(0).replica_on(NodeId(2)).expect("an observer").id;
    world.left(0, observer);
    world.apply(RemoveNode { node: NodeId(2) }).expect("it holds nothing");
    assert_eq!(world.stored.len(), rows - 1);

    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 13, ..bootstrap(2) }).expect("the first bootstrap");
    let command = SetNodeLimits { node: NodeId(1), incarnation: Incarnation(11), limits: NodeLimits::Enforced };
    assert_eq!(world.apply(command), Err(DescribeNodeError::FeatureLevel { cluster: 13, needed: 14 }));
}

#[test]
fn the_command_and_its_row_keep_their_layout() {
    let command = SetNodeLimits { node: NodeId(1), incarnation: Incarnation(11), limits: NodeLimits::Enforced };
    assert_eq!(command.encode(), [&[1, 90][..], &1_u64.to_be_bytes(), &11_u128.to_be_bytes(), &[2]].concat());
    let mut world = World::bootstrapped();
    world.apply(command).expect("a member");
    assert_eq!(world.stored[&[112][..]], [&[1, 0, 0, 0, 1][..], &1_u64.to_be_bytes()].concat());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: prop::test_runner::RngSeed::Fixed(38), ..ProptestConfig::default() })]

    #[test]
    fn a_scaling_is_placed_by_its_target(shards in 1..=32u32, target in 1..=64u32, others in 1..30u32, steps_max in 1..9usize) {
        let target = target.clamp(shards.div_ceil(2), 2 * shards);
        prop_assume!(target != shards);
        let mut world = World::limited();
        let uid = world.active("s", shards, START);
        world.active("others", others, START);
        let (count, request) = (NonZeroU32::new(target).expect("from 1"), RequestId(1));
        world.apply(UpdateShardCount { uid, target: count, now: at(1), shard_limit: 1_000, request }).expect("in range");
        world.finish_scaling(uid, steps_max);
        prop_assert_eq!(world.groups_of(uid).len() == 1, target <= 32, "{:?}", world.groups_of(uid));
    }
}
