//! The figures that a run reports, with their references and targets.

use super::job::Job;
use super::loads::Codec::{Best, Compressed, Plain};
use super::loads::System::{
    DefaultLimits, Disk, Ferrokinesis, JetStream, Kafka, OneGroup, OneNode, SyncedKafka, ThreeNodes,
};
use super::loads::{Load, System, Work};
use super::samples::Metric::{Cpu, DiskBytes, DiskRate, P50, P99, PeerBytes, Rate, ServerCores, StoredBytes};
use super::samples::{Build, Figure, Metric, Samples, Spread};
use super::{Options, Suite};
use anyhow::ensure;
use std::collections::BTreeSet;

/// One line of the result table.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The name for `--only`. Related rows share one.
    pub name: &'static str,
    pub figure: Figure,
    pub reference: Option<Figure>,
    /// The bound on the figure divided by the reference, or on the figure if there is no reference.
    pub target: Option<Target>,
    /// Of the alternatives with one name, only one must meet its target.
    is_alternative: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum Target {
    AtLeast(f64),
    AtMost(f64),
}

/// A part of the comparison. Each starts its own servers, so it can be measured and published alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    WholeJob,
    SingleLoads,
}

impl Part {
    pub const ALL: [Part; 2] = [Part::WholeJob, Part::SingleLoads];

    /// The name for `--only`.
    pub fn name(self) -> &'static str {
        match self {
            Part::WholeJob => "whole-job",
            Part::SingleLoads => "single-loads",
        }
    }

    pub fn rows(self) -> Vec<Row> {
        match self {
            Part::WholeJob => whole_job(),
            Part::SingleLoads => single_loads(),
        }
    }
}

/// The rows of the benchmarks page. The chart needs the rivals of one figure in adjacent rows.
fn comparison() -> Vec<Row> {
    [whole_job(), single_loads()].concat()
}

fn whole_job() -> Vec<Row> {
    let ours = |name, job| row(name, DefaultLimits, Work::Job(job));
    let mut rows = Vec::new();
    for (job, target) in [(Job::Native, 1.0), (Job::Aws, 0.45)] {
        rows.push(ours("job", job).against(SyncedKafka(Best), Work::Job(Job::Native)).at_least(target));
        rows.push(ours("job-no-fsync", job).against(Kafka(Best), Work::Job(Job::Native)));
    }
    rows.push(ours("job-encrypted", Job::EncryptedNative).against(SyncedKafka(Best), Work::Job(Job::Native)));
    for (name, native, aws) in
        [("job-paced", Job::PacedNative, Job::PacedAws), ("job-light", Job::LightNative, Job::LightAws)]
    {
        for (job, metric) in [(native, P50), (native, P99), (aws, P50), (aws, P99)] {
            let latency = ours(name, job).of(metric);
            rows.extend([SyncedKafka(Best), Kafka(Best)].map(|kafka| latency.against(kafka, Work::Job(native))));
        }
    }
    for metric in [P50, Cpu] {
        let steady = ours("job-steady", Job::SteadyNative).of(metric);
        rows.extend([SyncedKafka(Best), Kafka(Best)].map(|kafka| steady.on(kafka)));
    }
    for job in [Job::StoredNative, Job::StoredAws] {
        let stored = ours("job-stored", job).of(StoredBytes);
        rows.extend([stored.against(Kafka(Best), Work::Job(Job::StoredNative)), stored.at_most(0.31)]);
    }
    rows
}

fn single_loads() -> Vec<Row> {
    let json = row("json", ThreeNodes, Work::Json);
    let bulk = row("bulk", ThreeNodes, Work::Bulk);
    let single = row("rate-5000", DefaultLimits, Work::Single5000).of(P50);
    let delayed_single = row("rate-5000-2ms", DefaultLimits, Work::DelayedSingle5000).of(P50);
    let follow = row("follow", ThreeNodes, Work::Follow);
    let cold = row("cold", ThreeNodes, Work::ColdFollow);
    let put = row("put-1", OneNode, Work::PutRecord);
    vec![
        json.on(SyncedKafka(Plain)).at_least(1.5),
        json.on(SyncedKafka(Compressed)).at_least(1.1),
        json.on(Kafka(Best)),
        json.of(DiskBytes).at_most(2.0),
        json.of(PeerBytes).at_most(1.0),
        row("json-2ms", ThreeNodes, Work::DelayedJson).on(SyncedKafka(Best)),
        bulk.on(SyncedKafka(Plain)).at_least(1.5).alternative(),
        bulk.on(Kafka(Plain)),
        bulk.on(JetStream).at_least(2.0),
        bulk.of(DiskRate).on(Disk).at_least(0.85).alternative(),
        bulk.baseline().at_least(0.97),
        single.on(SyncedKafka(Plain)),
        single.on(Kafka(Plain)),
        single.on(JetStream).at_most(1.0),
        row("rate-5000-p99", DefaultLimits, Work::Single5000).of(P99).on(SyncedKafka(Plain)).at_most(0.35),
        delayed_single.on(SyncedKafka(Plain)),
        delayed_single.on(Kafka(Plain)),
        follow.on(Kafka(Plain)).at_least(1.0),
        follow.on(Kafka(Compressed)).at_least(1.0),
        row("catch-up", ThreeNodes, Work::GetRecords).against(Kafka(Plain), Work::Follow),
        cold.on(Kafka(Plain)),
        cold.on(Kafka(Compressed)),
        put.on(Ferrokinesis).at_least(0.95),
        put.baseline().at_least(0.97),
        row("put-100", OneNode, Work::Put100).on(Ferrokinesis).at_least(2.5),
        row("put-500", OneNode, Work::Put500).on(Ferrokinesis).at_least(3.0),
    ]
}

