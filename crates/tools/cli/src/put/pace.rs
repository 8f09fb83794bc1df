//! Keeps the backlog of `put` short, and reports throttling.

use crate::output::note;
use anabranch_client::proto::{LimitsMode, MeasureShardLoadRequest};
use anabranch_client::{Client, Producer, stream_ref};
use indicatif::ProgressBar;
use std::time::{Duration, Instant};

/// A shard accepts about 1,000 records or 1,000 KiB a second. A record costs one unit, and one for each whole KiB.
const UNIT_BYTES: usize = 1_024;
/// Two seconds of one shard.
const BACKLOG_MIN: usize = 2_000;
const PERIOD: Duration = Duration::from_secs(1);
/// A record that waits this long may be throttled.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn cost(data: &[u8]) -> usize {
    1 + data.len() / UNIT_BYTES
}

/// Limits the unwritten records to what the stream has accepted in the last one or two seconds. An interruption
/// waits for them, and the producer's buffer alone holds nearly a minute of one shard.
pub(super) struct Backlog {
    pending: usize,
    /// What was written in the previous period and in the current one.
    written: [usize; 2],
    period_start: Instant,
}

impl Backlog {
    pub fn new() -> Self {
        Backlog { pending: 0, written: [0; 2], period_start: Instant::now() }
    }

    pub fn has_space(&self) -> bool {
        self.pending < BACKLOG_MIN.max(self.recently_written())
    }

    pub fn recently_written(&self) -> usize {
        self.written[0] + self.written[1]
    }

    pub fn add(&mut self, cost: usize) {
        self.pending += cost;
    }

    pub fn remove(&mut self, cost: usize) {
        if self.period_start.elapsed() >= PERIOD {
            self.written = [self.written[1], 0];
            self.period_start = Instant::now();
        }
        self.pending -= cost;
        self.written[1] += cost;
    }
}

/// The options that decide which remedies for throttling can help.
pub(super) struct Options<'a> {
    pub stream: &'a str,
    pub is_aggregated: bool,
    pub has_one_key: bool,
}

/// Reports throttling once. The server retries throttled records by itself, so only the shards' load shows it.
pub(super) async fn report_throttling(client: &Client, producer: &Producer, bar: &ProgressBar, options: Options<'_>) {
    let stream = options.stream;
    let mut buffered = 0;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let metrics = producer.metrics();
        let finished = metrics.records_stored + metrics.records_failed;
        let is_waiting = finished < std::mem::replace(&mut buffered, finished + metrics.records_pending);
        if is_waiting && is_throttled(client, stream).await {
            break;
        }
    }
    let metrics = producer.metrics();
    let are_small = metrics.bytes_stored < metrics.records_stored * UNIT_BYTES as u64;
    let aggregate = if are_small && !options.is_aggregated { "use --aggregate, or " } else { "" };
    let spread = match options.has_one_key {
        true => "spread the records over more shards, which --key prevents".to_owned(),
        false => format!("add shards with `anabranch stream scale {stream} --shards N`"),
    };
    let limits = client.describe_stream(stream).await.ok().and_then(|summary| summary.limits);
    let limit = match limits.map(|limits| limits.mode()) {
        Some(LimitsMode::Custom) => format!("`anabranch stream limits {stream}` shows what a shard accepts"),
        _ => "a shard accepts 1,000 records or 1 MiB per second".to_owned(),
    };
    bar.suspend(|| {
        note(&format!("put is throttled and continues more slowly: {limit}. For more speed, {aggregate}{spread}"))
    });
}

pub(crate) async fn is_throttled(client: &Client, stream: &str) -> bool {
    let Ok(connection) = client.connect().await else { return false };
    let loads = connection.streams().measure_shard_load(MeasureShardLoadRequest { stream: stream_ref(stream) }).await;
    loads.is_ok_and(|loads| loads.get_ref().shards.iter().any(|shard| shard.throttled_per_second > 0))
}
