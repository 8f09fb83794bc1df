//! `anabranch stream limits`.

use super::storage::Storage;
use crate::args::Listing;
use crate::output;
use anabranch_client::proto::{LimitsMode, StreamLimits, UpdateStreamLimitsRequest};
use anabranch_client::{Client, StreamCap, stream_ref};
use anabranch_types::ShardLimits;
use anabranch_types::limits::CUSTOM_BYTES_PER_SECOND_MIN;
use clap::Args;
use serde::Serialize;
use std::num::NonZeroU64;

const UNITS: [(&str, u64); 5] = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

#[derive(Debug, Args)]
pub(super) struct LimitsArgs {
    /// Name or ARN of the stream.
    stream: String,
    #[command(flatten)]
    rates: RateArgs,
    /// Stored bytes of the whole stream at which its puts are throttled, such as 50GiB. Or `off`, or `default`.
    #[arg(long, value_name = "SIZE", value_parser = parse_cap)]
    stored_bytes: Option<StreamCap>,
    /// Lift all shard limits of the stream. The cap on stored bytes stays.
    #[arg(long, conflicts_with_all = ["RateArgs", "reset"])]
    off: bool,
    /// Return to the shard limits of the nodes' configuration.
    #[arg(long, conflicts_with = "RateArgs")]
    reset: bool,
    #[command(flatten)]
    listing: Listing,
}

#[derive(Debug, Default, PartialEq, Eq, Args)]
struct RateArgs {
    /// Bytes that a shard accepts per second, such as 512KiB or 10MiB.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    write_bytes: Option<NonZeroU64>,
    /// Records that a shard accepts per second.
    #[arg(long, value_name = "N")]
    write_records: Option<NonZeroU64>,
    /// Bytes that a shard serves per second, shared by GetRecords and gRPC Follow.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    read_bytes: Option<NonZeroU64>,
    /// GetRecords calls that a shard serves per second.
    #[arg(long, value_name = "N")]
    read_calls: Option<NonZeroU64>,
    /// Bytes that a shard serves per second to each enhanced fan-out consumer, and to each consumer group.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    consumer_read_bytes: Option<NonZeroU64>,
}

impl RateArgs {
    fn or(&self, current: Rates) -> StreamLimits {
        StreamLimits {
            mode: LimitsMode::Custom.into(),
            write_bytes_per_second: self.write_bytes.unwrap_or(current.write_bytes_per_second).get(),
            write_records_per_second: self.write_records.unwrap_or(current.write_records_per_second).get(),
            read_bytes_per_second: self.read_bytes.unwrap_or(current.read_bytes_per_second).get(),
            read_calls_per_second: self.read_calls.unwrap_or(current.read_calls_per_second).get(),
            consumer_read_bytes_per_second: self
                .consumer_read_bytes
                .unwrap_or(current.consumer_read_bytes_per_second)
                .get(),
        }
    }

    /// Whether some rates are given and others are omitted.
    fn is_partial(&self) -> bool {
        let rates = [self.write_bytes, self.write_records, self.read_bytes, self.read_calls, self.consumer_read_bytes];
        rates.iter().any(Option::is_some) && rates.contains(&None)
    }
}

pub(crate) fn parse_size(text: &str) -> Result<NonZeroU64, &'static str> {
    let bytes =
        crate::values::size(text).filter(|bytes| *bytes >= CUSTOM_BYTES_PER_SECOND_MIN).and_then(NonZeroU64::new);
    bytes.ok_or("use a size of at least 64KiB, such as 10MiB or 10MB")
}

pub(crate) fn parse_cap(text: &str) -> Result<StreamCap, &'static str> {
    const RULE: &str = "use off, default, or a size of at least 64KiB, such as 50GiB or 50GB";
    match text {
        "default" => Ok(StreamCap::Default),
        "off" => Ok(StreamCap::Off),
        _ => parse_size(text).map(|bytes| StreamCap::Custom { bytes }).map_err(|_| RULE),
    }
}

pub(super) fn size(bytes: u64) -> String {
    let (name, unit) = UNITS.into_iter().find(|(_, unit)| bytes.is_multiple_of(*unit)).unwrap_or(("B", 1));
    format!("{} {name}", bytes / unit)
}

/// A stream's limits, as the commands print them.
#[derive(Serialize)]
pub(super) struct Limits {
    pub mode: &'static str,
    /// `None` if the limits are lifted.
    pub rates: Option<Rates>,
}

