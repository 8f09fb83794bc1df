//! Follow: wake-ups, flow control and endings.

use crate::fake::{child, number, record};
use crate::harness::{Harness, details, orders};
use anabranch_memory::MemoryBudget;
use anabranch_proto::v1::records_client::RecordsClient;
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_proto::v1::*;
use anabranch_service::{ApiError, ErrorCode, GetRecords, GetRecordsOutput, ReadRecords, Record, ShardIterator};
use anabranch_types::{ChunkList, Chunks, Holder, SequenceNumber, StreamUid};
use futures::FutureExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tonic::{Code, Request, Streaming};

const PAGE_BYTES: u64 = 1 << 20;

/// A shard that its test writes to; iterators are positions in it.
#[derive(Clone)]
struct Shard {
    state: watch::Sender<(Vec<Record>, bool)>,
    reads: Arc<Mutex<Vec<GetRecords>>>,
    memory: MemoryBudget,
}

impl Shard {
    /// Connects the backend to an empty shard.
    fn of(harness: &Harness) -> Shard {
        let shard = Shard {
            state: watch::channel((Vec::new(), false)).0,
            reads: Arc::default(),
            memory: harness.memory.clone(),
        };
        let served = shard.clone();
        harness.fake.get_records.handle(move |request| {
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
        // The first page comes at once.
        if request.iterator.0.parse::<usize>().is_ok() {
            drop(more.await);
        } else {
            drop(more);
        }
        let (all, closed) = self.state.borrow().clone();
        let mut records: Vec<Record> = Vec::new();
        let mut bytes = 0;
        for record in &all[from.min(all.len())..] {
            bytes += record.data.len() as u64;
            if bytes > PAGE_BYTES && !records.is_empty() {
                break;
            }
            records.push(record.clone());
        }
        let next = from + records.len();
        let ended = closed && next == all.len();
        let grant = self.memory.of(Holder::Stream(StreamUid(1))).try_grant(bytes as usize);
        Ok(GetRecordsOutput {
            records,
            next: (!ended).then(|| ShardIterator(next.to_string())),
            millis_behind_latest: (all.len() - next) as u64,
            child_shards: if ended { vec![child()] } else { Vec::new() },
            trimmed: None,
            grant,
        })
    }

    fn write(&self, text: &str) {
        self.state.send_modify(|(records, _)| records.push(record(records.len() as u64, text)));
    }

    fn close(&self) {
        self.state.send_modify(|(_, closed)| *closed = true);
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
async fn a_follower_is_woken_by_writes() {
    let harness = Harness::open();
    let shard = Shard::of(&harness);
    let mut follower = follow(&harness).await;
    let first = next(&mut follower).await;
    assert_eq!((texts(&first), first.millis_behind_latest), (Vec::new(), 0));
    shard.write("one");
    let woken = next(&mut follower).await;
    assert_eq!(texts(&woken), ["one"]);
    assert_eq!(woken.records[0].sequence_number, number(1, 0).to_string());
    let silence = tokio::time::timeout(Duration::from_secs(3_600), follower.message()).await;
    assert!(silence.is_err(), "{silence:?}");
    let begun = harness.env.clock.monotonic();
    shard.write("two");
    assert_eq!(texts(&next(&mut follower).await), ["two"]);
    assert_eq!(harness.env.clock.monotonic(), begun, "at once");
}

#[tokio::test(start_paused = true)]
async fn a_closed_shard_ends_the_call_cleanly_with_its_children() {
    let harness = Harness::open();
    let shard = Shard::of(&harness);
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
    let shard = Shard::of(&harness);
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
async fn a_page_is_sent_in_messages_of_which_only_the_last_is_at_the_tip() {
    let harness = Harness::open();
    let shard = Shard::of(&harness);
    let large = "x".repeat(300_000);
    let expected = [vec!["first"], vec![large.as_str()], vec!["a", "b"], vec![large.as_str()]];
    expected.iter().flatten().for_each(|text| shard.write(text));
    shard.close();
    let mut follower = follow(&harness).await;
    for (nth, records) in expected.iter().enumerate() {
        let (message, is_last) = (next(&mut follower).await, nth == 3);
        assert_eq!(&texts(&message), records);
        assert_eq!((message.millis_behind_latest == 0, !message.child_shards.is_empty()), (is_last, is_last));
    }
}

#[tokio::test(start_paused = true)]
async fn an_eviction_ends_only_the_unread_call_and_frees_its_memory() {
    let harness = Harness::open();
    let shard = Shard::of(&harness);
    let free = harness.memory.free_bytes();
    let mut client = RecordsClient::new(harness.link_with_window(1_000).await);
    let mut unread = client.follow(from_latest()).await.expect("followed").into_inner();
    let outflow = harness.fake.contexts()[0].outflow.clone().expect("a client's call has one");
    let mut other = client.follow(from_latest()).await.expect("followed").into_inner();
    next(&mut other).await;
    shard.write(&"x".repeat(3_000_000));
    next(&mut unread).await;
    assert_eq!(next(&mut other).await.records.len(), 1);
    assert!(harness.memory.free_bytes() <= free - 3_000_000);

    outflow.evict().cancel();
    harness.env.sleep(Duration::from_secs(5)).await;
    assert_eq!(harness.memory.free_bytes(), free);
    let reset = format!("{:?}", unread.message().await.expect_err("it has ended"));
    assert!(reset.contains("CANCEL"), "{reset}");
    shard.write("later");
    assert_eq!(texts(&next(&mut other).await), ["later"]);
}

#[tokio::test(start_paused = true)]
async fn a_packed_stream_has_all_records_in_bounded_messages_and_ends_with_the_children() {
    let harness = Harness::open();
    let shard = Shard::of(&harness);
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
        read.extend(ReadRecords { epoch, chunks }.unpack().expect("well formed"));
        let is_last = read.len() == texts.len();
        assert_eq!((message.millis_behind_latest == 0, !message.child_shards.is_empty()), (is_last, is_last));
    }
    assert!(read == shard.state.borrow().0, "{} records", read.len());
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
    Shard::of(&harness);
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
    Shard::of(&harness);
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
