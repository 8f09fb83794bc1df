//! Shards that have left the catalog leave their group, but never with a record.

use crate::world::{Op, World, create, put_one, steps};
use anabranch_shard::*;
use anabranch_types::*;
use bytes::Bytes;
use proptest::prelude::*;
use std::time::Duration;

const STREAM: StreamUid = StreamUid(1);
const RETENTION: Duration = Duration::from_secs(4);
const CREATED: Outcome = Outcome::Created { new: 1, existing: 0 };
const TOO_LATE: Outcome = Outcome::Rejected(Rejection::NotFound);

fn with_shards(count: u32) -> World {
    let mut world = World::new();
    world.run(&EnableExtents.encode());
    world.run(&create(STREAM.0, count, RETENTION).encode());
    world
}

/// Applies `command`, and continues from the stored rows.
fn run_and_restart(world: &mut World, command: &Bytes) -> Outcome {
    let outcome = Outcome::decode(&world.run(command)).expect("not a put");
    let loaded = world.disk.load();
    assert_eq!(loaded.hash(), world.state.hash());
    world.state = loaded;
    outcome
}

/// Returns whether the shard was removed.
pub fn forget(world: &mut World, id: u32) -> bool {
    let command = ForgetShards { generation: 3, shards: [(STREAM, ShardId(id))].into() };
    run_and_restart(world, &command.encode()) == Outcome::Dropped { shards: 1 }
}

fn create_one(world: &mut World, id: u32) -> Outcome {
    let mut command = create(STREAM.0, id + 1, RETENTION);
    command.shards.drain(..id as usize);
    run_and_restart(world, &command.encode())
}

fn pass(world: &mut World, span: Duration) {
    world.now_ms += span.as_millis() as u64;
    world.run(&Tick { now: Timestamp::from_millis(world.now_ms) }.encode());
}

fn records(world: &World) -> Vec<Record> {
    let plans = world.state.shards().filter_map(|shard| world.state.read_plan(shard.no, Counter::ZERO));
    plans.flat_map(|plan| world.disk.read(&plan)).collect()
}

#[test]
fn the_rows_of_a_group_do_not_grow_with_its_forgotten_shards() {
    let mut world = with_shards(1);
    let rows = world.disk.rows.len();
    for id in 0..50 {
        assert_eq!(create_one(&mut world, id + 1), CREATED);
        assert!(forget(&mut world, id));
        assert_eq!(world.disk.rows.len(), rows + 1);
    }
    world.run(&DropStream { stream: STREAM }.encode());
    assert!(!forget(&mut world, 50));
    assert!(!world.disk.rows.keys().any(|key| key.starts_with(b"Sr")));
}

#[test]
fn a_shard_stays_until_its_records_have_expired_by_the_retention_of_its_group() {
    let mut world = with_shards(1);
    world.run(&put_one(1, world.now_ms, 0, HashKey::MIN, b"kept"));
    world.run(&SetRetention { stream: STREAM, retention: RETENTION * 3, change: 1 }.encode());
    pass(&mut world, RETENTION * 2);
    assert!(!forget(&mut world, 0));
    pass(&mut world, RETENTION * 2);
    assert!(forget(&mut world, 0));
}

#[test]
fn a_late_creation_revives_neither_a_shard_nor_its_stream() {
    let mut world = with_shards(2);
    assert!(forget(&mut world, 1));
    assert_eq!(create_one(&mut world, 0), Outcome::Created { new: 0, existing: 1 });
    assert!(forget(&mut world, 0));
    assert_eq!([0, 1].map(|id| create_one(&mut world, id)), [TOO_LATE; 2]);
    assert_eq!(world.state.stream(STREAM), None);
    assert_eq!(create_one(&mut world, 2), CREATED);
}

#[test]
fn a_frozen_group_forgets_nothing_and_a_tombstone_leaves_like_a_shard() {
    let mut world = with_shards(2);
    let child = GroupId(9);
    world.run(&Split::Freeze { child, shards: [(STREAM, ShardId(1))].into() }.encode());
    assert!(!forget(&mut world, 1));
    world.run(&Split::Finish { child }.encode());
    assert!(forget(&mut world, 1));
    assert!(!world.state.has_moved_shards());
    assert_eq!(create_one(&mut world, 1), TOO_LATE);
}

#[test]
fn a_restore_brings_a_shard_back_and_an_earlier_catalog_cannot_remove_it() {
    let mut world = with_shards(1);
    assert!(forget(&mut world, 0));
    world.run(&PrepareImport { stream: STREAM, generation: 4 }.encode());
    assert_eq!(create_one(&mut world, 0), CREATED);
    assert!(!forget(&mut world, 0));
}

proptest! {
    #[test]
    fn forgetting_every_shard_loses_no_record_and_none_returns(history in steps(80)) {
        let mut world = World::new();
        let mut forgotten = ShardSet::new();
        for step in &history {
            let (command, _) = world.command(step);
            world.run(&command);
            prop_assert!(world.state.known_shards().all(|key| !forgotten.contains(&key)));
            if !matches!(step.1, Op::Tick { .. }) {
                continue;
            }
            let command = ForgetShards { generation: 3, shards: world.state.known_shards().collect() };
            prop_assert_eq!(Command::decode(1, &command.encode()), Ok(Command::ForgetShards(command.clone())));
            let expected = records(&world);
            run_and_restart(&mut world, &command.encode());
            world.disk.reclaim(&world.state);
            prop_assert_eq!(records(&world), expected);
            forgotten.extend(command.shards.difference(&world.state.known_shards().collect()));
        }
    }
}
