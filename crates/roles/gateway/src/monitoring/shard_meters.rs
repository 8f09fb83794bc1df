//! Shard-level metrics of streams with enhanced monitoring.
//!
//! These do not use the metrics library, which never drops a series: a series here exists only while its shard exists
//! and its metric is enabled. Each node counts its own clients' traffic, so a shard's total is the sum over all nodes.

use anabranch_catalog::{ShardMap, StreamMap};
use anabranch_types::{Monotonic, ShardId, ShardMetric, ShardMetrics, StreamUid};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The counts of this node. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct ShardMeters {
    streams: Arc<Mutex<BTreeMap<StreamUid, Shards>>>,
    swept_minute: Arc<AtomicU64>,
}

type Shards = BTreeMap<ShardId, Counts>;

/// One shard's counts since each metric was enabled.
#[derive(Clone, Default)]
struct Counts {
    sums: BTreeMap<ShardMetric, u64>,
    /// The maximum iterator age of this minute and the previous one, keyed by minutes since node start. A reader at the
    /// tip thus cannot hide a lagging reader, and a departed reader ages out.
    ages_ms: BTreeMap<u64, u64>,
}

impl Counts {
    fn add(&mut self, metric: ShardMetric, more: u64) {
        *self.sums.entry(metric).or_insert(0) += more;
    }

    fn observe_age(&mut self, age_ms: u64, now: Monotonic) {
        self.expire_ages(now);
        let largest = self.ages_ms.entry(minute(now)).or_insert(0);
        *largest = age_ms.max(*largest);
    }

    fn expire_ages(&mut self, now: Monotonic) {
        self.ages_ms.retain(|then, _| then + 1 >= minute(now));
    }

    /// Drops the metrics that are not in `metrics`.
    fn keep(&mut self, metrics: ShardMetrics) {
        self.sums.retain(|metric, _| metrics.contains(*metric));
        if !metrics.contains(ShardMetric::IteratorAgeMilliseconds) {
            self.ages_ms.clear();
        }
    }

    fn is_empty(&self) -> bool {
        self.sums.is_empty() && self.ages_ms.is_empty()
    }

    fn value(&self, metric: ShardMetric) -> Option<u64> {
        if metric == ShardMetric::IteratorAgeMilliseconds {
            return self.ages_ms.values().max().copied();
        }
        self.sums.get(&metric).copied()
    }
}

fn minute(now: Monotonic) -> u64 {
    now.since_start().as_secs() / 60
}

impl ShardMeters {
    /// Counts samples of enabled metrics.
    pub fn count(
        &self,
        map: &StreamMap,
        shard: ShardId,
        samples: impl Iterator<Item = (ShardMetric, u64)>,
        now: Monotonic,
    ) {
        let mut streams = self.streams.lock();
        let counts = streams.entry(map.stream.uid).or_default().entry(shard).or_default();
        for (metric, value) in samples {
            match metric {
                ShardMetric::IteratorAgeMilliseconds => counts.observe_age(value, now),
                _ => counts.add(metric, value),
            }
        }
        counts.keep(map.shard_metrics());
    }

    /// Drops the counts of deleted streams and expired shards once a minute, because a node may never be scraped.
    pub fn sweep(&self, map: &ShardMap, now: Monotonic) {
        if self.swept_minute.fetch_max(minute(now), Ordering::Relaxed) < minute(now) {
            self.collect_series(map, now);
        }
    }

    /// Renders the enabled metrics of existing shards as Prometheus text. All other counts are dropped, so a metric
    /// restarts at zero when it is enabled again.
    pub fn render(&self, map: &ShardMap, now: Monotonic) -> String {
        let series = self.collect_series(map, now);

        let mut text = String::new();
        for metric in ShardMetric::ALL {
            let Exposed { name, kind, help } = exposed(metric);
            let of_metric =
                series.iter().filter_map(|(labels, counts)| counts.value(metric).map(|count| (labels, count)));
            for (nth, (labels, count)) in of_metric.enumerate() {
                if nth == 0 {
                    push(&mut text, format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
                }
                if metric == ShardMetric::IteratorAgeMilliseconds {
                    // Prometheus durations are in seconds.
                    push(&mut text, format_args!("{name}{{{labels}}} {}\n", count as f64 / 1_000.0));
                } else {
                    push(&mut text, format_args!("{name}{{{labels}}} {count}\n"));
                }
            }
        }
        text
    }

    /// Copies the series to export, and drops the rest. Only this step holds the lock that puts and reads need.
    fn collect_series(&self, map: &ShardMap, now: Monotonic) -> Vec<(String, Counts)> {
        let mut series = Vec::new();
        self.streams.lock().retain(|uid, shards| {
            let Some(stream) = map.stream(*uid) else { return false };
            shards.retain(|shard, counts| {
                counts.keep(stream.shard_metrics());
                counts.expire_ages(now);
                let is_shown = !counts.is_empty() && stream.shard(*shard).is_some();
                if is_shown {
                    series.push((format!("stream=\"{}\",shard=\"{shard}\"", stream.stream.name), counts.clone()));
                }
                is_shown
            });
            !shards.is_empty()
        });
        series
    }
}

fn push(text: &mut String, what: std::fmt::Arguments<'_>) {
    text.write_fmt(what).expect("writing to a String cannot fail");
}

/// A metric's Prometheus metadata.
struct Exposed {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
}

fn exposed(metric: ShardMetric) -> Exposed {
    let (name, kind, help) = match metric {
        ShardMetric::IncomingBytes => {
            ("anabranch_shard_incoming_bytes_total", "counter", "Data and key bytes written to the shard.")
        }
        ShardMetric::IncomingRecords => {
            ("anabranch_shard_incoming_records_total", "counter", "Records written to the shard.")
        }
        ShardMetric::OutgoingBytes => {
            ("anabranch_shard_outgoing_bytes_total", "counter", "Data and key bytes read from the shard.")
        }
        ShardMetric::OutgoingRecords => {
            ("anabranch_shard_outgoing_records_total", "counter", "Records read from the shard.")
        }
        ShardMetric::WriteProvisionedThroughputExceeded => (
            "anabranch_shard_write_throughput_exceeded_total",
            "counter",
            "Records throttled by the shard's write limits.",
        ),
        ShardMetric::ReadProvisionedThroughputExceeded => {
            ("anabranch_shard_read_throughput_exceeded_total", "counter", "Reads throttled by the shard's read limits.")
        }
        ShardMetric::IteratorAgeMilliseconds => (
            "anabranch_shard_iterator_age_seconds",
            "gauge",
            "Maximum lag of a read behind the shard's newest record, over the last one to two minutes.",
        ),
    };
    Exposed { name, kind, help }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_of_a_deleted_stream_go_without_a_scrape() {
        let meters = ShardMeters::default();
        let mut counts = Counts::default();
        counts.add(ShardMetric::IncomingBytes, 1);
        meters.streams.lock().insert(StreamUid(1), Shards::from([(ShardId(0), counts)]));
        let kept = [59, 60].map(|second| {
            meters.sweep(&ShardMap::default(), Monotonic::from_secs(second));
            meters.streams.lock().len()
        });
        assert_eq!(kept, [1, 0]);
    }
}
