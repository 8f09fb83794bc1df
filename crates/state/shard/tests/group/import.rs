//! Imports the chunks of one group into another.

use crate::world::{World, create, put_one};
use anabranch_shard::*;
use anabranch_types::*;
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::time::Duration;

const STREAM: StreamUid = StreamUid(1);
const RETENTION: Duration = Duration::from_secs(3_600);

fn run(world: &mut World, command: Bytes) -> Outcome {
    Outcome::decode(&world.run(&command)).expect("no put")
}

fn put(world: &mut World, shard: u32, bytes: usize) {
    world.now_ms += 300;
    let key = world.state.shard_by_no(ShardNo(shard)).expect("it exists").range.start();
    world.run(&put_one(world.log_index.into(), world.now_ms, shard, key, &vec![7; bytes]));
}

/// A group of generation 3 with two shards, and one record per item.
fn source(puts: &[(u32, usize)]) -> World {
    let mut world = World::new();
    world.run(&create(1, 2, RETENTION).encode());
    puts.iter().for_each(|(shard, bytes)| put(&mut world, *shard, *bytes));
    world
}

/// A group that once had a stream with the same uid.
fn target(generation: u8) -> World {
    let mut world = World::new();
    world.run(&DropStream { stream: STREAM }.encode());
    world.run(&PrepareImport { stream: STREAM, generation }.encode());
    assert_eq!(run(&mut world, create(1, 2, RETENTION).encode()), Outcome::Created { new: 2, existing: 0 });
    world
}

/// The shard's chunks, after a round trip through their list format.
fn export(world: &World, shard: u32) -> Vec<StoredChunk> {
    let mut list = Vec::new();
    for (key, value) in world.disk.buckets.values().flatten() {
        let key = ChunkKey::decode(key).expect("intact");
        if key.shard == ShardNo(shard) {
            StoredChunk::new(key.last, key.arrival, value.clone()).expect("intact").write(&mut list);
        }
    }
    StoredChunk::read_list(&list.into()).expect("a list")
}

fn import(shard: u32, chunks: &[StoredChunk]) -> Bytes {
    let now = Timestamp::from_millis(2_000_000);
    ImportChunks { stream: STREAM, shard: ShardId(shard), now, chunks: chunks.to_vec() }.encode()
}

fn records(world: &World, shard: u32, from: Counter) -> Vec<Record> {
    world.disk.read(&world.state.read_plan(ShardNo(shard), from).expect("it exists"))
}

#[test]
fn chunks_out_of_order_or_of_the_own_generation_are_rejected() {
    let chunks = export(&source(&[(0, 1), (0, 1)]), 0);
    let (rejected, mut world) = (Outcome::Rejected(Rejection::ShardDiffers(ShardId(0))), target(4));
    assert_eq!(run(&mut world, import(0, &[chunks[1].clone(), chunks[0].clone()])), rejected);
    assert_eq!(run(&mut world, import(2, &chunks)), Outcome::Rejected(Rejection::NotFound));
    assert_eq!(records(&world, 0, Counter::ZERO), []);
    assert_eq!(run(&mut target(3), import(0, &chunks)), rejected);
}

#[test]
fn a_truncated_import_is_rejected() {
    let chunks = export(&source(&[(0, 1), (0, 1)]), 0);
    for command in [import(0, &chunks), PrepareImport { stream: STREAM, generation: 4 }.encode()] {
        assert!(Command::decode(1, &command).is_ok());
        assert!((0..command.len()).all(|cut| Command::decode(1, &command.slice(..cut)).is_err()));
    }
}

#[test]
fn a_chunk_with_a_valid_checksum_and_too_few_records_fails_verification() {
    let verify = |count: u8| {
        let (head, record) = ([1, 0, 0, count], [1, b'k', 1, b'v']);
        let checksum = crc_fast::crc32_iscsi(&[head, record].concat()).to_be_bytes();
        let value = Bytes::from([head, checksum, record].concat());
        StoredChunk::new(Counter::new(0, 9, 1), Timestamp::EPOCH, value).expect("a header").verify()
    };
    assert_eq!(verify(1), Ok(()));
    assert!(matches!(verify(2), Err(ChunkError::Malformed(_))));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn imported_records_keep_their_numbers_and_precede_new_ones(
        puts in prop::collection::vec((0u32..2, 0usize..40_000), 0..30),
        page in 1usize..5,
    ) {
        let (source, mut world) = (source(&puts), target(4));
        // The second shard's counters are below those in the buckets that the first one filled.
        for shard in 0..2 {
            let chunks = export(&source, shard);
            for end in (0..=chunks.len()).step_by(page).chain([chunks.len(), chunks.len()]) {
                let outcome = run(&mut world, import(shard, &chunks[end.saturating_sub(page + 1)..end]));
                prop_assert!(matches!(outcome, Outcome::Created { .. }), "{:?}", outcome);
            }
        }
        for shard in 0..2 {
            let old = records(&source, shard, Counter::ZERO);
            put(&mut world, shard, 1);
            let new = records(&world, shard, Counter::ZERO);
            prop_assert_eq!(&new[..new.len() - 1], &old[..]);
            prop_assert!(new[old.len()].counter >= Counter::new(4, 0, 0));
            for (place, record) in old.iter().enumerate() {
                let search = world.state.time_search(ShardNo(shard), record.arrival).expect("it exists");
                let found = records(&world, shard, world.disk.search(search, 80));
                prop_assert_eq!(&found[..], &new[place..]);
            }
        }
        prop_assert_eq!(world.disk.load().hash(), world.state.hash());
    }
}