/// The rows that `compare` measures only with `--only` or `--baseline`.
fn tuning() -> Vec<Row> {
    let cluster = row("cluster", ThreeNodes, Work::PutRecord);
    let puts = row("rate-1000", ThreeNodes, Work::Put1000);
    let idempotent = |work, plain| row("idempotence", ThreeNodes, work).against(ThreeNodes, plain);
    let queue = |work| row("queue", ThreeNodes, work);
    let capacity = |job| row("capacity", ThreeNodes, Work::Job(job)).of(Cpu);
    vec![
        capacity(Job::Shards100),
        capacity(Job::SubscribedShards100),
        capacity(Job::Shards1000),
        capacity(Job::SubscribedShards1000),
        capacity(Job::FullShards),
        capacity(Job::SubscribedFullShards),
        row("bulk-32", ThreeNodes, Work::SmallBulk).baseline().at_least(0.97),
        row("cluster-100", ThreeNodes, Work::Put100).baseline().at_least(0.97),
        row("follow-random", ThreeNodes, Work::RandomFollow).baseline().at_least(0.97),
        row("rate-5000", ThreeNodes, Work::Single5000).of(P50).baseline(),
        puts.of(Cpu).baseline().at_most(1.05),
        puts.of(P99).over_p50().at_most(3.0),
        row("rate-1000", DefaultLimits, Work::Put1000).of(Cpu).baseline(),
        cluster.baseline().at_least(0.97),
        cluster.of(Cpu).on(OneNode).at_most(2.5),
        queue(Work::QueueLatency).of(P50).on(JetStream),
        queue(Work::Queue10).on(JetStream).at_least(1.0),
        queue(Work::Queue100).on(JetStream).at_least(1.0),
        row("quarter", OneNode, Work::Quarter).of(P99).over_p50().at_most(5.0),
        idempotent(Work::PutRecord, Work::PlainPutRecord).at_least(0.95),
        idempotent(Work::Put100, Work::PlainPut100).at_least(0.95),
        row("idle", OneGroup, Work::Subscribers).of(Cpu).against(OneGroup, Work::NoSubscribers).at_most(1.1),
        row("idle-cluster", ThreeNodes, Work::Nothing).of(ServerCores).baseline(),
    ]
}

/// The rows of a run. `quick` measures no rival, so it keeps a row with one only if no other row of its name has the
/// same figure.
pub fn select(suite: Suite, options: &Options) -> anyhow::Result<Vec<Row>> {
    let only = &options.only;
    if suite == Suite::Compare && only.is_empty() && options.baseline.is_none() {
        return Ok(comparison());
    }
    let all = [comparison(), tuning()].concat();
    let names: BTreeSet<&str> = all.iter().map(|row| row.name).chain(Part::ALL.map(Part::name)).collect();
    for name in only {
        ensure!(names.contains(name.as_str()), "bench {} has no row {name:?}; use {names:?}", suite.name());
    }
    let is_shown = |row: &&Row| {
        let same_figure = all.iter().filter(|other| other.figure == row.figure && other.name == row.name);
        let preferred = same_figure.min_by_key(|other| other.has_rival());
        suite == Suite::Compare || !row.has_rival() || preferred.is_some_and(|other| other.reference == row.reference)
    };
    let is_listed = |name: &str| only.iter().any(|listed| listed == name);
    let of_parts: Vec<Row> = Part::ALL.into_iter().filter(|part| is_listed(part.name())).flat_map(Part::rows).collect();
    let is_in_part = |row: &Row| of_parts.iter().any(|own| (own.figure, own.reference) == (row.figure, row.reference));
    let is_named = |row: &&Row| only.is_empty() || is_listed(row.name) || is_in_part(row);
    Ok(all.iter().filter(is_named).filter(is_shown).copied().collect())
}

/// The loads that `rows` need.
pub fn loads(rows: &[Row], suite: Suite) -> BTreeSet<Load> {
    let figures = rows.iter().flat_map(|row| [Some(row.figure), row.reference]).flatten();
    let loads = figures.flat_map(|figure| [Some(figure.load), figure.load.prerequisite()]).flatten();
    loads.filter(|load| suite == Suite::Compare || load.0.is_ours()).collect()
}

