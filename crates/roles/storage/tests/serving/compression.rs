//! Puts and reads of compressed chunks.

use crate::idempotence::numbered;
use crate::world::{
    FIRST, GROUP, READ_MEMORY_BYTES, SECOND, World, item, log_options, one_item, read_of, stored, texts,
    writes_per_second,
};
use anabranch_cluster::{Attempt, Bundle, PutChunks, PutItem, ReadReply, ReadRequest, StorageNode};
use anabranch_shard::Command;
use anabranch_types::Counter;

/// With its key, a record counts 1,000 bytes.
fn texts_of(numbers: impl Iterator<Item = u64>) -> Vec<String> {
    numbers.map(|number| format!("{number:0997}")).collect()
}

/// Returns the counters of the new records.
async fn put(world: &World, request: u128, numbers: impl Iterator<Item = u64> + Clone) -> Vec<Counter> {
    let texts = texts_of(numbers.clone());
    let plain = item(FIRST, &Vec::from_iter(texts.iter().map(String::as_str))).records;
    let records = PutChunks::pack_compressed(Vec::from_iter(plain.records()).into_iter());
    assert!(records.has_compressed());
    let item = PutItem { records, ..numbered(FIRST, &Vec::from_iter(numbers)) };
    stored(&one_item(world.storage.put(world.request(request, vec![item]), Attempt::First).await.unwrap()))
}

fn is_compressed(reply: &ReadReply) -> bool {
    reply.records.list_bytes() * 20 < reply.records.plain_bytes()
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_is_partly_repeated_and_partly_throttled_stores_the_rest_compressed() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(100))).await;
    assert_eq!(put(&world, 1, (0..40).step_by(2)).await.len(), 20);
    let end = 20 + put(&world, 2, 0..200).await.len() as u64;
    assert!((100..130).contains(&end), "{end} is not in the second chunk");
    let reply = world.read(FIRST, Counter::ZERO).await;
    assert!(texts(&reply) == texts_of((0..40).step_by(2).chain((1..40).step_by(2)).chain(40..end)));
    assert!(is_compressed(&reply));
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_read_divides_a_chunk_only_for_its_start_its_record_limit_or_its_first_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    // A chunk holds 65 records.
    let counters = put(&world, 1, 0..200).await;
    for (start, records_max, bytes_max, end, is_whole) in [
        (0, 999, 200_000, 200, true),
        (0, 999, 150_000, 130, true),
        (65, 65, 999_000, 130, true),
        (30, 999, 999_000, 200, false),
        (0, 100, 999_000, 100, false),
        (0, 999, 10_500, 10, false),
        (65, 999, 1, 66, false),
        (60, 25, 999_000, 85, false),
    ] {
        let request = ReadRequest { records_max, bytes_max, ..read_of(FIRST, counters[start as usize]) };
        let reply = world.storage.read(request).await.unwrap();
        assert!(texts(&reply) == texts_of(start..end), "{request:?}");
        assert_eq!((reply.records.counted_bytes(), is_compressed(&reply)), ((end - start) * 1_000, is_whole));
        // These are the limits with which a follower repeats the read.
        let exact =
            ReadRequest { records_max: reply.records.len(), bytes_max: reply.records.counted_bytes(), ..request };
        assert!(texts(&world.storage.read(exact).await.unwrap()) == texts(&reply), "{exact:?}");
        assert!(world.read(FIRST, reply.next).await.records.len() as u64 == 200 - end, "{request:?}");
    }
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_reply_is_charged_and_limited_by_its_expanded_size() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    put(&world, 1, 0..4_000).await;
    let records = world.read(FIRST, Counter::ZERO).await.records.to_vec();
    assert!(READ_MEMORY_BYTES - world.budget.free_bytes() > 4_000_000);
    drop(records);
    let _others = world.budget.charge(READ_MEMORY_BYTES - 1_000_000).unwrap();
    assert!((1..500).contains(&world.read(FIRST, Counter::ZERO).await.records.len()));
    world.crash().await;
}

/// Puts one bundle with these numbers for the two shards. Checks that the log has only the new records, as a bundle.
async fn put_bundle(world: &World, request: u128, numbers: [std::ops::Range<u64>; 2]) -> Vec<usize> {
    let mut items = Vec::new();
    for (shard, numbers) in [FIRST, SECOND].into_iter().zip(numbers) {
        let texts = texts_of(numbers.clone());
        let records = item(shard, &Vec::from_iter(texts.iter().map(String::as_str))).records;
        items.push(PutItem { records, ..numbered(shard, &Vec::from_iter(numbers)) });
    }
    Bundle::compress(&mut Vec::from_iter(items.iter_mut().map(|item| &mut item.records)));
    let reply = world.storage.put(world.request(request, items), Attempt::First).await.unwrap();

    let counters = stored(&reply.results.concat());
    let index = counters[0].log_index();
    let command = world.log.group(GROUP).read(index..index + 1, 0).unwrap().remove(0).body;
    assert_eq!(Command::expanded_bytes(&command).unwrap() / 1_000, counters.len());
    reply.results.iter().map(|results| stored(results).len()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_bundle_logs_neither_repeated_nor_throttled_records_and_survives_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::limited(dir.path(), Some(writes_per_second(100))).await;
    assert_eq!(put_bundle(&world, 1, [0..5, 500..505]).await, [5, 5]);
    assert_eq!(put_bundle(&world, 2, [0..5, 505..510]).await, [0, 5]);
    let counts = put_bundle(&world, 3, [0..200, 510..515]).await;
    assert!(counts[0] < 195 && counts[1] == 5, "{counts:?}");

    let (left, now) = world.crash().await;
    let world = World::start(dir.path(), left, now, None, log_options()).await;
    assert!(world.texts(FIRST).await == texts_of(0..5 + counts[0] as u64));
    assert!(world.texts(SECOND).await == texts_of(500..515));
    world.crash().await;
}
