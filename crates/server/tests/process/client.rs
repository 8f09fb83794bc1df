//! The Rust client and its examples against a real node.

#[path = "../../../client/examples/consume.rs"]
mod consume;
#[path = "../../../client/examples/produce.rs"]
mod produce;
#[path = "../../../client/examples/read.rs"]
mod read;

use crate::harness::node::Node;
use anabranch_client::*;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// Set in the process that runs the examples.
const IS_CHILD: &str = "RUN_CLIENT_EXAMPLES";

/// The examples read a variable and print, so the test runs itself again as a child process.
#[test]
fn the_examples_write_read_and_consume_three_records() {
    if std::env::var_os(IS_CHILD).is_some() {
        return produce::main().and_then(|()| read::main()).and_then(|()| consume::main()).expect("the examples run");
    }
    let data = TempDir::new().expect("a directory");
    let mut node = Node::start(data.path(), &[]);
    let mut child = Command::new(std::env::current_exe().expect("the test's path"));
    child.args(["client::the_examples", "--nocapture", "--quiet"]).env_clear().env(IS_CHILD, "1");
    child.envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)));
    let output = child.env("ANABRANCH_ENDPOINT", format!("http://{}", node.ready())).output().expect("it starts");
    let pages = |verb| ["home", "cart", "pay"].map(|page| format!("{verb} alice {page}\n")).concat();
    let expected = "stored in shardId-000000000000\n".repeat(3) + &pages("read") + &pages("processed");
    assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains(&expected), "{output:?}");
    node.stop();
}

fn start() -> (Node, Client, TempDir) {
    let data = TempDir::new().expect("a directory");
    let mut node = Node::start(data.path(), &["--no-limits", "--stream", "s:2"]);
    let client = Client::new(ClientConfig::new([format!("http://{}", node.ready())])).expect("a client");
    (node, client, data)
}

/// Writes records with the data 0 to `count` - 1, padded to `bytes`, to the shard of `hash_key`.
async fn put(producer: &Producer, hash_key: u128, count: usize, bytes: usize) {
    for number in 0..count {
        let mut data = number.to_string().into_bytes();
        data.resize(bytes, b' ');
        let record = UserRecord { explicit_hash_key: Some(hash_key), ..UserRecord::new("key", data) };
        producer.put(record).await.expect("a valid record");
    }
    producer.try_flush().await.expect("stored");
    assert_eq!(producer.metrics().records_failed, 0);
}

async fn take(lease: &mut Lease, count: usize) -> Vec<Record> {
    let mut records = Vec::new();
    while records.len() < count {
        let Ok(Event::Records(batch)) = lease.next().await else { panic!("no records after {}", records.len()) };
        records.extend(batch.records);
    }
    records
}

fn numbers(records: &[Record]) -> Vec<usize> {
    records.iter().map(|record| String::from_utf8_lossy(&record.data).trim().parse().expect("a number")).collect()
}

async fn two_leases(consumer: &mut Consumer) -> [Lease; 2] {
    let mut leases = [consumer.next_lease().await.expect("a lease"), consumer.next_lease().await.expect("a lease")];
    leases.sort_by(|a, b| a.shard_id().cmp(b.shard_id()));
    leases
}

#[tokio::test]
async fn a_paused_shard_does_not_stop_the_others_and_misses_nothing() {
    let (_node, client, _data) = start();
    let mut config = ConsumerConfig::new("s", "group");
    config.shard_buffer_bytes = 1_000;
    let mut consumer = Consumer::join(&client, config).await.expect("it joins");
    let [mut paused, mut active] = two_leases(&mut consumer).await;
    let producer = Producer::new(&client, ProducerConfig::new("s"));
    // More than the queue, the transport and the server can hold for the paused shard.
    put(&producer, 0, 60, 100_000).await;
    put(&producer, u128::MAX, 60, 100_000).await;
    assert_eq!(numbers(&take(&mut active, 60).await), Vec::from_iter(0..60));
    assert_eq!(numbers(&take(&mut paused, 60).await), Vec::from_iter(0..60));
    put(&producer, 0, 1, 10).await;
    assert_eq!(numbers(&take(&mut paused, 1).await), [0]);
}

