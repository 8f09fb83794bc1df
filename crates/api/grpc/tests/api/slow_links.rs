//! Unary calls whose record needs long to arrive, or to move between nodes.

use crate::fake::stored;
use crate::harness::{Harness, entry, orders};
use crate::net::Link;
use anabranch_proto::v1::PutRecordRequest;
use anabranch_proto::v1::records_client::RecordsClient;
use futures::FutureExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, duplex, split};
use tokio::time::{Instant, sleep};
use tonic::Code;

/// Puts a record of nearly 10 MiB. Returns the status and the seconds that it took.
async fn put_at(harness: &Harness, bytes_per_second: u32) -> (Code, u64) {
    let (client, near) = duplex(64 << 10);
    let (far, server) = duplex(64 << 10);
    let (mut from_client, mut to_client) = split(near);
    let (mut from_server, mut to_server) = split(far);
    tokio::spawn(Arc::clone(&harness.server).serve_connection(server));
    tokio::spawn(async move { copy(&mut from_server, &mut to_client).await });
    tokio::spawn(async move {
        let mut buffer = vec![0; 16 << 10];
        while let Ok(bytes @ 1..) = from_client.read(&mut buffer).await {
            sleep(Duration::from_secs(bytes as u64) / bytes_per_second).await;
            let _ = to_server.write_all(&buffer[..bytes]).await;
        }
    });
    let entry = Some(entry("k", &"x".repeat((10 << 20) - 1)));
    let request = PutRecordRequest { stream: orders(), entry, ..Default::default() };
    let begun = Instant::now();
    let result = RecordsClient::new(Link::over(client, 1 << 20).await).put_record(request).await;
    (result.map_or_else(|status| status.code(), |_| Code::Ok), begun.elapsed().as_secs())
}

#[tokio::test(start_paused = true)]
async fn a_put_may_arrive_at_the_minimum_rate_and_then_take_a_minute_between_nodes() {
    let harness = Harness::open();
    harness.fake.put_record.handle(|_| sleep(Duration::from_secs(60)).map(|()| Ok(stored(0, 1))).boxed());
    let begun = harness.env.clock.monotonic();
    assert_eq!(put_at(&harness, 16 << 10).await, (Code::Ok, 640 + 60));
    assert_eq!((harness.fake.contexts()[0].deadline - begun).as_secs(), 640 + 30);
}

#[tokio::test(start_paused = true)]
async fn a_put_below_the_minimum_rate_ends_and_releases_its_memory() {
    let harness = Harness::open();
    let (code, seconds) = put_at(&harness, 8 << 10).await;
    assert_eq!(code, Code::DeadlineExceeded);
    assert!(seconds <= 60, "{seconds}");
    assert_eq!(harness.memory.usage().taken_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn a_put_that_the_backend_never_completes_times_out() {
    let harness = Harness::open();
    harness.fake.put_record.hang();
    assert_eq!(put_at(&harness, 1_250_000).await.0, Code::DeadlineExceeded);
}
