//! A split divides a group's shards, and loses or repeats nothing.

use crate::world::{Op, Step, World, create, outcomes, put_one, steps};
use anabranch_shard::*;
use anabranch_types::{Counter, GroupId, HashKey, ShardId, StreamUid};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;
use std::time::Duration;

const CHILD: GroupId = GroupId(9);
const STREAM: StreamUid = StreamUid(1);
const RETENTION: Duration = Duration::from_secs(4);

fn shard_sets() -> impl Strategy<Value = ShardSet> {
    prop::collection::btree_set((1u64..4, 0u32..4).prop_map(|(uid, id)| (StreamUid(uid), ShardId(id))), 0..8)
}

fn run(world: &mut World, step: &Step) -> bytes::Bytes {
    let (command, _) = world.command(step);
    world.run(&command)
}

fn indexed(steps: &[Step]) -> World {
    let mut world = World::new();
    steps.iter().for_each(|step| drop(run(&mut world, step)));
    world.run(&EnableExtents.encode());
    while !world.state.is_indexed() {
        run(&mut world, &(0, Op::IndexBucket));
    }
    world
}

fn records(world: &World) -> BTreeMap<(StreamUid, ShardId), Vec<Record>> {
    let read = |no| world.disk.read(&world.state.read_plan(no, Counter::ZERO).expect("it exists"));
    world.state.shards().map(|shard| ((shard.stream, shard.epoch.shard), read(shard.no))).collect()
}

/// A group whose only shard has got request 1, and has then moved.
fn left() -> World {
    let mut world = indexed(&[(0, Op::Create { stream: STREAM.0, shards: 1 })]);
    put(&mut world, 1);
    world.run(&Split::Freeze { child: CHILD, shards: [(STREAM, ShardId(0))].into() }.encode());
    world.run(&Split::Finish { child: CHILD }.encode());
    world
}

fn put(world: &mut World, request: u128) -> ItemOutcome {
    let command = put_one(request, world.now_ms, 0, HashKey(0), b"data");
    let RequestOutcome::Items(items) = outcomes(&world.run(&command)).remove(0) else { panic!("not applied") };
    items[0]
}

#[test]
fn a_tombstone_is_closed_to_new_requests_and_knows_the_old_ones() {
    let mut world = left();
    assert!(matches!(put(&mut world, 1), ItemOutcome::Accepted { .. }));
    assert_eq!(put(&mut world, 2), ItemOutcome::Closed);
    assert!(world.disk.buckets.is_empty());
}

#[test]
fn only_a_restore_creates_a_moved_shard_again() {
    let mut world = left();
    world.run(&create(STREAM.0, 1, RETENTION).encode());
    assert_eq!((world.state.streams().count(), world.state.shards().count()), (0, 0));
    world.run(&PrepareImport { stream: STREAM, generation: 4 }.encode());
    world.run(&create(STREAM.0, 1, RETENTION).encode());
    assert_eq!(world.disk.load().number_of(STREAM, ShardId(0)), Some(ShardNo(1)));
}

#[test]
fn a_group_without_extents_cancels_a_split() {
    let mut world = World::new();
    world.run(&Split::Freeze { child: CHILD, shards: ShardSet::new() }.encode());
    assert_eq!(world.state.split_stage(CHILD), Some(SplitStage::Cancelled));
}

#[test]
fn version_1_of_the_commands_and_rows_is_unchanged() {
    let world = left();
    let key = [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0];
    assert_eq!(world.log[world.log.len() - 2], [&[12, 1, 1, 0, 0, 0, 9, 0, 0, 0, 1][..], &key].concat());
    assert_eq!(world.disk.rows[&b"Sf"[..]], [1, 0, 0, 0, 9, 2, 0, 0, 0, 0][..]);
    assert_eq!(world.disk.rows[&b"Sm\0\0\0\0"[..]], [&[1][..], &key].concat());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_halves_have_each_record_once(before in steps(60), shards in shard_sets(), later in steps(20)) {
        let mut parent = indexed(&before);
        let (moved, kept) = records(&parent).into_iter().partition(|(key, _)| shards.contains(key));
        parent.run(&Split::Freeze { child: CHILD, shards }.encode());
        let disk = parent.disk.clone();
        let child = World { state: disk.load(), disk, sent: parent.sent.clone(), log: Vec::new(), ..parent };
        for step in &later {
            prop_assert_eq!(Outcome::decode(&run(&mut parent, step)), Ok(Outcome::Rejected(Rejection::Frozen)));
        }
        prop_assert_eq!(parent.state.hash(), child.state.hash());
        prop_assert_eq!(&parent.disk, &child.disk);
        for (mut half, step, wanted) in [(parent, Split::Finish { child: CHILD }, kept), (child, Split::Adopt, moved)] {
            half.run(&step.encode());
            half.disk.reclaim(&half.state);
            prop_assert_eq!(records(&half), wanted);
            for key in half.disk.buckets.values().flat_map(BTreeMap::keys) {
                prop_assert!(half.state.shard_by_no(ChunkKey::decode(key).expect("intact").shard).is_some());
            }
            for step in &later {
                prop_assert_ne!(run(&mut half, step), FROZEN_OUTCOME);
                prop_assert_eq!(half.disk.load().hash(), half.state.hash());
            }
        }
    }

    #[test]
    fn the_first_verdict_stands(steps in prop::collection::vec((0..3usize, 0..4u32), 1..30)) {
        let mut world = indexed(&[(0, Op::Create { stream: STREAM.0, shards: 4 })]);
        let mut has_finished = BTreeMap::new();
        for (step, id) in steps {
            let child = GroupId(id);
            let shards = [(STREAM, ShardId(id))].into();
            let command = [Split::Freeze { child, shards }, Split::Finish { child }, Split::Cancel { child }][step].encode();
            let frozen = world.state.frozen_for();
            world.run(&command);
            if (step == 1 && frozen == Some(child)) || (step == 2 && frozen.is_none_or(|frozen| frozen == child)) {
                has_finished.entry(id).or_insert(step == 1);
            }
            world.state = world.disk.load();
            for id in 0..4 {
                prop_assert_eq!(world.state.has_moved(STREAM, ShardId(id)), has_finished.get(&id) == Some(&true));
            }
        }
    }

    #[test]
    fn a_step_reads_back_unless_it_is_truncated(shards in shard_sets(), cut in any::<prop::sample::Index>()) {
        let child = CHILD;
        let freeze = Split::Freeze { child, shards: shards.clone() };
        for step in [freeze, Split::Finish { child }, Split::Cancel { child }, Split::Adopt, Split::Release { shards }] {
            let bytes = step.encode();
            prop_assert_eq!(Command::decode(1, &bytes), Ok(Command::Split(step)));
            prop_assert!(Command::decode(1, &bytes.slice(..cut.index(bytes.len()))).is_err());
        }
    }
}
