//! Reports the settings in which the target offers less than the source. Its owner may want that, so they stay.

use crate::mirror::Mirror;
use crate::stream::Stream;
use anabranch_client::proto::{DescribeStreamSummaryRequest, LimitsMode, StreamLimits};
use anabranch_client::stream_ref;
use anabranch_types::ShardLimits;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

const QUERY_TIME_MAX: Duration = Duration::from_secs(3);
/// Throttling is logged when it holds back records of this age.
const THROTTLED_LAG_MS: u64 = 60_000;
const THROTTLING_LOG_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(crate) struct Shortfalls {
    /// The current warning by setting.
    logged: RefCell<BTreeMap<&'static str, Option<String>>>,
    throttling_logged: Cell<Option<Instant>>,
}

impl Shortfalls {
    fn set(&self, setting: &'static str, is_short: bool, warning: &str) {
        crate::metrics::target_shortfall(setting).set(u8::from(is_short));
        let previous = self.logged.borrow_mut().insert(setting, is_short.then(|| warning.to_owned())).flatten();
        if is_short && previous.as_deref() != Some(warning) {
            tracing::warn!("{warning}");
        }
    }
}

impl Mirror {
    /// Uses the last descriptions of both streams.
    pub(crate) fn compare_settings(&self) {
        let Some(target) = self.target() else { return };
        let source = self.source.summary();
        let target = target.stream.summary.borrow();
        let warning = format!(
            "the target has a shorter retention than the source ({} of {} hours), so it deletes records earlier; use \
             IncreaseStreamRetentionPeriod on it",
            target.retention_hours, source.retention_hours
        );
        self.shortfalls.set("retention", target.retention_hours < source.retention_hours, &warning);
        let warning = format!(
            "the target has a lower maximum record size than the source ({} of {} KiB); use UpdateMaxRecordSize on it \
             before producers move",
            target.record_kib_max, source.record_kib_max
        );
        self.shortfalls.set("record_size", target.record_kib_max < source.record_kib_max, &warning);
        let warning = "the source is encrypted, but the target is not; use StartStreamEncryption on it";
        self.shortfalls.set("encryption", source.key_id.is_some() && target.key_id.is_none(), warning);
    }

    pub(crate) async fn compare_limits(&self) {
        let Some((source, target)) = self.source.stream().zip(self.target()) else { return };
        let queries = Box::pin(futures::future::join(limits(source), limits(&target.stream)));
        let Ok((Some(source), Some(target))) = tokio::time::timeout(QUERY_TIME_MAX, queries).await else { return };
        let is_lower = rates(target).into_iter().zip(rates(source)).any(|(target, source)| target < source);
        let warning = "the target has lower shard limits than the source, so the copy can fall behind; compare them \
                       with `anabranch stream limits`";
        self.shortfalls.set("limits", is_lower, warning);
    }

    /// Covers the limits that cannot be queried, such as those of the nodes' configuration.
    pub(crate) fn note_throttling(&self, arrival_ms: u64) {
        let is_behind = self
            .source
            .stream()
            .is_some_and(|source| source.endpoint.now_ms().saturating_sub(arrival_ms) > THROTTLED_LAG_MS);
        let logged = &self.shortfalls.throttling_logged;
        if is_behind && logged.get().is_none_or(|at| at.elapsed() > THROTTLING_LOG_INTERVAL) {
            logged.set(Some(Instant::now()));
            tracing::warn!(
                "the target's write limits delay the copy; on a node, `anabranch stream limits` raises them"
            );
        }
    }
}

/// Only gRPC has a node's limits. `None` if the route does not carry it, or the user lacks the permission.
async fn limits(stream: &Stream) -> Option<StreamLimits> {
    let endpoint = &stream.endpoint;
    if !endpoint.is_anabranch.get() {
        return Some(StreamLimits::default());
    }
    if endpoint.config.proxies().cover(endpoint.url()) {
        return None;
    }
    let client = endpoint.grpc().await.ok()?;
    let request = DescribeStreamSummaryRequest { stream: stream_ref(&stream.name) };
    let response =
        client.call_once(request, |c, request| async move { c.streams().describe_stream_summary(request).await });
    response.await.ok()?.limits
}

fn rates(own: StreamLimits) -> [u64; 5] {
    let aws = ShardLimits::default();
    let rates = [
        (own.write_bytes_per_second, aws.write_bytes_per_second),
        (own.write_records_per_second, aws.write_records_per_second),
        (own.read_bytes_per_second, aws.read_bytes_per_second),
        (own.read_calls_per_second, aws.read_calls_per_second),
        (own.consumer_read_bytes_per_second, aws.consumer_read_bytes_per_second),
    ];
    rates.map(
        |(rate, aws)| if own.mode() == LimitsMode::Off { u64::MAX } else { NonZeroU64::new(rate).unwrap_or(aws).get() },
    )
}
