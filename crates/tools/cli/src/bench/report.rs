//! The line of each second, and the result.

use super::ledger::Counts;
use super::load::Load;
use super::{Api, Rate};
use crate::args::{Listing, ListingFormat};
use crate::output::{self, note};
use anyhow::ensure;
use hdrhistogram::Histogram;
use serde::Serialize;
use std::convert::Infallible;
use std::io::{self, Write};
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval_at};

const SECOND: Duration = Duration::from_secs(1);
/// The command has one thread, which is nearly always busy from this share on.
const CPU_SHARE_BOUND: f64 = 0.85;
/// A run has kept its rate if it has sent the records of all but this time.
const BEHIND_MAX: Duration = Duration::from_millis(100);

/// The cluster has broken a guarantee. It has an exit code of its own.
#[derive(Debug, thiserror::Error)]
#[error(
    "the records that arrived differ from those that were acknowledged: {0}. Keep the nodes' logs, and check \
     `anabranch health`"
)]
pub(crate) struct Violations(String);

/// With JSON, these lines go to standard error, so that standard output is one document.
pub(super) async fn print_each_second(load: &Load, listing: Listing) -> Infallible {
    let print = |[time, put, delivered, put_p50, put_p99, p50, p99]: [String; 7]| {
        let line = format!("{time:>6} {put:>8} {delivered:>8} {put_p50:>10} {put_p99:>10} {p50:>13} {p99:>13}");
        if listing.output == ListingFormat::Json {
            note(&line);
        } else if writeln!(io::stdout(), "{line}").is_err() {
            // No one sees the result, as behind `head`.
            load.stop.cancel();
        }
    };

    let mut previous = load.started().await;
    print(["second", "puts/s", "reads/s", "put p50", "put p99", "delivery p50", "delivery p99"].map(str::to_owned));
    let mut seconds = interval_at(previous + SECOND, SECOND);
    seconds.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        seconds.tick().await;
        let length = std::mem::replace(&mut previous, tokio::time::Instant::now()).elapsed();
        let second = load.end_second();
        let rate = |records: &Histogram<u64>| format!("{:.0}", records.len() as f64 / length.as_secs_f64());
        let at = |records: &Histogram<u64>, quantile| text(millis_at(records, quantile));
        print([
            load.elapsed().as_secs().to_string(),
            rate(&second.put),
            rate(&second.delivery),
            at(&second.put, 0.5),
            at(&second.put, 0.99),
            at(&second.delivery, 0.5),
            at(&second.delivery, 0.99),
        ]);
    }
}

fn millis_at(micros: &Histogram<u64>, quantile: f64) -> Option<f64> {
    (!micros.is_empty()).then(|| micros.value_at_quantile(quantile) as f64 / 1000.0)
}

fn text(millis: Option<f64>) -> String {
    output::cell(millis.map(|millis| format!("{millis:.0$} ms", usize::from(millis < 100.0))))
}

/// In milliseconds, and `None` without a record.
#[derive(Serialize)]
struct Percentiles {
    p50: Option<f64>,
    p99: Option<f64>,
    p999: Option<f64>,
    max: Option<f64>,
}

impl Percentiles {
    fn of(micros: &Histogram<u64>) -> Self {
        let [p50, p99, p999, max] = [0.5, 0.99, 0.999, 1.0].map(|quantile| millis_at(micros, quantile));
        Percentiles { p50, p99, p999, max }
    }

    fn to_text(&self) -> String {
        let [p50, p99, p999, max] = [self.p50, self.p99, self.p999, self.max].map(text);
        format!("p50 {p50}, p99 {p99}, p99.9 {p999}, max {max}")
    }
}

/// What has kept the result below what the cluster might do, or below the requested rate.
#[derive(Serialize, Clone, Copy)]
#[serde(rename_all = "snake_case")]
enum Bound {
    ShardLimits,
    OwnCpu,
    RateNotReached,
}

impl Bound {
    fn advice(self) -> &'static str {
        match self {
            Bound::ShardLimits => "The stream's limits throttled puts. Use more --shards, or --no-limits.",
            Bound::OwnCpu => "This command used all of its one CPU core. Run several at once, and add their rates.",
            Bound::RateNotReached => "The puts were behind their rate when the time ended.",
        }
    }
}

