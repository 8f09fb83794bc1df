//! Follow: wake-ups, flow control and endings.

use crate::fake::{child, number, record};
use crate::harness::{Harness, account, details, orders};
use anabranch_api::testing::FakeKinesis;
use anabranch_api::{ApiError, ErrorCode, GetRecords, GetRecordsOutput, ReadRecords, Record, ShardIterator};
use anabranch_grpc_api::{GrpcLimits, GrpcOptions};
use anabranch_http::Verification;
use anabranch_proto::v1::records_client::RecordsClient;
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_proto::v1::*;
use anabranch_types::{ChunkList, Chunks, SequenceNumber};
use futures::FutureExt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tonic::{Code, Request, Streaming};

/// A shard that its test writes to; iterators are positions in it.
#[derive(Clone)]
struct Shard {
    state: watch::Sender<(Vec<Record>, bool)>,
    reads: Arc<Mutex<Vec<GetRecords>>>,
}

impl Shard {
    /// Connects the backend to an empty shard.
    fn of(fake: &FakeKinesis) -> Shard {
        let shard = Shard { state: watch::channel((Vec::new(), false)).0, reads: Arc::default() };
        let served = shard.clone();
        fake.get_records.handle(move |request| {
            let shard = served.clone();
            async move { shard.read(request).await }.boxed()
        });
        shard
    }

    async fn read(&self, request: GetRecords) -> Result<GetRecordsOutput, ApiError> {
        self.reads.lock().expect("the lock is not poisoned").push(request.clone());
        let from = request.iterator.0.parse().unwrap_or(0);
        let mut changes = self.state.subscribe();
        let more = changes.wait_for(|(records, closed)| records.len() > from || *closed);
        // Wait as a shard's leader does.
        let _waited = tokio::time::timeout(request.wait_max, more).await;
        let (all, closed) = self.state.borrow().clone();
        let mut records: Vec<Record> = Vec::new();
        let mut bytes = 0;
        for record in &all[from.min(all.len())..] {
            bytes += record.data.len() as u64;
            if bytes > request.bytes_max.expect("Follow sets a byte limit") && !records.is_empty() {
                break;
            }
            records.push(record.clone());
        }
        let next = from + records.len();
        let ended = closed && next == all.len();
        Ok(GetRecordsOutput {
            records,
            next: (!ended).then(|| ShardIterator(next.to_string())),
            millis_behind_latest: (all.len() - next) as u64,
            child_shards: if ended { vec![child()] } else { Vec::new() },
            trimmed: None,
            holder: anabranch_types::Holder::Anonymous,
            turn: None,
        })
    }

    fn write(&self, text: &str) {
        self.state.send_modify(|(records, _)| records.push(record(records.len() as u64, text)));
    }

    fn close(&self) {
        self.state.send_modify(|(_, closed)| *closed = true);
    }

    fn reads(&self) -> usize {
        self.reads.lock().expect("the lock is not poisoned").len()
    }
}

fn from_latest() -> FollowRequest {
    let position = Some(StartingPosition { start: Some(Start::Latest(Here {})) });
    FollowRequest { stream: orders(), shard_id: "shardId-000000000001".to_owned(), position }
}

fn texts(message: &FollowResponse) -> Vec<&str> {
    message.records.iter().map(|record| std::str::from_utf8(&record.data).expect("text")).collect()
}

async fn follow(harness: &Harness) -> Streaming<FollowResponse> {
    harness.records().await.follow(from_latest()).await.expect("followed").into_inner()
}

async fn next(follower: &mut Streaming<FollowResponse>) -> FollowResponse {
    follower.message().await.expect("the stream continues").expect("the stream continues")
}