#[derive(Serialize, Clone, Copy)]
pub(super) struct Rates {
    pub write_bytes_per_second: NonZeroU64,
    pub write_records_per_second: NonZeroU64,
    pub read_bytes_per_second: NonZeroU64,
    pub read_calls_per_second: NonZeroU64,
    pub consumer_read_bytes_per_second: NonZeroU64,
}

impl Rates {
    /// The stream's own rates, or else those of AWS.
    fn of(limits: Option<StreamLimits>) -> Self {
        let own = limits.unwrap_or_default();
        let aws = ShardLimits::default();
        let or = |own: u64, aws: NonZeroU64| NonZeroU64::new(own).unwrap_or(aws);
        Rates {
            write_bytes_per_second: or(own.write_bytes_per_second, aws.write_bytes_per_second),
            write_records_per_second: or(own.write_records_per_second, aws.write_records_per_second),
            read_bytes_per_second: or(own.read_bytes_per_second, aws.read_bytes_per_second),
            read_calls_per_second: or(own.read_calls_per_second, aws.read_calls_per_second),
            consumer_read_bytes_per_second: or(own.consumer_read_bytes_per_second, aws.consumer_read_bytes_per_second),
        }
    }
}

impl Limits {
    pub fn of(limits: Option<StreamLimits>) -> Self {
        let mode = limits.map_or(LimitsMode::Default, |limits| limits.mode());
        let rates = (mode != LimitsMode::Off).then(|| Rates::of(limits));
        Limits { mode: mode.as_str_name().trim_start_matches("LIMITS_MODE_"), rates }
    }
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    limits: Limits,
    #[serde(skip_serializing_if = "Option::is_none")]
    storage: Option<Storage>,
}

pub(super) async fn run(client: &Client, args: LimitsArgs) -> anyhow::Result<()> {
    let summary = client.describe_stream(&args.stream).await?;
    if Limits::of(summary.limits).rates.is_none() && args.rates.is_partial() {
        anyhow::bail!("{} has no shard limits to keep; give all five rates, or use --reset first", summary.name);
    }
    // The cap comes first, so that a failure does not leave the stream with higher rates and no cap.
    if let Some(cap) = args.stored_bytes {
        client.update_stream_cap(&args.stream, cap).await?;
    }
    let changed = requested(&args, Rates::of(summary.limits));
    if changed.is_some() {
        anyhow::ensure!(summary.limits.is_some(), "the server has no limits per stream; upgrade all nodes");
        let request = UpdateStreamLimitsRequest { stream: stream_ref(&args.stream), limits: changed };
        client.call_once(request, |c, request| async move { c.streams().update_stream_limits(request).await }).await?;
    }
    let storage =
        Storage::of(client, &args.stream).await.filter(|storage| storage.has_cap() || args.stored_bytes.is_some());
    let report = Report { limits: Limits::of(changed.or(summary.limits)), storage };
    output::list(args.listing, &report, |Report { limits, storage }| {
        let usage = storage.as_ref().map(|storage| format!("\n{} stores {}", summary.name, storage.usage()));
        to_text(&summary.name, limits) + &usage.unwrap_or_default()
    })
}

/// `None` if the arguments change nothing.
fn requested(args: &LimitsArgs, current: Rates) -> Option<StreamLimits> {
    if args.off || args.reset {
        let mode = if args.off { LimitsMode::Off } else { LimitsMode::Default };
        return Some(StreamLimits { mode: mode.into(), ..Default::default() });
    }
    let new = &args.rates;
    (*new != RateArgs::default()).then(|| new.or(current))
}

/// The rates that apply under `limits`, as limits of the stream's own.
pub(crate) fn rates_of(limits: StreamLimits) -> StreamLimits {
    RateArgs::default().or(Rates::of(Some(limits)))
}

fn to_text(name: &str, limits: &Limits) -> String {
    let Some(rates) = limits.rates else { return format!("{name} has no shard limits") };
    let source =
        if limits.mode == "CUSTOM" { "its own limits" } else { "the default limits, unless the nodes turn them off" };
    let rows = [
        ("write bytes", size(rates.write_bytes_per_second.get())),
        ("write records", rates.write_records_per_second.to_string()),
        ("read bytes", size(rates.read_bytes_per_second.get())),
        ("read calls", rates.read_calls_per_second.to_string()),
        ("consumer read bytes", size(rates.consumer_read_bytes_per_second.get())),
    ];
    let rows = rows.map(|(label, value)| format!("\n{label:<20} {value}")).concat();
    format!("{name} has {source}. Per shard and second:{rows}")
}
