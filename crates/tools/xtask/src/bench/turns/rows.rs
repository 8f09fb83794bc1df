//! The loads of `bench turns`.

use crate::bench::deployment::{self, Deployment};
use crate::bench::job;
use crate::bench::loads::System;
use anyhow::ensure;
use std::collections::BTreeSet;

/// The rows that `--only` also selects in `bench quick` and `bench compare`.
pub const SHARED_NAMES: [&str; 3] = ["empty-poll", "fan-out", "shards"];
/// The load generator counts deliveries only for `--seconds`, so no row may reach them.
const DEFAULT_FLAGS: &str = "--events events.jsonl --records 500 --connections 6 --buffer-ms 0 --seconds 86400";
const STORED: &str = "stored";
const ENCRYPTED: &str = "encrypted";

#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The name for `--only`. Related rows share one.
    pub name: &'static str,
    pub title: &'static str,
    /// The load generator's command for one turn.
    pub turn: &'static str,
    /// The turns of each repeat.
    pub turns: usize,
    pub system: System,
    pub shards: u32,
}

pub const PUT: Row = row("put", "PutRecords of 500", "aws-turns --callers 6 --rounds 2", 4);

const SATURATED: &str = "aws-turns --connections 24 --callers 24 --calls 10 --applications 3";
/// Each shard gets about five events in a round.
const AGGREGATES: &str = "turns --aggregate true --records 1280 --buffer-ms 50 --rounds 6";

const ROWS: &[Row] = &[
    PUT,
    row("burst", "Three of them, 3 subscribers", "aws-turns --callers 3 --applications 3", 7),
    row("paced", "One of them, 3 subscribers", "aws-turns --applications 3", 12),
    row("small", "PutRecords of 10", "aws-turns --records 10 --rounds 6", 14),
    row("empty-poll", "Empty GetRecords", "poll-turns --rounds 54", 12),
    row("light", "Single records, 3 subscribers", "aws-turns --records 1 --rounds 12 --applications 3", 14),
    row("grpc-put", "Producer, 6,000 records", "turns --records 2000 --callers 3", 4),
    row("grpc-burst", "The same, 3 applications", "turns --records 2000 --callers 3 --applications 3", 4),
    row("grpc-paced", "Producer, 500 records, 3 applications", "turns --applications 3", 12),
    row("grpc-light", "Producer, single records, 3 applications", "turns --records 1 --rounds 12 --applications 3", 14),
    row("saturated", "24 writers without pauses, 3 subscribers", SATURATED, 2),
    row(STORED, "PutRecords of 500, new nodes", PUT.turn, 2),
    row(ENCRYPTED, "Encrypted aggregates of 5 kB, new nodes", AGGREGATES, 2),
    row("steady", "4 shards, `put` of 1,000 records/s", "steady-turns --records 500", 2).limited(4),
    row("medium", "16 shards, PutRecords of 10", "aws-turns --records 10 --rounds 6", 14).limited(16),
    row("fan-out", "64 shards, no subscriber", "aws-turns", 12).unlimited(64),
    row("fan-out", "64 shards, 2 subscribers", "aws-turns --applications 2", 12).unlimited(64),
    row("fan-out", "64 shards, 4 subscribers", "aws-turns --applications 4", 12).unlimited(64),
    row("shards", "8 shards", PUT.turn, 4).unlimited(8),
    row("shards", "500 shards", PUT.turn, 4).unlimited(500),
];

/// The rows with these names. Without names, those with the default limits.
pub fn select(only: &[String]) -> anyhow::Result<Vec<Row>> {
    let names: BTreeSet<&str> = ROWS.iter().map(|row| row.name).collect();
    for name in only {
        ensure!(names.contains(name.as_str()), "bench turns has no row {name:?}; use {names:?}");
    }
    let is_selected = |row: &&Row| {
        if only.is_empty() { row.system == System::DefaultLimits } else { only.iter().any(|name| name == row.name) }
    };
    Ok(ROWS.iter().filter(is_selected).copied().collect())
}

const fn row(name: &'static str, title: &'static str, turn: &'static str, turns: usize) -> Row {
    Row { name, title, turn, turns, system: System::DefaultLimits, shards: job::SHARDS }
}

impl Row {
    pub fn command(&self, cluster: &Deployment) -> String {
        let (name, flags) = self.turn.split_once(' ').unwrap_or((self.turn, ""));
        let addresses = deployment::joined(&cluster.extra);
        let program = cluster.program_link();
        format!("{name} --address {addresses} --shards {} --program {program} {DEFAULT_FLAGS} {flags}", self.shards)
    }

    /// Whether it measures the stored bytes, for which its clusters must hold no other records.
    pub fn counts_files(&self) -> bool {
        [STORED, ENCRYPTED].contains(&self.name)
    }

    /// A pause of several seconds would end the connections between the other cluster's nodes.
    pub fn allows_pauses(&self) -> bool {
        self.turn != SATURATED
    }

    pub fn is_encrypted(&self) -> bool {
        self.name == ENCRYPTED
    }

    /// Whether [`PUT`] can precede it, without being counted or throttled.
    pub fn allows_warm_up(&self) -> bool {
        !self.counts_files() && (self.system != System::DefaultLimits || self.shards >= job::SHARDS)
    }

    pub fn shares_clusters(&self, next: &Row) -> bool {
        (self.system, self.shards) == (next.system, next.shards) && !self.counts_files() && !next.counts_files()
    }

    const fn limited(self, shards: u32) -> Row {
        Row { shards, ..self }
    }

    const fn unlimited(self, shards: u32) -> Row {
        Row { system: System::ThreeNodes, shards, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_names_select_rows_and_an_unknown_one_gets_the_list() {
        assert_eq!(SHARED_NAMES.map(|name| select(&[name.to_owned()]).unwrap().len()), [1, 3, 2]);
        let error = select(&["pace".to_owned()]).unwrap_err().to_string();
        assert!(error.contains("\"pace\"") && error.contains("\"grpc-paced\""), "{error}");
    }

    #[test]
    fn only_stored_bytes_and_other_streams_need_clusters_of_their_own() {
        let rows = select(&[]).unwrap();
        assert_eq!(
            Vec::from_iter(rows.chunk_by(Row::shares_clusters).map(|rows| rows[0].name)),
            ["put", "stored", "encrypted", "steady", "medium"]
        );
    }
}
