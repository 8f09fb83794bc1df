//! `anabranch stream ls` and `anabranch stream describe`.

use super::limits::Limits;
use super::setting::span;
use super::storage::Storage;
use super::{CONCURRENT_STREAMS, HOUR_SECONDS, distribution, hours_text, range, retention_of};
use crate::admin::text::size;
use crate::args::Listing;
use crate::output::{self, cell, escape, progress, table, timestamp};
use crate::rights::if_allowed;
use anabranch_client::proto::{self, MeasureShardLoadRequest, StreamMode, StreamStatus};
use anabranch_client::{Client, ErrorKind, stream_ref};
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

#[derive(Serialize)]
struct Streams<T> {
    streams: Vec<T>,
}

/// A row of `ls --long`. It has only the summary of a stream that the caller may not describe.
#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    summary: Summary,
    #[serde(flatten)]
    settings: Option<RowSettings>,
}

#[derive(Serialize)]
struct RowSettings {
    open_shard_count: u32,
    retention_hours: u64,
    encryption_key_id: Option<String>,
    storage: Option<Storage>,
}

#[derive(Serialize)]
struct Summary {
    name: String,
    arn: String,
    status: &'static str,
    mode: &'static str,
    created: String,
}

#[derive(Serialize)]
struct Description {
    #[serde(flatten)]
    summary: Summary,
    record_distribution: &'static str,
    retention_hours: u64,
    max_record_bytes: u64,
    encryption_key_id: Option<String>,
    limits: Limits,
    storage: Option<Storage>,
    open_shard_count: u32,
    shards: Vec<Shard>,
}

#[derive(Serialize)]
struct Shard {
    shard_id: String,
    open: bool,
    parents: Vec<String>,
    starting_hash_key: String,
    ending_hash_key: String,
    /// The range as shares of the hash key space.
    #[serde(skip)]
    percent_range: String,
    load: Option<Load>,
}

#[derive(Serialize, Clone, Copy)]
struct Load {
    bytes_per_second: u64,
    records_per_second: u64,
    throttled_per_second: u64,
}

impl Summary {
    fn new(
        name: String,
        arn: String,
        status: StreamStatus,
        mode: StreamMode,
        created: Option<impl TryInto<SystemTime>>,
    ) -> Self {
        Summary {
            name,
            arn,
            status: status.as_str_name().trim_start_matches("STREAM_STATUS_"),
            mode: mode.as_str_name().trim_start_matches("STREAM_MODE_"),
            created: timestamp(created.and_then(|time| time.try_into().ok()).unwrap_or(UNIX_EPOCH)),
        }
    }
}

async fn summaries(client: &Client) -> anyhow::Result<Vec<Summary>> {
    let summary = |stream: proto::StreamSummary| {
        let status = stream.status();
        let mode = stream.mode();
        Summary::new(stream.name, stream.arn, status, mode, stream.created)
    };
    Ok(client.list_streams().await?.into_iter().map(summary).collect())
}

pub(super) async fn list(client: &Client, listing: Listing) -> anyhow::Result<()> {
    let streams = Streams { streams: summaries(client).await? };
    output::list(listing, &streams, |Streams { streams }| {
        let row = |stream: &Summary| {
            [stream.name.as_str(), stream.status, stream.mode, stream.created.as_str()].map(str::to_owned)
        };
        table(["NAME", "STATUS", "MODE", "CREATED"], streams.iter().map(row))
    })
}

pub(super) async fn list_long(client: &Client, listing: Listing) -> anyhow::Result<()> {
    let summaries = summaries(client).await?;
    let bar = progress("{wide_bar} {pos}/{len} streams", Some(summaries.len() as u64));
    let rows = stream::iter(summaries).map(|summary| row(client, summary)).buffered(CONCURRENT_STREAMS);
    let rows: Vec<_> = rows.inspect(|_| bar.inc(1)).try_collect().await?;
    bar.finish_and_clear();

    output::list(listing, &Streams { streams: rows.into_iter().flatten().collect() }, |Streams { streams }| {
        let head = ["NAME", "STATUS", "MODE", "SHARDS", "RETENTION", "SIZE", "TIERED", "ENCRYPTION", "PROTECTED"];
        table(head, streams.iter().map(cells))
    })
}

/// `None` if the stream was deleted after the listing.
async fn row(client: &Client, summary: Summary) -> anyhow::Result<Option<Row>> {
    let stream = match if_allowed(client.describe_stream(&summary.name).await) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        stream => stream?,
    };
    let Some(stream) = stream else { return Ok(Some(Row { summary, settings: None })) };
    let settings = RowSettings {
        open_shard_count: stream.open_shard_count,
        retention_hours: retention_of(&stream),
        encryption_key_id: stream.encryption_key_id,
        storage: Storage::of(client, &summary.name).await,
    };
    Ok(Some(Row { summary, settings: Some(settings) }))
}

