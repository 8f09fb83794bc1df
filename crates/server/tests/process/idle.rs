//! An idle node with many shards uses almost no CPU.

use crate::harness::node::{self, Node};
use crate::harness::{deadline, settings, streams, usage};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const STREAM: &str = "idle";
/// The CPU limit as a share of one core.
const CPU_SHARE_MAX: f64 = 0.05;
/// A shorter measurement includes startup work, such as preparing log segments, so its CPU use is only printed.
const CHECKED_FROM: Duration = Duration::from_secs(60);
const RESIDENT_BYTES_MAX: u64 = 400_000_000;
/// Source: AWS PutRecords API reference.
const RECORDS_PER_PUT: usize = 500;
/// How many of the busiest threads to print.
const THREADS_SHOWN: usize = 5;

#[test]
fn a_restarted_node_with_many_shards_is_idle() {
    let shards = settings::number("ANABRANCH_IDLE_SHARDS", 200);
    let seconds = settings::number("ANABRANCH_IDLE_SECONDS", 10);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let stream = format!("{STREAM}:{shards}");
    let mut command = node::dev(folder.path(), &["--stream", &stream, "--no-limits"]);

    let started = Instant::now();
    let node = Node::serving(&mut command);
    let ready = started.elapsed();
    put_into_every_shard(&node, shards);
    node.stop();

    let started = Instant::now();
    let mut node = Node::serving(&mut command);
    settings::report(&format!(
        "{shards} shards: ready after {:.1} s, after the restart in {:.1} s",
        ready.as_secs_f64(),
        started.elapsed().as_secs_f64()
    ));
    idle(&node, Duration::from_secs(seconds));
    assert!(node.is_alive(), "the node ended; its log:\n{}", node.log());
    shards_have_their_record(&node, shards);
    node.stop();
}

fn put_into_every_shard(node: &Node, shards: u64) {
    let mut client = node.client();
    let rows = streams::shards(&mut client, STREAM);
    assert_eq!(rows.len() as u64, shards);
    for rows in rows.chunks(RECORDS_PER_PUT) {
        let record = |row: &streams::ShardRow| json!({"Data": "cmVzdA==", "PartitionKey": "key", "ExplicitHashKey": row.starting_hash_key});
        let records: Vec<Value> = rows.iter().map(record).collect();
        let response = client.must("PutRecords", &json!({"StreamName": STREAM, "Records": records}));
        assert_eq!(response["FailedRecordCount"], 0);
        let results = response["Records"].as_array().expect("Records is a list");
        for (row, response) in rows.iter().zip(results) {
            assert_eq!(response["ShardId"], row.id, "a record at a range's start goes into that shard");
        }
    }
}

/// Leaves the node idle for `time`, then prints and checks its resource use.
fn idle(node: &Node, time: Duration) {
    let (before, started) = (usage::cpu_time(node.pid()), Instant::now());
    let threads_before = usage::cpu_time_by_thread(node.pid());
    let mut resident_max = usage::resident_bytes(node.pid());
    deadline::pass(time, || resident_max = resident_max.max(usage::resident_bytes(node.pid())));
    let used = usage::cpu_time(node.pid()) - before;
    let share = used.as_secs_f64() / started.elapsed().as_secs_f64();
    settings::report(&format!(
        "idle for {:.0} s: {:.2} % of a core, {:.1} MB resident at most",
        started.elapsed().as_secs_f64(),
        share * 100.0,
        resident_max as f64 / 1e6
    ));
    let mut threads = threads_of(node, &threads_before);
    threads.truncate(THREADS_SHOWN);
    settings::report(&format!("busiest threads: {threads:?}"));
    assert!(time < CHECKED_FROM || share <= CPU_SHARE_MAX, "{:.2} % of a core when idle", share * 100.0);
    assert!(resident_max <= RESIDENT_BYTES_MAX, "{resident_max} bytes resident when idle");
}

/// Returns each thread's CPU time since `before`, highest first.
fn threads_of(node: &Node, before: &[usage::ThreadTime]) -> Vec<(String, Duration)> {
    let since = |now: usage::ThreadTime| {
        let known = before.iter().find(|earlier| earlier.thread == now.thread);
        (now.name, now.time - known.map_or(Duration::ZERO, |earlier| earlier.time))
    };
    let mut times: Vec<_> = usage::cpu_time_by_thread(node.pid()).into_iter().map(since).collect();
    times.sort_by_key(|(_, time)| std::cmp::Reverse(*time));
    times
}

/// Checks a sample of the shards, including the first and the last.
fn shards_have_their_record(node: &Node, shards: u64) {
    let mut client = node.client();
    let rows = streams::shards(&mut client, STREAM);
    assert_eq!(rows.len() as u64, shards);
    for row in rows.iter().step_by(rows.len().div_ceil(200)).chain(rows.last()) {
        let records = streams::read_all(&mut client, STREAM, &row.id);
        assert_eq!(records.len(), 1, "{}", row.id);
        assert_eq!(records[0].data, b"rest");
    }
}