/// A row with the rate of a load.
fn row(name: &'static str, system: System, work: Work) -> Row {
    let figure = Figure { build: Build::Current, load: Load(system, work), metric: Rate };
    Row { name, figure, reference: None, target: None, is_alternative: false }
}

impl Row {
    /// The figure divided by the reference, if both were measured.
    pub fn ratio(&self, samples: &Samples) -> Option<Spread> {
        Some(samples.spread(self.figure)?.over(samples.spread(self.reference?)?))
    }

    /// Whether the target is met, if there is one and it was measured.
    pub fn is_met(&self, samples: &Samples) -> Option<bool> {
        let value = if self.reference.is_some() { self.ratio(samples) } else { samples.spread(self.figure) }?.median;
        Some(match self.target? {
            Target::AtLeast(min) => value >= min,
            Target::AtMost(max) => value <= max,
        })
    }

    /// Whether neither its target nor an alternative in `rows` is met.
    pub fn is_missed(&self, rows: &[Row], samples: &Samples) -> bool {
        let mut alternatives =
            rows.iter().filter(|row| self.is_alternative && row.is_alternative && row.name == self.name);
        self.is_met(samples) == Some(false) && !alternatives.any(|row| row.is_met(samples) == Some(true))
    }

    /// Whether the reference is another product, or the disk.
    pub fn has_rival(&self) -> bool {
        self.reference.is_some_and(|reference| !reference.load.0.is_ours())
    }

    fn of(self, metric: Metric) -> Row {
        Row { figure: Figure { metric, ..self.figure }, ..self }
    }

    fn against(self, system: System, work: Work) -> Row {
        Row { reference: Some(Figure { load: Load(system, work), ..self.figure }), ..self }
    }

    /// Compares with the same work on another system.
    fn on(self, system: System) -> Row {
        self.against(system, self.figure.load.1)
    }

    fn alternative(self) -> Row {
        Row { is_alternative: true, ..self }
    }

    pub fn baseline(self) -> Row {
        Row { reference: Some(Figure { build: Build::Baseline, ..self.figure }), ..self }
    }

    /// Compares with the p50 of the same load.
    fn over_p50(self) -> Row {
        Row { reference: Some(Figure { metric: P50, ..self.figure }), ..self }
    }

    fn at_least(self, ratio: f64) -> Row {
        Row { target: Some(Target::AtLeast(ratio)), ..self }
    }

    fn at_most(self, ratio: f64) -> Row {
        Row { target: Some(Target::AtMost(ratio)), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loads_of(suite: Suite, name: &str) -> Vec<Load> {
        loads(&select(suite, &Options::parse(&["--only", name]).unwrap()).expect("a row"), suite).into_iter().collect()
    }

    #[test]
    fn a_row_runs_its_prerequisite_first_and_its_rival_only_in_a_comparison() {
        assert_eq!(loads_of(Suite::Quick, "quarter"), [Load(OneNode, Work::Put100), Load(OneNode, Work::Quarter)]);
        let both = [OneNode, Ferrokinesis].map(|system| Load(system, Work::PutRecord));
        assert_eq!(loads_of(Suite::Compare, "put-1"), both);
        assert_eq!(loads_of(Suite::Quick, "put-1"), both[..1]);
    }

    #[test]
    fn quick_has_every_figure_of_a_comparison() {
        let quick = select(Suite::Quick, &Options::default()).expect("all rows");
        for row in [comparison(), tuning()].concat() {
            assert!(quick.iter().any(|kept| kept.figure == row.figure && kept.name == row.name), "{row:?}");
        }
        assert_eq!(loads_of(Suite::Quick, "bulk"), [Load(ThreeNodes, Work::Bulk)]);
    }

    #[test]
    fn the_parts_divide_the_loads_of_a_comparison() {
        let mut divided = Part::ALL.map(|part| loads_of(Suite::Compare, part.name())).concat();
        divided.sort();
        assert_eq!(divided, Vec::from_iter(loads(&comparison(), Suite::Compare)));
        assert!(loads_of(Suite::Compare, "whole-job").iter().all(|load| load.1.is_job()));
    }

    #[test]
    fn released_row_names_still_select_a_load() {
        let names = "bulk bulk-32 cluster-100 rate-5000 rate-1000 cluster follow catch-up queue put-1 put-100 put-500 \
                     quarter idempotence idle idle-cluster job job-paced job-no-fsync capacity";
        for name in names.split(' ') {
            assert!(!loads_of(Suite::Quick, name).is_empty() && !loads_of(Suite::Compare, name).is_empty(), "{name}");
        }
    }

    #[test]
    fn an_unknown_row_gets_the_list_of_rows() {
        let error =
            select(Suite::Quick, &Options::parse(&["--only", "bulky"]).unwrap()).expect_err("no such row").to_string();
        assert!(error.contains("\"bulky\"") && error.contains("\"put-100\""), "{error}");
    }
}
