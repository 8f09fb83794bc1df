//! Renders the store as Prometheus text. Metric names are fixed, and client text appears only in label values.

use crate::kinesis::{KinesisMetric, Scope, Source};
use crate::limits::EXPORT_BYTES_MAX;
use crate::metric::{Metric, Minute, Unit};
use crate::rank::Rank;
use crate::store::MetricStore;
use crate::table::Summary;
use std::cmp::Reverse;

const CLIENT: [&str; 2] = ["anabranch_client_metric", "anabranch_client_metric_max"];
const STREAM: [&str; 2] = ["anabranch_stream_metric", "anabranch_stream_metric_max"];
const QUEUE: [&str; 2] = ["anabranch_queue_metric", "anabranch_queue_metric_max"];
const SERIES: &str = "anabranch_cloudwatch_series";
const OMITTED: &str = "anabranch_cloudwatch_omitted_series";
const DROPPED: &str = "anabranch_cloudwatch_dropped_samples_total";

impl MetricStore {
    /// Renders the client and stream metrics, and the size of each table. Deleted sources are left out.
    pub fn render(&self, now: Minute) -> String {
        self.sweep(now);
        let mut text = String::new();
        let mut clients = self.clients.lock().summaries(now);
        clients.sort_by_key(|(.., summary)| position(summary));
        let clients = clients.into_iter().map(|(metric, unit, summary)| (client_labels(&metric, unit), summary));
        let clients_omitted = push_series(&mut text, CLIENT, "Samples that clients sent with PutMetricData.", clients);
        let mut kinesis = self.streams.lock().summaries(now);
        let exists = self.existing();
        kinesis.retain(|(source, ..)| exists(source));
        kinesis.sort_by_key(|(.., summary)| position(summary));
        let (queues, streams): (Vec<_>, Vec<_>) =
            kinesis.into_iter().partition(|(source, ..)| matches!(source, Source::Queue(..)));
        let [queues, streams] = [queues, streams].map(|series| series.into_iter().map(kinesis_series));
        let streams_omitted = push_series(&mut text, STREAM, "Samples of a stream's AWS/Kinesis metrics.", streams)
            + push_series(&mut text, QUEUE, "Samples of a queue's AWS/Kinesis metrics.", queues);

        let [streams, shards] = [&self.streams, &self.shards].map(|table| {
            let table = table.lock();
            (table.len, table.dropped)
        });
        let clients = self.clients.lock();
        let tables = [(clients.len, clients.dropped), streams, shards];
        let mut push = |name: &str, kind: &str, help: &str, values: &[u64]| {
            text += &header(name, kind, help);
            for (table, value) in ["clients", "streams", "shards"].iter().zip(values) {
                text += &format!("{name}{{table=\"{table}\"}} {value}\n");
            }
        };
        push(SERIES, "gauge", "Series in memory.", &tables.map(|(series, _)| series as u64));
        push(DROPPED, "counter", "Samples that a full table did not store.", &tables.map(|(_, dropped)| dropped));
        push(OMITTED, "gauge", "Series left out of this response for its size.", &[clients_omitted, streams_omitted]);
        text
    }
}

/// Within a rank, idle sources come last. The start of a minute makes none idle, so it does not change which of them fit.
fn position(summary: &Summary) -> (Reverse<Rank>, u32) {
    (Reverse(summary.rank), summary.idle_minutes.max(1))
}

/// These names contain nothing that a label would have to escape.
fn kinesis_series((source, metric, summary): (Source, KinesisMetric, Summary)) -> (String, Summary) {
    let labels = match source {
        Source::Stream(stream, Scope::Consumer(name)) => format!(r#"stream="{stream}",consumer="{name}""#),
        Source::Stream(stream, _) => format!(r#"stream="{stream}",consumer="""#),
        Source::Queue(id, name) => format!(r#"queue="{name}",queue_id="{id}""#),
    };
    (format!(r#"{labels},metric="{}""#, metric.name()), summary)
}

fn header(name: &str, kind: &str, help: &str) -> String {
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n")
}

/// Appends a summary and a gauge of recent maxima. Returns the number of series that did not fit.
fn push_series(
    text: &mut String,
    [name, max_name]: [&str; 2],
    help: &str,
    mut series: impl ExactSizeIterator<Item = (String, Summary)>,
) -> u64 {
    let mut totals = String::new();
    let mut maxima = String::new();
    while totals.len() + maxima.len() < EXPORT_BYTES_MAX
        && let Some((labels, Summary { count, sum, maximum, .. })) = series.next()
    {
        totals += &format!("{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {count}\n");
        maxima.extend(maximum.map(|maximum| format!("{max_name}{{{labels}}} {maximum}\n")));
    }
    if !totals.is_empty() {
        text.extend([header(name, "summary", help), totals]);
    }
    if !maxima.is_empty() {
        text.extend([header(max_name, "gauge", "The largest sample of the last one to two minutes."), maxima]);
    }
    series.len() as u64
}

/// The separators of `dimensions` are percent-encoded within names and values, so that no two series share their labels.
fn client_labels(metric: &Metric, unit: Unit) -> String {
    let encoded = |text: &str| text.replace('%', "%25").replace(',', "%2C").replace('=', "%3D");
    let dimensions: Vec<_> =
        metric.dimensions().map(|(name, value)| format!("{}={}", encoded(name), encoded(value))).collect();
    // A metric has no line feed, the third character that a label would have to escape.
    let [namespace, name, dimensions] = [metric.namespace(), metric.name(), &dimensions.join(",")]
        .map(|text| text.replace('\\', r"\\").replace('"', r#"\""#));
    format!(r#"namespace="{namespace}",metric="{name}",dimensions="{dimensions}",unit="{}""#, unit.as_str())
}