#[derive(Serialize)]
pub(super) struct Report {
    stream: String,
    api: Api,
    shards: u32,
    record_bytes: usize,
    seconds: f64,
    records_per_second: f64,
    put_ms: Percentiles,
    delivery_ms: Percentiles,
    longest_pause_ms: f64,
    #[serde(flatten)]
    counts: Counts,
    first_error: Option<String>,
    cpu_share: f64,
    bounds: Vec<Bound>,
}

impl Report {
    pub fn new(load: &Load, stream: &str) -> Self {
        let sending = load.sending();
        let latencies = load.all_latencies();
        let mut counts = load.ledger.borrow().counts;
        let rejection = load.rejection.borrow().as_ref().map(ToString::to_string);
        let unsettled = if rejection.is_some() { &mut counts.failed } else { &mut counts.unconfirmed };
        *unsettled += load.ledger.borrow().pending();

        // The records in flight at the end of a steady load belong to its period. A backlog does not.
        let lacks = |number, slack| load.due(number).is_some_and(|due| due + slack < sending.time);
        let is_behind = lacks(counts.sent, BEHIND_MAX) || lacks(sending.acknowledged, SECOND);
        let acknowledged =
            if is_behind || load.plan.rate == Rate::Max { sending.acknowledged } else { counts.acknowledged };
        let bounds = [
            load.is_throttled.get().then_some(Bound::ShardLimits),
            (sending.cpu_share >= CPU_SHARE_BOUND).then_some(Bound::OwnCpu),
            is_behind.then_some(Bound::RateNotReached),
        ];

        let seconds = sending.time.as_secs_f64();
        Report {
            stream: stream.to_owned(),
            api: load.plan.api,
            shards: load.plan.shards,
            record_bytes: load.plan.size,
            seconds,
            records_per_second: acknowledged as f64 / seconds,
            put_ms: Percentiles::of(&latencies.put),
            delivery_ms: Percentiles::of(&latencies.delivery),
            longest_pause_ms: load.longest_pause().as_micros() as f64 / 1000.0,
            counts,
            first_error: load.first_error.get().cloned().or(rejection),
            cpu_share: sending.cpu_share,
            bounds: bounds.into_iter().flatten().collect(),
        }
    }

    pub fn to_text(&self) -> String {
        let Counts { acknowledged, failed, unconfirmed, delivered, corrupt, undelivered, .. } = self.counts;
        let megabytes = self.records_per_second * self.record_bytes as f64 / 1e6;
        let rare = |count, name| if count > 0 { format!(", {count} {name}") } else { String::new() };
        let error = self.first_error.as_ref().map(|error| format!(". The first error: {error}")).unwrap_or_default();

        let facts = output::facts([
            ("rate", format!("{:.0} records/s, {megabytes:.1} MB/s", self.records_per_second)),
            ("put latency", self.put_ms.to_text()),
            ("delivery latency", self.delivery_ms.to_text()),
            ("longest pause", text(Some(self.longest_pause_ms))),
            ("puts", format!("{acknowledged} acknowledged, {failed} failed, {unconfirmed} unconfirmed{error}")),
            ("reads", format!("{delivered} delivered{}", rare(undelivered, "undelivered"))),
            ("violations", self.violations() + &rare(corrupt, "corrupt")),
        ]);
        let advice: String = self.bounds.iter().map(|bound| format!("\n{}", bound.advice())).collect();
        format!("\n{facts}{advice}")
    }

    fn violations(&self) -> String {
        let Counts { lost, repeated, reordered, .. } = self.counts;
        format!("{lost} lost, {repeated} repeated, {reordered} reordered")
    }

    pub fn check_violations(&self) -> anyhow::Result<()> {
        let Counts { lost, repeated, reordered, corrupt, .. } = self.counts;
        ensure!(
            lost + repeated + reordered + corrupt == 0,
            Violations(format!("{}, {corrupt} corrupt", self.violations()))
        );
        Ok(())
    }

    /// A run that has checked nothing, or not everything, must not pass.
    pub fn check_completeness(&self) -> anyhow::Result<()> {
        let Counts { sent, acknowledged, undelivered, .. } = self.counts;
        let cause = self.first_error.as_deref().unwrap_or("no response. Check `anabranch health`");
        ensure!(sent > 0, "no put was sent");
        ensure!(acknowledged > 0, "no put was acknowledged: {cause}");
        ensure!(acknowledged == sent, "{} of {sent} puts were not acknowledged: {cause}", sent - acknowledged);
        ensure!(
            undelivered == 0,
            "{undelivered} acknowledged records could not be read, so the check is incomplete. Check `anabranch health`"
        );
        Ok(())
    }
}
