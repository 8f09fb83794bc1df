//! Groups that have lost their majority.

use super::world::*;
use crate::*;
use anabranch_types::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

fn groups(ids: &[u32]) -> BTreeSet<GroupId> {
    ids.iter().copied().map(GroupId).collect()
}

impl World {
    fn set_unavailable(&mut self, ids: &[u32]) {
        self.apply(SetUnavailableGroups { groups: groups(ids) }).expect("groups of this world");
    }

    /// The group of each shard, by shard id.
    fn placement_of(&self, uid: StreamUid) -> Vec<GroupId> {
        self.catalog.shard_map().stream(uid).expect("a stream").shards().iter().map(|shard| shard.group).collect()
    }

    fn drops_of(&self, group: u32) -> Vec<StreamUid> {
        self.catalog.shard_map().due_drops(GroupId(group)).collect()
    }

    fn round_of(&self, uid: StreamUid) -> Round {
        Round::clone(self.catalog.shard_map().stream(uid).and_then(|map| map.round()).expect("a round"))
    }

    /// Begins to split the first open shard.
    fn begin_split(&mut self, uid: StreamUid) -> Result<ReshardBegun, BeginReshardError> {
        let first = *self.catalog.shard_map().stream(uid).expect("a stream").route(HashKey::MIN);
        let steps = vec![ReshardStep::Split { parent: first.id, at: HashKey(first.range.end().0 / 2) }];
        self.apply(BeginReshard { uid, steps, now: START, shard_limit: 20_000, request: RequestId(self.index.into()) })
    }
}

#[test]
fn new_streams_and_children_avoid_unavailable_groups_until_they_return() {
    let mut world = World::of_nodes_and_groups(1, 4);
    world.set_unavailable(&[1, 3]);
    let uid = world.active("orders", 40, START);
    assert_eq!(BTreeSet::from_iter(world.placement_of(uid)), groups(&[2, 4]));
    world.begin_split(uid).expect("an active stream");
    assert!(world.round_of(uid).children.iter().all(|child| groups(&[2, 4]).contains(&child.group)));
    world.set_unavailable(&[]);
    let uid = world.create("later", 8, START);
    assert_eq!(BTreeSet::from_iter(world.placement_of(uid)), groups(&[1, 3]));
}

#[test]
fn a_creating_stream_leaves_an_unavailable_group_and_rejects_an_outdated_activation() {
    let mut world = World::bootstrapped();
    let (active, creating) = (world.active("active", 8, START), world.create("creating", 8, START));
    let (kept, before) = (world.placement_of(active), world.placement_of(creating));
    assert!(kept.contains(&GroupId(1)) && before.contains(&GroupId(1)));
    world.set_unavailable(&[1]);
    assert_eq!((world.placement_of(active), world.placement_of(creating)), (kept, vec![GroupId(2); 8]));
    let outdated = ActivatePlacedStream { uid: creating, groups: before };
    assert_eq!(world.apply(outdated), Err(ActivatePlacedStreamError::Moved { uid: creating }));
    world.apply(ActivatePlacedStream { uid: creating, groups: vec![GroupId(2); 8] }).expect("its current groups");
    assert_eq!(world.drops_of(1), [], "the stream is in use");
    world.delete("creating");
    assert_eq!(world.drops_of(1), [creating], "the group may have created its shards");
}

#[test]
fn children_leave_an_unavailable_group_only_until_their_parents_may_be_sealed() {
    let mut world = World::of_nodes_and_groups(1, 3);
    let uid = world.active("orders", 1, START);
    world.begin_split(uid).expect("an active stream");
    let before = world.round_of(uid);
    let old = before.children[0].group;
    world.set_unavailable(&[old.0]);
    let moved = world.round_of(uid);
    assert!(moved.children.iter().all(|child| child.group != old));
    let outdated = world.apply(SealParents { uid, round: before.id });
    assert_eq!(outdated, Err(SealParentsError::NotInProgress { round: before.id }));
    world.apply(SealParents { uid, round: moved.id }).expect("the current round");
    world.set_unavailable(&[moved.children[0].group.0]);
    assert_eq!(world.round_of(uid).children, moved.children);
}

