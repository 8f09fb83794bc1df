//! Rows that take over objects whose entries were lost.

use crate::world::{World, create, put_one};
use anabranch_shard::*;
use anabranch_types::*;
use proptest::prelude::*;
use std::time::Duration;

const KEY: (StreamUid, ShardId) = (StreamUid(1), ShardId(0));
/// That of a new [`World`].
const GENERATION: u8 = 3;

fn world() -> World {
    let mut world = World::new();
    world.run(&EnableExtents.encode());
    world.run(&create(1, 1, Duration::from_secs(60)).encode());
    run(&mut world, TierStep::Configure { stream: KEY.0, version: 5, local_retention: Some(Duration::from_secs(1)) });
    world
}

fn shard(world: &World) -> Shard {
    world.state.shard(KEY.0, KEY.1).expect("it was created").clone()
}

fn row(world: &World) -> TierRow {
    *shard(world).tier.unwrap_or_default()
}

/// Also checks the encodings of the step and of the state after it.
fn run(world: &mut World, step: TierStep) {
    let command = Tier { steps: vec![step] };
    world.run(&command.encode());
    assert_eq!(Command::decode(1, &command.encode()), Ok(Command::Tier(command)));
    let loaded = world.disk.load();
    assert_eq!(loaded.hash(), world.state.hash());
    assert_eq!(loaded.shard(KEY.0, KEY.1), Some(&shard(world)));
}

fn put(world: &mut World) -> RecordMark {
    world.now_ms += 10;
    world.run(&put_one(world.log_index.into(), world.now_ms, 0, HashKey::MIN, b"record"));
    let newest = shard(world).newest.expect("the put was accepted");
    RecordMark { counter: newest.last, arrival: newest.arrival }
}

fn begin(world: &mut World, last: RecordMark) {
    let step = ObjectStep::Begin { generation: world.state.generation(), number: row(world).next, last };
    run(world, TierStep::Shard(KEY.0, KEY.1, step));
}

fn finish(world: &mut World) {
    let generation = world.state.generation();
    let step = ObjectStep::Finish { generation, number: row(world).next, bytes: 1, kept_from: Counter::ZERO };
    run(world, TierStep::Shard(KEY.0, KEY.1, step));
}

fn mark(world: &mut World, generation: u8) {
    run(world, TierStep::MarkStale { generation, shards: [KEY].into() });
}

fn extend(world: &mut World, by: Option<&Extension>) {
    run(world, TierStep::Extend(KEY.0, KEY.1, by.cloned().map(Box::new)));
}

/// Two objects that continue the row, and end at this log index.
fn objects(world: &World, generation: u8, log_index: u64) -> Extension {
    let row = row(world);
    let last =
        RecordMark { counter: Counter::new(generation, log_index, 0), arrival: Timestamp::from_millis(world.now_ms) };
    Extension {
        runs: vec![Run { first: row.next, generation, source: None }],
        previous: row.uploaded,
        earlier_bytes: row.uploaded_bytes,
        oldest: last,
        next: row.next + 2,
        uploaded: last,
        uploaded_bytes: row.uploaded_bytes + 2,
    }
}

fn local(world: &World) -> Vec<Counter> {
    let plan = world.state.read_plan(ShardNo(0), counter_after(shard(world).released())).expect("it exists");
    world.disk.read(&plan).iter().map(|record| record.counter).collect()
}

#[test]
fn objects_are_taken_only_below_the_generation_and_fit_between_old_and_new_records() {
    let mut world = world();
    put(&mut world);
    let lost = objects(&world, GENERATION, 1_000);
    mark(&mut world, GENERATION);
    extend(&mut world, Some(&lost));
    assert_eq!(row(&world).next, 0);

    mark(&mut world, GENERATION + 1);
    let new = put(&mut world);
    begin(&mut world, new);
    finish(&mut world);
    assert_eq!(row(&world).next, 0, "a stale row uploads nothing");

    extend(&mut world, Some(&lost));
    assert_eq!((row(&world).released, local(&world)), (Some(lost.uploaded), vec![new.counter]));
    begin(&mut world, new);
    finish(&mut world);
    let runs = Vec::from_iter(row(&world).runs().map(|(run, numbers)| (run.generation, numbers)));
    assert_eq!(runs, [(GENERATION, 0..2), (GENERATION + 1, 2..3)]);
}

#[test]
fn an_empty_row_starts_at_the_oldest_object_that_is_left() {
    let mut world = world();
    let previous = Some(objects(&world, GENERATION, 500).uploaded);
    let mut lost = Extension { previous, next: 9, ..objects(&world, GENERATION, 1_000) };
    lost.runs[0].first = 7;
    mark(&mut world, GENERATION + 1);
    extend(&mut world, Some(&lost));
    assert_eq!((row(&world).first..row(&world).next, shard(&world).cut), (7..9, previous));
}

#[test]
fn a_late_mark_does_not_cancel_a_logged_range() {
    let mut world = world();
    let last = put(&mut world);
    begin(&mut world, last);
    mark(&mut world, GENERATION);
    assert_eq!(row(&world).pending_in(GENERATION), Some(last));
}

proptest! {
    #[test]
    fn no_history_releases_a_record_that_is_in_no_object(
        history in prop::collection::vec((0u8..8, 0u8..2, 1u64..120), 0..60),
    ) {
        let mut world = world();
        let mut records: Vec<RecordMark> = Vec::new();
        for (kind, distance, log_index) in history {
            let generation = world.state.generation();
            match kind {
                0 => {
                    let new = put(&mut world);
                    prop_assert!(new.counter >= counter_after(row(&world).uploaded), "it would count as uploaded");
                    records.push(new);
                }
                1 => records.last().into_iter().for_each(|last| begin(&mut world, *last)),
                2 => finish(&mut world),
                3 => mark(&mut world, generation + distance),
                4 => extend(&mut world, None),
                5 => {
                    world.now_ms += 700;
                    let now = Timestamp::from_millis(world.now_ms);
                    run(&mut world, TierStep::Release { now });
                }
                _ => {
                    let lost = objects(&world, generation - distance, log_index);
                    let was_stale = shard(&world).is_stale();
                    extend(&mut world, Some(&lost));
                    let once = shard(&world);
                    extend(&mut world, Some(&lost));
                    prop_assert_eq!(shard(&world), once);
                    prop_assert!(row(&world).next < lost.next || (was_stale && distance > 0));
                }
            }
            let local_from = counter_after(row(&world).released);
            let expected = records.iter().map(|record| record.counter).filter(|counter| *counter >= local_from);
            prop_assert_eq!(local(&world), Vec::from_iter(expected));
            prop_assert!(shard(&world).extents.iter().all(|extent| extent.first >= local_from));
        }
    }
}