#[tokio::test(start_paused = true)]
async fn a_follower_is_woken_by_writes_and_does_not_poll() {
    let harness = Harness::open();
    let shard = Shard::of(&harness.fake);
    let mut follower = follow(&harness).await;
    let first = next(&mut follower).await;
    assert_eq!((texts(&first), first.millis_behind_latest), (Vec::new(), 0));
    let reads_before = shard.reads();
    shard.write("one");
    let woken = next(&mut follower).await;
    assert_eq!(texts(&woken), ["one"]);
    assert_eq!(woken.records[0].sequence_number, number(1, 0).to_string());
    // An hour of silence is 450 reads of 8 seconds each, and no message.
    let silence = tokio::time::timeout(Duration::from_secs(3_600), follower.message()).await;
    assert!(silence.is_err(), "{silence:?}");
    let reads = shard.reads() - reads_before;
    assert!((449..=452).contains(&reads), "{reads}");
    let begun = harness.env.clock.monotonic();
    shard.write("two");
    assert_eq!(texts(&next(&mut follower).await), ["two"]);
    assert_eq!(harness.env.clock.monotonic(), begun, "at once");
    let waits: Vec<_> =
        shard.reads.lock().expect("the lock is not poisoned").iter().map(|read| read.wait_max).collect();
    assert_eq!((waits[0], waits[1]), (Duration::ZERO, Duration::from_secs(8)));
}

