//! The facts of the catalog that the alert rules combine with lags, as Prometheus gauges.

use crate::gateway::Gateway;
use anabranch_catalog::ShardMap;
use anabranch_types::{AttachmentKind, GroupId};
use std::collections::BTreeMap;

/// A Prometheus gauge, with its series by their labels.
pub(crate) struct Gauge {
    name: &'static str,
    help: &'static str,
    series: BTreeMap<String, f64>,
}

impl Gauge {
    pub fn new(name: &'static str, help: &'static str) -> Self {
        Gauge { name, help, series: BTreeMap::new() }
    }

    /// `labels` is not escaped. Streams of two accounts can share their labels, and the larger value then stays.
    pub fn set(&mut self, labels: String, value: f64) {
        self.series.entry(labels).and_modify(|old| *old = old.max(value)).or_insert(value);
    }

    /// Empty without series.
    pub fn render(&self) -> String {
        let Gauge { name, help, series } = self;
        if series.is_empty() {
            return String::new();
        }
        let lines: Vec<_> = series.iter().map(|(labels, value)| format!("{name}{{{labels}}} {value}\n")).collect();
        format!("# HELP {name} {help}\n# TYPE {name} gauge\n{}", lines.concat())
    }
}

impl Gateway {
    /// Returns a function that renders the retention, consumers and queues of streams as Prometheus text. It covers
    /// those for whose first shard's group `leads` is true, so that one node reports each stream.
    pub fn catalog_metrics<L>(&self, leads: L) -> impl Fn() -> String + Send + Sync + use<L>
    where
        L: Fn(GroupId) -> bool + Send + Sync,
    {
        let view = self.view.clone();
        move || render(&view.load().map, &leads)
    }
}

fn render(catalog: &ShardMap, leads: &dyn Fn(GroupId) -> bool) -> String {
    let mut retention = Gauge::new("anabranch_stream_retention_seconds", "The stream's retention period.");
    let mut consumers = Gauge::new("anabranch_stream_consumer_info", "1 for each registered consumer.");
    let mut queues = Gauge::new("anabranch_queue_info", "1 for each queue, with its stream.");

    for map in catalog.streams().filter(|map| map.shards().first().is_some_and(|shard| leads(shard.group))) {
        let stream = format!(r#"stream="{}""#, map.stream.name);
        for consumer in map.consumers() {
            consumers.set(format!(r#"{stream},consumer="{}""#, consumer.name), 1.0);
        }
        for queue in map.attachments(AttachmentKind::Queue) {
            queues.set(format!(r#"{stream},queue="{}",queue_id="{}""#, queue.name, queue.id), 1.0);
        }
        retention.set(stream, map.stream.retention.as_secs_f64());
    }

    [retention, consumers, queues].map(|gauge| gauge.render()).concat()
}