#[tokio::test]
async fn a_handover_continues_inside_an_aggregated_record() {
    let (_node, client, _data) = start();
    let mut config = ProducerConfig::new("s");
    (config.aggregate, config.max_buffer_time) = (true, Duration::MAX);
    let producer = Producer::new(&client, config);
    put(&producer, u128::MAX, 5, 10).await;
    assert_eq!(producer.metrics().kinesis_records_stored, 1);

    let mut first = Consumer::join(&client, ConsumerConfig::new("s", "group")).await.expect("it joins");
    let [mut kept, mut moved] = two_leases(&mut first).await;
    let processed = take(&mut moved, 5).await[2].position();
    moved.mark_processed(processed.clone());
    let mut second = Consumer::join(&client, ConsumerConfig::new("s", "group")).await.expect("it joins");
    assert_eq!(moved.next().await, Ok(Event::HandoverRequested));
    drop(moved);
    let mut lease = second.next_lease().await.expect("a lease");
    assert_eq!(lease.initial_checkpoint(), Some(&processed));
    assert_eq!(numbers(&take(&mut lease, 2).await), [3, 4]);

    let release = async {
        assert_eq!(kept.next().await, Ok(Event::ShutdownRequested));
        kept.release().await
    };
    assert_eq!(tokio::join!(first.shutdown(Duration::MAX), release), (Ok(()), Ok(())));
    assert_eq!(second.next_lease().await.expect("a lease").shard_id(), "shardId-000000000000");
}

#[tokio::test]
async fn max_records_bounds_a_batch_inside_an_aggregated_record() {
    let (_node, client, _data) = start();
    let mut config = ProducerConfig::new("s");
    config.aggregate = true;
    config.max_buffer_time = Duration::MAX;
    put(&Producer::new(&client, config), 0, 5, 10).await;

    let mut config = ConsumerConfig::new("s", "group");
    config.max_records = std::num::NonZeroU32::new(2);
    let mut consumer = Consumer::join(&client, config).await.expect("it joins");
    let [mut lease, _idle] = two_leases(&mut consumer).await;
    for batch in [&[0, 1][..], &[2, 3], &[4]] {
        assert_eq!(numbers(&take(&mut lease, 1).await), batch);
    }
}

#[tokio::test]
async fn a_missing_stream_fails_records_unless_they_are_retried_forever() {
    let (_node, client, _data) = start();
    let mut config = ProducerConfig::new("later");
    let limited = Producer::new(&client, config.clone());
    config.retry = Retry::Forever;
    let forever = Producer::new(&client, config);
    let waiting = forever.put(UserRecord::new("key", "data")).await.expect("a valid record");
    let failed = limited.put(UserRecord::new("key", "data")).await.expect("a valid record").await;
    assert_eq!(failed.map_err(|error| error.kind()), Err(ErrorKind::NotFound));
    client.create_stream("later", 1).await.expect("a stream");
    assert!(waiting.await.is_ok());
}

#[tokio::test]
async fn only_a_producer_that_reopens_by_name_continues_in_a_recreated_stream() {
    let (node, client, _data) = start();
    let mut config = ProducerConfig::new("s");
    let bound = Producer::new(&client, config.clone());
    config.reopen_by_name = true;
    let reopening = Producer::new(&client, config);
    let write = async |producer: &Producer, data: &'static str| {
        let receipt = producer.put(UserRecord::new("key", data)).await.expect("a valid record");
        receipt.await.map(drop).map_err(|error| error.kind())
    };
    assert_eq!([write(&bound, "0").await, write(&reopening, "1").await], [Ok(()); 2]);
    client.delete_stream("s").await.expect("a stream");
    client.create_stream("s", 1).await.expect("a free name");

    assert_eq!(write(&bound, "2").await, Err(ErrorKind::NotFound), "on the open call");
    assert_eq!(write(&bound, "3").await, Err(ErrorKind::NotFound), "on a new call");
    assert_eq!(write(&reopening, "4").await, Err(ErrorKind::NotFound));
    assert_eq!(write(&reopening, "5").await, Ok(()));
    let mut reader = Reader::open(&client, "s", Start::Oldest).await.expect("a stream");
    assert_eq!(numbers(&reader.next().await.expect("a batch").records), [5]);
    drop((bound, reopening, reader));
    node.stop();
}
