//! The sizes of reads, and their waits for memory, over scripted storage.

use super::world::{START, ScriptedReads, World, context};
use anabranch_cluster::{Attempt, Cause, NodeError, ReadReply, ReadRequest, RecordOut};
use anabranch_limiter::Bucket;
use anabranch_memory::{Grant, MemoryBudget, response_cost};
use anabranch_service::{ErrorCode, FollowPage, FollowPages, GetRecords, IteratorStart, Kinesis};
use anabranch_types::{Counter, Holder, StreamUid};
use futures::TryStreamExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, advance, timeout};

const MIB: usize = 1 << 20;

/// One record of a backlog, if the read's grant can cover it.
fn record(request: &ReadRequest, bytes: usize) -> Result<ReadReply, NodeError> {
    Grant::current().expect("a client's read has a grant").cover(response_cost(bytes))?;
    let counter = Counter::new(0, request.from.log_index() + 1, 0);
    let record = RecordOut { counter, arrival: START, partition_key: Some("k".into()), data: vec![7; bytes].into() };
    let records = [record].into_iter().collect();
    Ok(ReadReply { records, next: counter.next(), millis_behind_latest: 9, ended: false, trimmed: None })
}

fn world(reads: &Arc<ScriptedReads>) -> (World, MemoryBudget) {
    let mut world = World::over(reads.clone());
    let memory = MemoryBudget::new(96 * MIB);
    world.gateway.options_mut().memory = memory.clone();
    world.active("orders", 1);
    (world, memory)
}

/// Three other streams hold a largest record each, which leaves no room for a fourth.
fn other_large_reads(memory: &MemoryBudget) -> Vec<Grant> {
    (101..104).map(|uid| memory.of(Holder::Stream(StreamUid(uid))).try_grant(10 * MIB).unwrap()).collect()
}

async fn next(pages: &mut FollowPages) -> FollowPage {
    pages.try_next().await.unwrap().unwrap()
}

fn kibibytes(reads: &ScriptedReads) -> Vec<u64> {
    reads.seen().iter().map(|read| read.bytes_max >> 10).collect()
}

#[tokio::test(start_paused = true)]
async fn the_reads_of_a_catch_up_grow_only_while_its_client_is_fast() {
    let reads = ScriptedReads::scripted(|_, request| (Duration::ZERO, record(request, 10)));
    let mut pages = world(&reads).0.follow("orders").await;
    for pause_ms in [0, 0, 0, 0, 0, 0, 300, 300, 300, 300, 300, 300, 300] {
        next(&mut pages).await;
        advance(Duration::from_millis(pause_ms)).await;
    }
    assert_eq!(kibibytes(&reads), [512, 1024, 2048, 4096, 8192, 10240, 10240, 5120, 2560, 1280, 640, 512, 512]);
}

#[tokio::test(start_paused = true)]
async fn a_throttled_follow_call_waits_for_the_hint_and_then_reads_little() {
    let throttled = NodeError::Throttled { bucket: Bucket::ReadBytes, retry_after: Duration::from_millis(700) };
    let reads = ScriptedReads::scripted(move |nth, request| {
        (Duration::ZERO, if nth < 3 { Err(throttled.clone()) } else { record(request, 10) })
    });
    let begun = Instant::now();
    next(&mut world(&reads).0.follow("orders").await).await;
    assert_eq!((begun.elapsed(), kibibytes(&reads)), (Duration::from_millis(2_100), vec![512, 64, 64, 64]));
}

#[tokio::test(start_paused = true)]
async fn a_follow_call_outlasts_a_brief_shortage_on_the_leader_but_no_long_one() {
    for (failures, expected) in [(16, Ok(())), (usize::MAX, Err(ErrorCode::ServiceUnavailable))] {
        let reads = ScriptedReads::scripted(move |nth, request| {
            (
                Duration::ZERO,
                if nth < failures { Err(NodeError::Unavailable(Cause::NoMemory)) } else { record(request, 10) },
            )
        });
        let first = world(&reads).0.follow("orders").await.try_next().await;
        assert_eq!(first.map(drop).map_err(|error| error.code), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_above_its_grant_is_read_again_once_and_the_next_one_is_expected() {
    let reads = ScriptedReads::scripted(|_, request| (Duration::ZERO, record(request, 10 * MIB)));
    let (world, memory) = world(&reads);
    let mut others = other_large_reads(&memory);
    let mut pages = world.follow("orders").await;
    let mut first = Box::pin(next(&mut pages));
    assert!(timeout(Duration::from_secs(60), &mut first).await.is_err());

    others.pop();
    let first = first.await;
    assert!(memory.free_bytes() <= 51 * MIB, "the grant travels with the page");
    let mut second = Box::pin(next(&mut pages));
    assert!(timeout(Duration::from_secs(60), &mut second).await.is_err());
    drop(first);
    assert_eq!(second.await.records.last().unwrap().counter.log_index(), 2);
    let attempts = Vec::from_iter(reads.seen().iter().map(|read| read.attempt));
    assert_eq!(attempts, [Attempt::First, Attempt::Retry, Attempt::First]);
}

#[tokio::test(start_paused = true)]
async fn a_poller_without_memory_gets_an_empty_page_with_a_lag_and_keeps_its_place() {
    for (pause, is_kept) in [(Duration::from_secs(2), true), (Duration::from_secs(6), false)] {
        let reads = ScriptedReads::scripted(|_, request| (Duration::ZERO, record(request, 10 * MIB)));
        let (world, memory) = world(&reads);
        let mut others = other_large_reads(&memory);
        let poll = async |iterator| {
            let request = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
            world.gateway.get_records(&context(), request).await.unwrap()
        };
        let empty = poll(world.iterator("orders", IteratorStart::TrimHorizon).await.unwrap()).await;
        assert!(empty.records.is_empty() && empty.millis_behind_latest > 0);

        let mut later = Box::pin(memory.of(Holder::Stream(StreamUid(200))).grant(10 * MIB));
        assert!(futures::poll!(&mut later).is_pending());
        others.pop();
        let later_grant = timeout(pause, &mut later).await;
        assert_eq!(later_grant.is_err(), is_kept);
        assert_eq!(poll(empty.next.unwrap()).await.records.len(), usize::from(is_kept));
    }
}