#[test]
fn without_an_available_group_streams_are_rejected_until_the_plan_has_created_one() {
    let mut world = World::of_nodes_and_groups(4, 8);
    let waiting = world.create("waiting", 1, START);
    // Node 1 has the only replica of every data group.
    let down = BTreeMap::from([(NodeId(1), Duration::from_secs(9))]);
    let steps = |world: &World| plan(&world.catalog.shard_map(), &PlacementOptions::default(), &down);
    assert_eq!(steps(&world), []);
    world.set_unavailable(&[1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(world.apply(create("new", 1, START)), Err(CreateStreamError::NoGroup));
    assert!(!world.catalog.shard_map().has_stranded_shards());
    let [Step::CreateGroup { node, known }] = steps(&world)[..] else { panic!("{:?}", steps(&world)) };
    let group = world.apply(CreateGroup { node, known }).expect("a planned command").group;
    assert!(world.catalog.shard_map().has_stranded_shards());
    world.set_unavailable(&[1, 2, 3, 4, 5, 6, 7, 8]);
    let new = world.create("new", 1, START);
    assert_eq!([world.placement_of(waiting), world.placement_of(new)], [[group], [group]]);
}

#[test]
fn a_group_with_one_copy_does_not_replace_the_replicated_ones() {
    let mut world = World::of_nodes(2);
    world.joined(1, 2);
    world.set_unavailable(&[1]);
    assert_eq!(world.apply(create("orders", 1, START)), Err(CreateStreamError::NoGroup));
    world.joined(2, 2);
    let uid = world.create("orders", 1, START);
    assert_eq!(world.placement_of(uid), [GroupId(2)]);
}

#[test]
fn a_deferred_drop_frees_the_name_and_survives_a_restart() {
    let mut world = World::bootstrapped();
    let uid = world.active("orders", 8, START);
    world.set_unavailable(&[1]);
    world.apply(DeferDrop { uid, groups: groups(&[1]) }).expect("a data group");
    world.delete("orders");
    assert_ne!(world.active("orders", 8, START), uid);
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
    world.set_unavailable(&[]);
    assert_eq!(world.drops_of(1), [uid]);
    let meanwhile = world.create("meanwhile", 1, START);
    assert_eq!(world.placement_of(meanwhile), [GroupId(2)], "group 1 is emptier, but has yet to drop a stream");
    world.apply(FinishDrop { uid, group: GroupId(1) }).expect("always accepted");
    assert_eq!(world.drops_of(1), []);
}

#[test]
fn the_commands_need_their_feature_level_and_known_ids() {
    let mut old = World::default();
    old.apply(Bootstrap { feature_level: 12, ..bootstrap(2) }).expect("the first bootstrap");
    let rejected = old.apply(SetUnavailableGroups { groups: groups(&[1]) });
    assert_eq!(rejected, Err(SetUnavailableGroupsError::FeatureLevel { cluster: 12, needed: 13 }));
    let (mut world, uid) = (World::bootstrapped(), StreamUid(1));
    for group in [GroupId::METADATA, GroupId(3)] {
        let rejected = world.apply(SetUnavailableGroups { groups: [group].into() });
        assert_eq!(rejected, Err(SetUnavailableGroupsError::NoGroup { group }));
        assert_eq!(world.apply(DeferDrop { uid, groups: [group].into() }), Err(PendingDropError::NoGroup { group }));
    }
    assert_eq!(world.apply(DeferDrop { uid, groups: groups(&[1]) }), Err(PendingDropError::NoStream { uid }));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn only_unused_shards_move_and_none_stays_stranded(steps in prop::collection::vec((0..4u8, 0..16u32), 1..40)) {
        let mut world = World::of_nodes_and_groups(1, 4);
        let mut activated = BTreeMap::new();
        for (nth, (action, number)) in steps.into_iter().enumerate() {
            let map = world.catalog.shard_map();
            match (action, map.streams().nth(number as usize % 4).map(|map| map.stream.uid)) {
                (0, _) => world.set_unavailable(&Vec::from_iter((1..=4).filter(|id| number >> (id - 1) & 1 == 1))),
                (1, Some(uid)) => {
                    let groups = world.placement_of(uid);
                    prop_assert!(world.apply(ActivatePlacedStream { uid, groups: groups.clone() }).is_ok(), "{}", uid);
                    activated.entry(uid).or_insert(groups);
                }
                (2, Some(uid)) => drop(world.begin_split(uid)),
                _ => {
                    let created = world.apply(create(&format!("s{nth}"), number + 1, START));
                    prop_assert_eq!(created.is_ok(), map.has_available_data_group());
                }
            }
            prop_assert!(!world.catalog.shard_map().has_stranded_shards());
            for (uid, groups) in &activated {
                prop_assert_eq!(&world.placement_of(*uid), groups);
            }
        }
        prop_assert_eq!(Catalog::load(world.stored.clone().into_iter()), Ok(world.catalog));
    }
}
