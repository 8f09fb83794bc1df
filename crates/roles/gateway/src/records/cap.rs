//! Throttles the puts of a stream that has reached its cap (docs/internals/design/retention.md#changing-the-period).
//!
//! Each measurement below the cap lets this gateway send one allowance. The overshoot is therefore bounded in bytes,
//! at any rate, and a stream without puts costs nothing.

mod ledger;

use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{StreamSize, measure_stream};
use anabranch_service::{ApiError, messages};
use anabranch_types::{GroupId, StreamUid};
use ledger::{Accuracy, Ledger, Measurement, Need, RECHECK_INTERVAL};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;

const USED: &str = "anabranch_gateway_stream_cap_used_ratio";
/// Only this many streams get a series, the fullest ones.
const SERIES_MAX: usize = 1_000;

/// The capped streams that this gateway has written to.
pub(crate) type Caps = Arc<Mutex<BTreeMap<StreamUid, Arc<CappedStream>>>>;

#[derive(Default)]
pub(crate) struct CappedStream {
    ledger: Mutex<Ledger>,
    /// Locked during a measurement.
    size: tokio::sync::Mutex<StreamSize>,
}

/// Returns the stream's state if it has a cap. The caller must charge the bytes that it sends.
///
/// # Errors
/// `ProvisionedThroughputExceeded` at the cap.
pub(super) async fn admit(gateway: &Gateway, map: &StreamMap) -> Result<Option<Arc<CappedStream>>, ApiError> {
    let Some(cap) = gateway.cap_of(map) else { return Ok(None) };
    let stream = gateway.capped_stream(map.stream.uid);

    let (need, seen) = {
        let ledger = stream.ledger.lock();
        (ledger.need(cap.get(), gateway.env.clock.monotonic()), ledger.measurements)
    };
    let size = match need {
        Need::Nothing => None,
        Need::Refresh => stream.size.try_lock().ok(),
        Need::Measurement => Some(stream.size.lock().await),
    };
    // Puts that wait together share a measurement.
    if let Some(mut size) = size.filter(|_| stream.ledger.lock().measurements == seen) {
        Box::pin(stream.measure(gateway, map, &mut size)).await;
    }

    if stream.ledger.lock().stored_bytes() >= cap.get() {
        let is_tiered = map.stream.tiering.local_retention().is_some();
        let at_cap = if is_tiered { messages::tiered_stream_at_cap } else { messages::stream_at_cap };
        return Err(at_cap(&map.stream.name, map.stream.account, cap).with_retry_after(RECHECK_INTERVAL));
    }
    Ok(Some(stream))
}

impl CappedStream {
    pub(super) fn charge(&self, bytes: usize) {
        self.ledger.lock().sent_bytes += bytes as u64;
    }

    async fn measure(&self, gateway: &Gateway, stream: &StreamMap, size: &mut StreamSize) {
        let view = gateway.view.load();
        let stream = view.map.stream(stream.stream.uid).map_or(stream, |newest| &**newest);
        let sent_before = self.ledger.lock().sent_bytes;
        *size = measure_stream(&gateway.router, &view.map, stream, size).await;
        let can_grow = |groups: &[GroupId]| groups.iter().any(|group| view.map.is_available(*group));
        let accuracy = if can_grow(&size.silent) {
            Accuracy::Incomplete
        } else if can_grow(&size.leaderless) {
            Accuracy::Lagging
        } else {
            Accuracy::Exact
        };
        let at = gateway.env.clock.monotonic();
        self.ledger.lock().record(Measurement { bytes: size.bytes(), accuracy, sent_before, at });
    }
}

impl Gateway {
    /// The cap in force.
    pub(crate) fn cap_of(&self, map: &StreamMap) -> Option<NonZeroU64> {
        map.stream.cap.or(self.options.stream_cap_bytes)
    }

    fn capped_stream(&self, uid: StreamUid) -> Arc<CappedStream> {
        let mut streams = self.caps.lock();
        if streams.len().is_power_of_two() && !streams.contains_key(&uid) {
            let view = self.view.load();
            streams.retain(|uid, _| view.map.stream(*uid).is_some());
        }
        Arc::clone(streams.entry(uid).or_default())
    }

    /// Returns a function that renders how full the capped streams with recent puts are, as Prometheus text.
    pub fn cap_metrics(&self) -> impl Fn() -> String + Send + Sync + use<> {
        let caps = Arc::clone(&self.caps);
        let view = self.view.clone();
        let clock = Arc::clone(&self.env.clock);
        let default = self.options.stream_cap_bytes;

        move || {
            let view = view.load();
            let streams = caps.lock().clone();
            let used = streams.iter().filter_map(|(uid, capped)| {
                let stream = &view.map.stream(*uid)?.stream;
                let bytes = capped.ledger.lock().recent_bytes(clock.monotonic())?;
                Some((&stream.name, bytes as f64 / stream.cap.or(default)?.get() as f64))
            });
            let mut used: Vec<_> = used.collect();
            if used.is_empty() {
                return String::new();
            }

            used.sort_by(|one, other| other.1.total_cmp(&one.1));
            let lines =
                used.iter().take(SERIES_MAX).map(|(name, ratio)| format!("{USED}{{stream=\"{name}\"}} {ratio}\n"));
            let lines = lines.collect::<Vec<_>>().concat();
            format!("# HELP {USED} The stream's stored bytes divided by its cap.\n# TYPE {USED} gauge\n{lines}")
        }
    }
}