fn cells(Row { summary, settings }: &Row) -> [String; 9] {
    let settings = settings.as_ref();
    let storage = settings.and_then(|settings| settings.storage.as_ref());
    let tiered = |storage: &Storage| storage.tier.as_ref().map_or(Some(0), |tier| tier.tiered_bytes);
    [
        summary.name.clone(),
        summary.status.to_owned(),
        summary.mode.to_owned(),
        cell(settings.map(|settings| settings.open_shard_count)),
        cell(settings.map(|settings| span(settings.retention_hours * HOUR_SECONDS))),
        cell(storage.and_then(|storage| storage.stored_bytes).map(size)),
        cell(storage.and_then(tiered).map(size)),
        cell(settings.map(|settings| settings.encryption_key_id.as_deref().unwrap_or("off"))),
        cell(storage.map(|storage| if storage.protected { "yes" } else { "no" })),
    ]
}

pub(super) async fn describe(client: &Client, name: &str, listing: Listing) -> anyhow::Result<()> {
    let mut loads = loads(client, name).await;
    let stream = client.describe_stream(name).await?;
    let shards = client.list_shards(name).await?;
    let shard = |shard: proto::Shard| {
        let (start, end) = range(&shard)?;
        let percent = |key: u128| key as f64 / u128::MAX as f64 * 100.0;
        Ok(Shard {
            open: shard.ending_sequence_number.is_none(),
            parents: shard.parent_shard_id.into_iter().chain(shard.adjacent_parent_shard_id).collect(),
            starting_hash_key: start.to_string(),
            ending_hash_key: end.to_string(),
            percent_range: format!("{:.2}-{:.2}%", percent(start), percent(end)),
            load: loads.remove(&shard.shard_id),
            shard_id: shard.shard_id,
        })
    };
    let description = Description {
        summary: Summary::new(stream.name.clone(), stream.arn.clone(), stream.status(), stream.mode(), stream.created),
        record_distribution: distribution::name_of(&stream),
        retention_hours: retention_of(&stream),
        max_record_bytes: stream.max_record_bytes,
        encryption_key_id: stream.encryption_key_id,
        limits: Limits::of(stream.limits),
        storage: Storage::of(client, name).await,
        open_shard_count: stream.open_shard_count,
        shards: shards.into_iter().map(shard).collect::<anyhow::Result<_>>()?,
    };
    output::list(listing, &description, to_text)
}

/// Empty if the call fails. The other calls report the cause.
async fn loads(client: &Client, stream: &str) -> HashMap<String, Load> {
    let Ok(connection) = client.connect().await else { return HashMap::new() };
    let measured =
        connection.streams().measure_shard_load(MeasureShardLoadRequest { stream: stream_ref(stream) }).await;
    let loads = measured.into_iter().flat_map(|response| response.into_inner().shards).map(|load| {
        let proto::measure_shard_load_response::ShardLoad {
            shard_id,
            bytes_per_second,
            records_per_second,
            throttled_per_second,
        } = load;
        (shard_id, Load { bytes_per_second, records_per_second, throttled_per_second })
    });
    loads.collect()
}

fn to_text(stream: &Description) -> String {
    let Summary { name, arn, status, mode, created } = &stream.summary;
    let tier = stream.storage.as_ref().and_then(|storage| storage.tier.as_ref());
    let tiering = tier.map(|tier| format!(", {}", tier.setting(stream.retention_hours))).unwrap_or_default();
    let mut settings = vec![
        ("name", name.clone()),
        ("arn", arn.clone()),
        ("status", (*status).to_owned()),
        ("mode", (*mode).to_owned()),
        ("distribution", stream.record_distribution.to_owned()),
        ("created", created.clone()),
        ("retention", hours_text(stream.retention_hours) + &tiering),
        ("max record", format!("{} KiB", stream.max_record_bytes / 1_024)),
        ("encryption", cell(stream.encryption_key_id.as_ref())),
        ("limits", stream.limits.mode.to_owned()),
        ("stored", cell(stream.storage.as_ref().map(Storage::usage))),
    ];
    settings.extend(tier.map(|tier| ("tiered", tier.usage())));
    settings.extend(stream.storage.as_ref().and_then(Storage::expiry_delay).map(|delay| ("expiry", delay)));
    settings.extend([
        ("protected", cell(stream.storage.as_ref().map(|storage| if storage.protected { "yes" } else { "no" }))),
        ("open shards", stream.open_shard_count.to_string()),
    ]);
    let lines = settings.iter().map(|(label, value)| format!("{label:<12} {}\n", escape(value.as_bytes())));
    let settings = lines.collect::<Vec<_>>().concat();
    let percent = |load: Load| {
        let rates = stream.limits.rates?;
        let by_bytes = load.bytes_per_second.saturating_mul(100) / rates.write_bytes_per_second;
        let by_records = load.records_per_second.saturating_mul(100) / rates.write_records_per_second;
        Some(format!("{}%", by_bytes.max(by_records)))
    };
    let row = |shard: &Shard| {
        [
            shard.shard_id.clone(),
            if shard.open { "open" } else { "closed" }.to_owned(),
            shard.percent_range.clone(),
            cell(shard.load.map(|load| load.records_per_second)),
            cell(shard.load.map(|load| load.bytes_per_second / 1_024)),
            cell(shard.load.and_then(percent)),
            cell((!shard.parents.is_empty()).then(|| shard.parents.join(", "))),
        ]
    };
    let head = ["SHARD", "STATE", "HASH KEYS", "RECORDS/S", "KIB/S", "LOAD", "PARENTS"];
    format!("{settings}\n{}", table(head, stream.shards.iter().map(row)))
}
