//! Trims at random points of random histories.

use crate::world::{Op, World, create, put_one, steps};
use anabranch_shard::*;
use anabranch_types::*;
use proptest::prelude::*;
use std::time::Duration;

fn records(world: &World) -> Vec<(ShardNo, Record)> {
    let plans = world.state.shards().filter_map(|shard| world.state.read_plan(shard.no, Counter::ZERO));
    plans.flat_map(|plan| world.disk.read(&plan).into_iter().map(move |record| (plan.shard, record))).collect()
}

fn trim_through(world: &World, no: ShardNo, last: &Record) -> Trim {
    let shard = world.state.shard_by_no(no).expect("it has the record");
    let last = RecordMark { counter: last.counter, arrival: last.arrival };
    Trim {
        number: world.log_index,
        cuts: vec![ShardCut { stream: shard.stream, shard: shard.epoch.shard, last, bytes: 0 }],
    }
}

#[test]
fn a_later_record_survives_a_repeated_trim_and_never_arrives_before_the_cut() {
    let mut world = World::new();
    world.run(&EnableExtents.encode());
    world.run(&create(1, 1, Duration::from_secs(4)).encode());
    world.run(&put_one(1, world.now_ms, 0, HashKey::MIN, b"trimmed"));
    let (no, first) = records(&world).remove(0);
    let trim = trim_through(&world, no, &first).encode();
    world.run(&trim);
    assert!(world.disk.buckets.is_empty());
    world.run(&trim_through(&world, no, &Record { counter: Counter::END, ..first.clone() }).encode());
    world.state = world.disk.load();
    world.run(&put_one(2, world.now_ms - 100, 0, HashKey::MIN, b"kept"));
    world.run(&trim);
    let kept: Vec<_> = records(&world).into_iter().map(|(_, record)| (record.data, record.arrival)).collect();
    assert_eq!(kept, [("kept".into(), first.arrival)]);
}

proptest! {
    #[test]
    fn a_trim_removes_exactly_the_records_through_its_cut(history in steps(60), pick: prop::sample::Index) {
        let mut world = World::new();
        world.run(&EnableExtents.encode());
        for step in &history {
            let (command, _) = world.command(step);
            world.run(&command);
            let mut expected = records(&world);
            if expected.is_empty() || !matches!(step.1, Op::Tick { .. }) {
                continue;
            }
            let (no, last) = pick.get(&expected).clone();
            let trim = trim_through(&world, no, &last);
            prop_assert_eq!(Command::decode(1, &trim.encode()), Ok(Command::Trim(trim.clone())));
            world.run(&trim.encode());
            expected.retain(|(shard, record)| *shard != no || record.counter > last.counter);
            prop_assert_eq!(&records(&world), &expected);
            prop_assert_eq!(world.disk.load().hash(), world.state.hash());

            world.disk.reclaim(&world.state);
            let mut stored = Vec::new();
            for (key, value) in world.disk.buckets.values().flat_map(|chunks| chunks.range(ChunkKey::range(no))) {
                let rest = StoredChunk::of_entry(key, value)?.starting_at(last.counter.next())?;
                stored.extend(rest.expect("no wholly trimmed chunk is left").records()?.flatten().map(|one| (no, one)));
            }
            stored.sort_by_key(|(_, record)| record.counter);
            expected.retain(|(shard, _)| *shard == no);
            prop_assert_eq!(stored, expected);
        }
    }
}
