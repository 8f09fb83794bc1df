//! GetTraffic: sums per minute from the `AWS/Kinesis` metrics, for one stream or for all.
//!
//! With GetMetricData, a page would send and receive seven series for each of thousands of streams.

use crate::input::{Stream, invalid};
use crate::service::{ConsoleBackend, no_memory};
use anabranch_http::Call;
use anabranch_metric_store::{Metric, Minute, Query, Selection};
use anabranch_service::{ApiError, StreamOverview};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;

/// The nodes keep no more.
const MINUTES_MAX: u32 = 180;
/// How many of the last minutes are also returned per stream.
const RECENT_MINUTES: usize = 15;
/// The size and the memory of one query, as in GetMetricData.
const SELECTIONS_MAX: usize = 500;
const SELECTION_BYTES: usize = 64 << 10;

/// Each series, and the metric of a stream or of a registered consumer that adds to it.
const OF_STREAM: [(&str, &str); 6] = [
    ("bytesIn", "IncomingBytes"),
    ("recordsIn", "IncomingRecords"),
    ("bytesOut", "GetRecords.Bytes"),
    ("throttledWrites", "WriteProvisionedThroughputExceeded"),
    ("throttledReads", "ReadProvisionedThroughputExceeded"),
    ("deadLetters", "DeliveryToS3.FailedRecordCount"),
];
const OF_CONSUMER: (&str, &str) = ("bytesOut", "SubscribeToShardEvent.Bytes");

#[derive(Deserialize)]
pub(crate) struct GetTraffic {
    stream: Option<Stream>,
    minutes: u32,
}

/// The sums of each minute, ending with the current one. A series without samples is absent.
type Series = BTreeMap<&'static str, Vec<u64>>;

#[derive(Serialize)]
pub(crate) struct Traffic {
    now: u64,
    /// When this node started, and with it its metrics.
    started: u64,
    total: Series,
    streams: BTreeMap<String, Series>,
}

pub(crate) async fn get(
    backend: &dyn ConsoleBackend,
    call: &Call<'_>,
    request: GetTraffic,
) -> Result<Traffic, ApiError> {
    if !(1..=MINUTES_MAX).contains(&request.minutes) {
        return Err(invalid(format_args!("minutes must be from 1 to {MINUTES_MAX}")));
    }
    let streams = backend.streams(&call.context, request.stream.map(|stream| stream.0)).await?;
    let sources: Vec<_> = streams.iter().flat_map(sources).collect();
    let _charge = call.memory.charge(sources.len().min(SELECTIONS_MAX) * SELECTION_BYTES).map_err(|_| no_memory())?;
    let now = call.env.now();
    let end = Minute(Minute::of(now).0 + 1);
    let start = Minute(end.0.saturating_sub(request.minutes));
    let started = now.minus(call.env.clock.monotonic().since_start()).as_millis();
    let mut traffic = Traffic { now: now.as_millis(), started, total: Series::new(), streams: BTreeMap::new() };
    for sources in sources.chunks(SELECTIONS_MAX) {
        let unit = None;
        let splits_units = false;
        let period_minutes = NonZeroU32::MIN;
        let select = |metric| Selection { metric, unit, splits_units, start, end, period_minutes };
        let query = Query::Read(sources.iter().map(|source| select(source.2.clone())).collect());
        let reply = backend.query_metrics(&call.context, "GetMetricData", query).await?;
        for ((stream, name, _), points) in sources.iter().zip(reply.points) {
            for ((minute, _), point) in points {
                let age = (end.0 - 1 - minute.0) as usize;
                add(&mut traffic.total, name, request.minutes as usize, age, point.sum);
                if age < RECENT_MINUTES {
                    add(traffic.streams.entry(stream.to_string()).or_default(), name, RECENT_MINUTES, age, point.sum);
                }
            }
        }
    }
    Ok(traffic)
}

/// The metrics of a stream, each with the stream's name and its series.
fn sources(stream: &StreamOverview) -> Vec<(&str, &'static str, Metric)> {
    let name = stream.name.as_str();
    let source = |(series, metric): (&'static str, &str), dimensions: &[(&str, &str)]| {
        Some((name, series, Metric::new("AWS/Kinesis", metric, dimensions).ok()?))
    };
    let own = OF_STREAM.into_iter().filter_map(|row| source(row, &[("StreamName", name)]));
    let consumers = stream.details.iter().flat_map(|details| &details.consumers);
    own.chain(consumers.filter_map(|one| source(OF_CONSUMER, &[("StreamName", name), ("ConsumerName", one.as_str())])))
        .collect()
}

fn add(series: &mut Series, name: &'static str, minutes: usize, age: usize, sum: f64) {
    series.entry(name).or_insert_with(|| vec![0; minutes])[minutes - 1 - age] += sum as u64;
}
