//! Shard-level metrics exist only while they are enabled.

use super::world::{ScriptedReads, World, context, named};
use anabranch_cluster::{NodeError, ReadReply, RecordOut};
use anabranch_service::{
    DisableEnhancedMonitoring, EnableEnhancedMonitoring, ErrorCode, IteratorStart, Kinesis, PutEntry, PutRecord,
    RequestContext,
};
use anabranch_types::{PartitionKey, RequestId, ShardMetric, ShardMetrics, Timestamp};
use bytes::Bytes;
use std::time::Duration;

fn call(request: u128) -> RequestContext {
    RequestContext { request_id: RequestId(request), ..context() }
}

async fn enable(
    world: &World,
    request: u128,
    metrics: ShardMetrics,
) -> Result<(ShardMetrics, ShardMetrics), ErrorCode> {
    let request = (call(request), EnableEnhancedMonitoring { stream: named("orders"), metrics });
    let output = world.gateway.enable_enhanced_monitoring(&request.0, request.1).await;
    output.map(|output| (output.before, output.after)).map_err(|error| error.code)
}

async fn disable(world: &World, request: u128, metrics: ShardMetrics) -> (ShardMetrics, ShardMetrics) {
    let request = (call(request), DisableEnhancedMonitoring { stream: named("orders"), metrics });
    let output = world.gateway.disable_enhanced_monitoring(&request.0, request.1).await.expect("an active stream");
    (output.before, output.after)
}

/// Writes 11 bytes.
async fn put(world: &World) {
    let partition_key = PartitionKey::new("k".to_owned()).expect("valid");
    let entry = PutEntry { data: Bytes::from_static(b"ten bytes!"), partition_key, explicit_hash_key: None };
    let request = PutRecord { stream: named("orders"), entry, above: None };
    world.gateway.put_record(&context(), request).await.expect("stored");
}

/// The rendered series, without HELP and TYPE lines.
fn shown(world: &World) -> Vec<String> {
    let text = world.gateway.shard_metrics()();
    text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

fn sample(name: &str, value: &str) -> String {
    format!("anabranch_shard_{name}{{stream=\"orders\",shard=\"shardId-000000000000\"}} {value}")
}

#[tokio::test(start_paused = true)]
async fn writes_are_counted_while_their_metrics_are_enabled() {
    let mut world = World::new();
    world.active("orders", 1);
    put(&world).await;
    assert_eq!(shown(&world), Vec::<String>::new());

    let bytes = ShardMetrics::from_iter([ShardMetric::IncomingBytes]);
    assert_eq!(enable(&world, 1, bytes).await, Ok((ShardMetrics::NONE, bytes)));
    put(&world).await;
    put(&world).await;
    assert_eq!(shown(&world), [sample("incoming_bytes_total", "22")]);

    assert_eq!(enable(&world, 2, ShardMetrics::ALL).await, Ok((bytes, ShardMetrics::ALL)));
    put(&world).await;
    let all = [
        sample("incoming_bytes_total", "33"),
        sample("incoming_records_total", "1"),
        sample("write_throughput_exceeded_total", "0"),
    ];
    assert_eq!(shown(&world), all);

    assert_eq!(disable(&world, 3, bytes).await, (ShardMetrics::ALL, ShardMetrics::ALL - bytes));
    assert_eq!(shown(&world), all[1..]);
    disable(&world, 4, ShardMetrics::ALL).await;
    assert_eq!(shown(&world), Vec::<String>::new());
    enable(&world, 5, bytes).await.expect("active");
    assert_eq!(shown(&world), Vec::<String>::new(), "disabled metrics are dropped");
}

#[tokio::test(start_paused = true)]
async fn successful_and_throttled_reads_are_counted() {
    let record = || RecordOut {
        counter: ScriptedReads::TIP,
        arrival: Timestamp::EPOCH,
        partition_key: Some(Bytes::from_static(b"k")),
        data: Bytes::from_static(b"ten bytes!"),
    };
    let reads = ScriptedReads::scripted(move |nth, request| {
        let reply = ReadReply {
            records: [record()].into_iter().collect(),
            next: request.from,
            millis_behind_latest: 1_500,
            ended: false,
            trimmed: None,
        };
        let throttled = NodeError::Throttled { bucket: ScriptedReads::BUCKET, retry_after: Duration::from_secs(1) };
        (Duration::ZERO, if nth == 1 { Err(throttled) } else { Ok(reply) })
    });
    let mut world = World::over(reads);
    world.active("orders", 1);
    enable(&world, 1, ShardMetrics::ALL).await.expect("active");
    let iterator = world.iterator("orders", IteratorStart::Latest).await.expect("a place");
    world.read(&iterator).await.expect("a record");
    assert_eq!(world.read(&iterator).await, Err(ErrorCode::ProvisionedThroughputExceeded));
    let expected = [
        sample("outgoing_bytes_total", "11"),
        sample("outgoing_records_total", "1"),
        sample("read_throughput_exceeded_total", "1"),
        sample("iterator_age_seconds", "1.5"),
    ];
    assert_eq!(shown(&world), expected);
    world.delete("orders");
    assert_eq!(shown(&world).len(), 4, "its records are still being dropped");
}

#[tokio::test(start_paused = true)]
async fn iterator_age_reports_the_slowest_recent_reader() {
    let reads = ScriptedReads::scripted(|nth, request| {
        let millis_behind_latest = if nth == 0 { 90_000 } else { 0 };
        (
            Duration::ZERO,
            Ok(ReadReply {
                records: Default::default(),
                next: request.from,
                millis_behind_latest,
                ended: false,
                trimmed: None,
            }),
        )
    });
    let mut world = World::over(reads);
    world.active("orders", 1);
    let age = ShardMetrics::from_iter([ShardMetric::IteratorAgeMilliseconds]);
    enable(&world, 1, age).await.expect("active");
    let iterator = world.iterator("orders", IteratorStart::Latest).await.expect("a place");
    world.read(&iterator).await.expect("it lags");
    world.read(&iterator).await.expect("it is at the tip");
    assert_eq!(shown(&world), [sample("iterator_age_seconds", "90")]);
    world.pass(Duration::from_secs(120)).await;
    assert_eq!(shown(&world), Vec::<String>::new());
    world.read(&iterator).await.expect("it is at the tip");
    assert_eq!(shown(&world), [sample("iterator_age_seconds", "0")]);
}
