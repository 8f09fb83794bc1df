//! The figures that a run reports, with their references and targets.

use super::Suite;
use super::loads::System::{Ferrokinesis, JetStream, Kafka, OneGroup, OneNode, ThreeNodes};
use super::loads::{Load, System, Work};
use super::samples::Metric::{Cpu, P50, P99, Rate};
use super::samples::{Build, Figure, Metric, Samples};
use anyhow::ensure;
use std::collections::BTreeSet;

/// One line of the result table.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The name for `--only`. Related rows share one.
    pub name: &'static str,
    pub title: &'static str,
    pub figure: Figure,
    pub reference: Option<Figure>,
    /// The bound on the figure divided by the reference.
    pub target: Option<Target>,
}

/// A bound on a ratio.
#[derive(Debug, Clone, Copy)]
pub enum Target {
    AtLeast(f64),
    AtMost(f64),
}

/// The rows of both suites.
fn common() -> Vec<Row> {
    vec![
        row("put-1", "PutRecord, one node", OneNode, Work::PutRecord, Rate).on(Ferrokinesis).at_least(1.0),
        row("put-1", "PutRecord, one node", OneNode, Work::PutRecord, Cpu).on(Ferrokinesis),
        row("cluster", "PutRecord, three nodes", ThreeNodes, Work::PutRecord, Rate),
        row("cluster", "PutRecord, three nodes", ThreeNodes, Work::PutRecord, Cpu).on(OneNode).at_most(2.5),
        // This target assumes that the baseline is the release with feature level 8.
        row("cluster", "PutRecord, three nodes", ThreeNodes, Work::PutRecord, Cpu).baseline().at_most(0.5),
        row("put-100", "PutRecords of 100, one node", OneNode, Work::Put100, Rate).on(Ferrokinesis).at_least(2.5),
        row("put-500", "PutRecords of 500, one node", OneNode, Work::Put500, Rate).on(Ferrokinesis).at_least(3.0),
        row("rate-1000", "1,000 puts/s, three nodes", ThreeNodes, Work::Put1000, P99).over_p50().at_most(3.0),
        row("rate-5000", SINGLE, ThreeNodes, Work::Single5000, P50).on(JetStream).at_most(0.5),
        row("quarter", "A quarter of one node's capacity", OneNode, Work::Quarter, P99).over_p50().at_most(5.0),
        row("follow", "Catch-up by Follow, three nodes", ThreeNodes, Work::Follow, Rate)
            .against(ThreeNodes, Work::Read)
            .at_least(1.0),
        row("idle", "1,000 idle subscribers in the data group", OneGroup, Work::Subscribers, Cpu)
            .against(OneGroup, Work::NoSubscribers)
            .at_most(1.1),
    ]
}

const SINGLE: &str = "5,000 single records/s, three nodes";

/// The rows that `compare` adds.
fn compared() -> Vec<Row> {
    let single = row("rate-5000", SINGLE, ThreeNodes, Work::Single5000, P50);
    let bulk = row("bulk", "Produce of 100, three nodes", ThreeNodes, Work::Bulk, Rate);
    let read = row("catch-up", "Catch-up by GetRecords, three nodes", ThreeNodes, Work::Read, Rate);
    vec![
        single.against(Kafka, Work::SyncedSingle5000),
        single.on(Kafka),
        row("bulk", "PutRecords of 100, three nodes", ThreeNodes, Work::Put100, Rate),
        bulk.on(JetStream).at_least(2.0),
        bulk.against(Kafka, Work::SyncedBulk),
        bulk.on(Kafka),
        read.on(JetStream).at_least(1.0),
        read.on(Kafka).at_least(1.0),
    ]
}

/// The rows of `suite` that have one of the names in `only`, or all if it is empty.
pub fn select(suite: Suite, only: &[String]) -> anyhow::Result<Vec<Row>> {
    let mut rows = common();
    if suite == Suite::Compare {
        rows.extend(compared());
    }
    let names: BTreeSet<&str> = rows.iter().map(|row| row.name).collect();
    for name in only {
        ensure!(names.contains(name.as_str()), "bench {} has no row {name:?}; use {names:?}", suite.name());
    }
    rows.retain(|row| only.is_empty() || only.iter().any(|name| name == row.name));
    Ok(rows)
}

/// The loads that `rows` need, in running order.
pub fn loads(rows: &[Row], suite: Suite) -> BTreeSet<Load> {
    let figures = rows.iter().flat_map(|row| [Some(row.figure), row.reference]).flatten();
    let loads = figures.flat_map(|figure| [Some(figure.load), figure.load.prerequisite()]).flatten();
    loads.filter(|load| suite == Suite::Compare || load.0.is_ours()).collect()
}

fn row(name: &'static str, title: &'static str, system: System, work: Work, metric: Metric) -> Row {
    let figure = Figure { build: Build::Current, load: Load(system, work), metric };
    Row { name, title, figure, reference: None, target: None }
}

impl Row {
    /// The figure divided by the reference, if both were measured.
    pub fn ratio(&self, samples: &Samples) -> Option<f64> {
        Some(samples.median(self.figure)? / samples.median(self.reference?)?)
    }

    /// Whether the target is met, if there is one and it was measured.
    pub fn is_met(&self, samples: &Samples) -> Option<bool> {
        let ratio = self.ratio(samples)?;
        Some(match self.target? {
            Target::AtLeast(min) => ratio >= min,
            Target::AtMost(max) => ratio <= max,
        })
    }

    fn against(self, system: System, work: Work) -> Row {
        Row { reference: Some(Figure { load: Load(system, work), ..self.figure }), ..self }
    }

    /// Compares with the same work on another system.
    fn on(self, system: System) -> Row {
        self.against(system, self.figure.load.1)
    }

    fn baseline(self) -> Row {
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
        loads(&select(suite, &[name.to_owned()]).expect("a row"), suite).into_iter().collect()
    }

    #[test]
    fn a_row_runs_its_prerequisite_first_and_its_rival_only_in_a_comparison() {
        let catch_up = [Work::Bulk, Work::Follow, Work::Read].map(|work| Load(ThreeNodes, work));
        assert_eq!(loads_of(Suite::Quick, "follow"), catch_up);
        assert_eq!(loads_of(Suite::Quick, "quarter"), [Load(OneNode, Work::Put100), Load(OneNode, Work::Quarter)]);
        let both = [OneNode, Ferrokinesis].map(|system| Load(system, Work::PutRecord));
        assert_eq!(loads_of(Suite::Compare, "put-1"), both);
        assert_eq!(loads_of(Suite::Quick, "put-1"), both[..1]);
    }

    #[test]
    fn an_unknown_row_gets_the_list_of_rows() {
        let error = select(Suite::Quick, &["bulk".to_owned()]).expect_err("only compare has it").to_string();
        assert!(error.contains("\"bulk\"") && error.contains("\"put-100\""), "{error}");
    }
}
