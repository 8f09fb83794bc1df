//! `anabranch shard hot STREAM`.

use crate::Connection;
use crate::admin::text::size;
use crate::args::Listing;
use crate::output::{self, counted, table, timestamp};
use crate::times::{self, StartArg};
use anabranch_client::proto::ListTopKeysRequest;
use anabranch_client::proto::list_top_keys_response::{Key, Traffic};
use anabranch_client::proto::streams_client::StreamsClient;
use anabranch_client::stream_ref;
use anabranch_client::{ErrorKind, Start};
use anyhow::Context;
use serde::Serialize;
use std::time::{SystemTime, UNIX_EPOCH};

#[derive(Serialize)]
struct Report {
    /// The arrival of the first and of the last record.
    start: Option<String>,
    end: Option<String>,
    records: u64,
    bytes: u64,
    is_estimate: bool,
    keys: Vec<TopKey>,
}

#[derive(Serialize)]
struct TopKey {
    partition_key: String,
    shard_id: String,
    records: u64,
    bytes: u64,
    percent_of_shard: f64,
    percent_of_stream: f64,
    percent_of_stream_bytes: f64,
}

pub(crate) async fn run(
    connection: Connection,
    name: &str,
    from: Option<&StartArg>,
    listing: Listing,
) -> anyhow::Result<()> {
    let client = &connection.open().await?;
    let mut start = None;
    if let Some(from) = from {
        let now = times::now(client, name).await?;
        start = Some(match from.at(now)? {
            Start::Oldest => UNIX_EPOCH,
            Start::Latest => now,
            Start::At(time) => time,
        });
    }
    let request = ListTopKeysRequest { stream: stream_ref(name), start: start.map(Into::into) };
    let top = match client
        .call(request, |c, request| async move { StreamsClient::new(c).list_top_keys(request).await })
        .await
    {
        Err(error) if error.kind() == ErrorKind::Other && error.code().is_none() => {
            return Err(error).context("the node did not accept the call, which needs Anabranch 0.8.0 or newer");
        }
        top => top?,
    };

    let total = top.total.unwrap_or_default();
    let percent = |part: u64, whole: u64| (part as f64 * 1_000.0 / whole.max(1) as f64).round() / 10.0;
    let key = |Key { partition_key, shard_id, of_key, of_shard, in_shard }| {
        let Traffic { records, bytes } = of_key.unwrap_or_default();
        TopKey {
            partition_key,
            shard_id,
            records,
            bytes,
            percent_of_shard: percent(in_shard.unwrap_or_default().records, of_shard.unwrap_or_default().records),
            percent_of_stream: percent(records, total.records),
            percent_of_stream_bytes: percent(bytes, total.bytes),
        }
    };
    let [start, end] = [top.start, top.end].map(|time| SystemTime::try_from(time?).ok().map(timestamp));
    let keys = top.keys.into_iter().map(key).collect();
    let report = Report { start, end, records: total.records, bytes: total.bytes, is_estimate: top.is_estimate, keys };
    output::list(listing, &report, to_text)
}

fn to_text(report: &Report) -> String {
    let (Some(start), Some(end)) = (&report.start, &report.end) else { return "no records have arrived".to_owned() };
    let (mark, source) = if report.is_estimate { ("~", ", estimated from a sample") } else { ("", "") };
    let records = counted(report.records, "record");
    let head = format!("{mark}{records} ({}) from {start} to {end}{source}", size(report.bytes));
    if report.keys.is_empty() {
        return format!("{head}\nno partition key stands out");
    }

    let row = |key: &TopKey| {
        let [of_shard, of_stream, of_bytes] =
            [key.percent_of_shard, key.percent_of_stream, key.percent_of_stream_bytes]
                .map(|percent| format!("{percent:.1}%"));
        let records = format!("{mark}{}", key.records);
        [key.shard_id.clone(), records, of_shard, of_stream, of_bytes, key.partition_key.clone()]
    };
    let columns = ["SHARD", "RECORDS", "OF SHARD", "OF STREAM", "OF ITS BYTES", "PARTITION KEY"];
    format!("{head}\n\n{}", table(columns, report.keys.iter().map(row)))
}