#[tokio::test(start_paused = true)]
async fn a_closed_shard_ends_the_call_cleanly_with_its_children() {
    let harness = Harness::open();
    let shard = Shard::of(&harness.fake);
    let mut follower = follow(&harness).await;
    next(&mut follower).await;
    shard.write("last");
    assert_eq!(texts(&next(&mut follower).await), ["last"]);
    shard.close();
    let end = next(&mut follower).await;
    assert_eq!((texts(&end), end.child_shards[0].shard_id.as_str()), (Vec::new(), "shardId-000000000002"));
    assert!(follower.message().await.expect("no error").is_none());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_does_not_read_stalls_only_itself() {
    let harness = Harness::open();
    let shard = Shard::of(&harness.fake);
    let link = harness.link_with_window(1_000).await;
    let mut slow = RecordsClient::new(link.clone()).follow(from_latest()).await.expect("followed").into_inner();
    next(&mut slow).await;
    let large = "x".repeat(200_000);
    for _ in 0..100 {
        shard.write(&large);
    }
    let mut lively = RecordsClient::new(link).follow(from_latest()).await.expect("followed").into_inner();
    let mut received = 0;
    while received < 100 {
        received += next(&mut lively).await.records.len();
    }
    let reads = shard.reads.lock().expect("the lock is not poisoned").clone();
    let far: Vec<usize> = reads.iter().filter_map(|read| read.iterator.0.parse().ok()).filter(|at| *at >= 50).collect();
    assert!(far.len() > 1 && far.is_sorted_by(|earlier, later| earlier < later), "the slow one is far behind: {far:?}");
    let mut behind = 0;
    while behind < 100 {
        behind += next(&mut slow).await.records.len();
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_behind_reads_several_messages_at_once_if_it_gets_a_permit() {
    for (catch_ups_max, reads) in [(1, 2), (0, 4)] {
        let limits = GrpcLimits { follow_bytes: 20, catch_up_bytes: 100, catch_ups_max, ..GrpcLimits::default() };
        let harness = Harness::with(GrpcOptions { limits, ..GrpcOptions::new(account(), Verification::FormOnly) });
        let shard = Shard::of(&harness.fake);
        let large = "x".repeat(30);
        let expected = [vec!["first"], vec![large.as_str()], vec!["a", "b"], vec![large.as_str()]];
        expected.iter().flatten().for_each(|text| shard.write(text));
        shard.close();
        let mut follower = follow(&harness).await;
        for (nth, records) in expected.iter().enumerate() {
            let (message, is_last) = (next(&mut follower).await, nth == 3);
            assert_eq!(&texts(&message), records);
            assert_eq!((message.millis_behind_latest == 0, !message.child_shards.is_empty()), (is_last, is_last));
        }
        assert_eq!(shard.reads(), reads);
    }
}

#[tokio::test(start_paused = true)]
async fn the_reads_of_a_catch_up_grow_only_while_its_client_is_fast() {
    let mut reads = Vec::new();
    for pause_ms in [0, 200] {
        let limits = GrpcLimits { follow_bytes: 1, catch_up_bytes: 450_000, ..GrpcLimits::default() };
        let harness = Harness::with(GrpcOptions { limits, ..GrpcOptions::new(account(), Verification::FormOnly) });
        let shard = Shard::of(&harness.fake);
        (0..300).for_each(|_| shard.write(&"x".repeat(50_000)));
        shard.close();
        let mut follower = follow(&harness).await;
        while next(&mut follower).await.child_shards.is_empty() {
            tokio::time::advance(Duration::from_millis(pause_ms)).await;
        }
        reads.push(shard.reads());
    }
    assert!(reads[0] <= 12 && reads[1] >= 24, "{reads:?}");
}

#[tokio::test(start_paused = true)]
async fn a_packed_stream_has_all_records_in_bounded_messages_and_ends_with_the_children() {
    let harness = Harness::open();
    let shard = Shard::of(&harness.fake);
    let texts: Vec<String> = (0..300).map(|nth| format!("{nth} ").repeat(nth * 7)).collect();
    texts.iter().for_each(|text| shard.write(text));
    shard.close();
    let mut request = Request::new(from_latest());
    request.metadata_mut().insert("anabranch-packed", "1".parse().expect("ASCII"));
    let mut follower = harness.records().await.follow(request).await.expect("followed").into_inner();
    let mut read = Vec::new();
    while let Some(message) = follower.message().await.expect("the call ends with OK") {
        assert!(message.records.is_empty() && message.chunks.len() <= 256 << 10, "{}", message.chunks.len());
        let epoch = SequenceNumber::parse(&message.sequence_number_base).expect("a number").epoch;
        let chunks = Chunks::from_lists(vec![ChunkList::parse(message.chunks).expect("well formed")]);
        read.extend(ReadRecords::Packed { epoch, chunks }.unpack().expect("well formed"));
        let is_last = read.len() == texts.len();
        assert_eq!((message.millis_behind_latest == 0, !message.child_shards.is_empty()), (is_last, is_last));
    }
    assert!(read == shard.state.borrow().0, "{} records", read.len());
}

#[tokio::test(start_paused = true)]
async fn a_throttled_read_is_retried_after_the_hint() {
    let harness = Harness::open();
    let (calls, shard) = (Arc::new(Mutex::new(0)), Shard::of(&harness.fake));
    let (counted, served) = (Arc::clone(&calls), shard.clone());
    harness.fake.get_records.handle(move |request| {
        let (calls, shard) = (Arc::clone(&counted), served.clone());
        async move {
            let nth = {
                let mut calls = calls.lock().expect("the lock is not poisoned");
                *calls += 1;
                *calls
            };
            if nth < 4 {
                let error = ApiError::new(ErrorCode::ProvisionedThroughputExceeded, "slow down");
                return Err(error.with_retry_after(Duration::from_millis(700)));
            }
            shard.read(request).await
        }
        .boxed()
    });
    let begun = harness.env.clock.monotonic();
    let mut follower = follow(&harness).await;
    next(&mut follower).await;
    assert_eq!(harness.env.clock.monotonic() - begun, Duration::from_millis(2_100));
}

#[tokio::test(start_paused = true)]
async fn a_follower_outlasts_brief_shortages_of_memory_but_no_long_one_and_no_other_outage() {
    let outage = ApiError::new(ErrorCode::ServiceUnavailable, "later");
    let shortage = outage.clone().with_retry_after(Duration::from_millis(100));
    for (error, failures_in_a_row, goes_on) in [(shortage.clone(), 20, true), (shortage, 21, false), (outage, 1, false)]
    {
        let harness = Harness::open();
        let shard = Shard::of(&harness.fake);
        let (calls, served) = (AtomicU32::new(1), shard.clone());
        harness.fake.get_records.handle(move |request| {
            let fails = !calls.fetch_add(1, Ordering::Relaxed).is_multiple_of(failures_in_a_row + 1);
            let (error, shard) = (error.clone(), served.clone());
            async move { if fails { Err(error) } else { shard.read(request).await } }.boxed()
        });
        let mut follower = follow(&harness).await;
        if goes_on {
            next(&mut follower).await;
            shard.write("one");
            assert_eq!(texts(&next(&mut follower).await), ["one"]);
        } else {
            assert_eq!(follower.message().await.expect_err("the call ends").code(), Code::Unavailable);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_iterator_is_renewed_after_the_last_record() {
    let harness = Harness::open();
    let shard = Shard::of(&harness.fake);
    shard.write("one");
    let (expires, served) = (Arc::new(Mutex::new(true)), shard.clone());
    harness.fake.get_records.handle(move |request| {
        let (expires, shard) = (Arc::clone(&expires), served.clone());
        async move {
            if request.iterator.0 == "1" && std::mem::take(&mut *expires.lock().expect("the lock is not poisoned")) {
                return Err(ApiError::new(ErrorCode::ExpiredIterator, "too old"));
            }
            shard.read(request).await
        }
        .boxed()
    });
    let mut follower = follow(&harness).await;
    assert_eq!(texts(&next(&mut follower).await), ["one"]);
    while harness.fake.count("GetShardIterator") < 2 {
        tokio::task::yield_now().await;
    }
    let input = harness.fake.seen().into_iter().rfind(|request| request.starts_with("GetShardIterator"));
    assert!(input.expect("sent").contains("AfterSequenceNumber(SequenceNumber"));
}

#[tokio::test(start_paused = true)]
async fn a_failure_of_the_service_ends_the_call_with_its_name() {
    let harness = Harness::open();
    harness.fake.get_records.handle(|_| async { Err(ApiError::new(ErrorCode::ResourceNotFound, "gone")) }.boxed());
    let status = follow(&harness).await.message().await.expect_err("gone");
    assert_eq!((status.code(), details(&status).code.as_str()), (Code::NotFound, "ResourceNotFoundException"));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_position_is_rejected_in_the_response_head() {
    let harness = Harness::open();
    let mut client = harness.records().await;
    let nowhere = FollowRequest { position: None, ..from_latest() };
    let status = client.follow(nowhere).await.expect_err("no position");
    assert_eq!((status.code(), details(&status).field.as_str()), (Code::InvalidArgument, "position"));
    let no_shard = FollowRequest { shard_id: "x".to_owned(), ..from_latest() };
    let status = client.follow(no_shard).await.expect_err("no shard");
    assert_eq!(status.message(), "Could not find shard x in stream orders under account 000000000042.");
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_cancels_the_read() {
    let harness = Harness::open();
    Shard::of(&harness.fake);
    let tasks = harness.server.api_tasks();
    let mut follower = follow(&harness).await;
    next(&mut follower).await;
    drop(follower);
    while tasks.running() > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follow_stream_ends_at_the_drain_and_at_its_deadline() {
    let harness = Harness::open();
    Shard::of(&harness.fake);
    let mut request = Request::new(from_latest());
    request.set_timeout(Duration::from_secs(40));
    let begun = harness.env.clock.monotonic();
    let mut timed = harness.records().await.follow(request).await.expect("followed").into_inner();
    next(&mut timed).await;
    let status = timed.message().await.expect_err("the deadline has passed");
    assert_eq!(
        (status.code(), harness.env.clock.monotonic() - begun),
        (Code::DeadlineExceeded, Duration::from_secs(40))
    );

    let mut follower = follow(&harness).await;
    next(&mut follower).await;
    let calls = harness.server.api_tasks();
    let drained = tokio::spawn(async move { calls.shutdown(Duration::from_secs(20)).await });
    let status = follower.message().await.expect_err("the node drains");
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "The node is draining; open the stream again."));
    drained.await.expect("no panic").expect("nothing delays the drain");
}
