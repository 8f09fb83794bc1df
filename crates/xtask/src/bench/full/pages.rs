//! Renders full.md and its plots.

use super::Measured;
use super::matrix::{Cell, Kind, Plan, Protocol, Record, Shape, counted};
use crate::bench::numbers::thousands;
use crate::bench::plot::{Line, Lines};
use crate::bench::table;
use std::fmt::Write;

const MIB: f64 = (1u64 << 20) as f64;
/// The notes above the tables.
const NOTES: &str = "\
Each cell was measured once, on `dev --nodes 1` and `dev --nodes 3` with 6 groups and limits off. `dev` checks only \
the format of signatures. A record is acknowledged after fdatasync on the only replica, or on two of three. All nodes \
and the client share this machine's cores and disk. Loads use 8 connections or streams, with batches of 500 × 100 B, \
100 × 1 KiB or 16 × 64 KiB. Latency starts at the scheduled time of a request (AWS JSON) or record (gRPC).\n";

/// The page below its header.
pub fn body(plan: &Plan, measured: &Measured) -> String {
    let mut text = summary(plan, measured) + NOTES;
    for replicas in plan.replicas.iter().copied() {
        let _ = write!(text, "\n## {}\n\n![MiB/s by shards](full-{replicas}.svg)\n", counted(replicas, "replica"));
        text += &throughput(plan, replicas, measured);
        text += &shares(plan, replicas, measured);
        text += &tails(plan, replicas, measured);
        text += &catch_ups(plan, replicas, measured);
        text += &costs(plan, replicas, measured);
    }
    text += "\n![p99 latency by load](full-times.svg)\n";
    text += &idle(measured);
    if let Some(cost) = &measured.amplification {
        text += "\n## Write amplification\n";
        text += &table::costs(cost);
    }
    if !measured.failures.is_empty() {
        text += "\n## Missing\n\n";
        for failure in &measured.failures {
            let _ = writeln!(text, "- {failure}");
        }
    }
    text
}

/// The cost per GiB and per idle shard.
fn summary(plan: &Plan, measured: &Measured) -> String {
    let mut text =
        "| 1 KiB records, maximum throughput | CPU-seconds per GiB | write amplification |\n|---|---|---|\n".to_owned();
    if let Some(cost) = &measured.amplification {
        let (cpu_seconds, written) = (cost.cpu_seconds_per_gib(), cost.of_process());
        let _ = writeln!(text, "| one node, all flushes included | {cpu_seconds:.1} | {written:.2} |");
    }
    let shards = usual_shards(plan);
    for (replicas, protocol) in
        plan.replicas.iter().flat_map(|replicas| Protocol::ALL.map(|protocol| (*replicas, protocol)))
    {
        let shape = Shape { replicas, shards };
        let cell = plan.records.first().and_then(|record| find(measured, shape, *record, protocol, Kind::Most));
        let Some(Cell { sample, .. }) = cell else { continue };
        let (cpu_seconds, written) = (known(sample.cpu_seconds_per_gib, 1), known(sample.disk_bytes_per_byte, 2));
        let _ = writeln!(text, "| {}, {} | {cpu_seconds} | {written} |", shape.name(), protocol.name());
    }
    text += "\nThe replica rows cover a few seconds and exclude data that was not yet flushed.";
    let idle = measured.idle.first().zip(measured.idle.last());
    if let Some((bytes, _)) = idle.and_then(|(fewest, throughput)| throughput.per_shard_beyond(fewest)) {
        let _ = write!(text, " An idle shard uses {:.1} KiB of memory.", bytes / 1024.0);
    }
    text + "\n\n"
}

/// The shard count used in summaries and plots that show only one.
fn usual_shards(plan: &Plan) -> u32 {
    plan.shards.get(1).copied().unwrap_or(1)
}

fn known(number: Option<f64>, digits: usize) -> String {
    number.map_or(String::new(), |number| format!("{number:.digits$}"))
}

fn find(measured: &Measured, shape: Shape, record: Record, protocol: Protocol, kind: Kind) -> Option<&Cell> {
    let matches =
        |cell: &&Cell| cell.shape == shape && cell.record == record && cell.protocol == protocol && cell.kind == kind;
    measured.cells.iter().find(matches)
}

/// Every protocol and record size, in table order.
fn loads(plan: &Plan) -> Vec<(Protocol, Record)> {
    Protocol::ALL.into_iter().flat_map(|protocol| plan.records.iter().map(move |record| (protocol, *record))).collect()
}

fn shard_heads(plan: &Plan) -> (String, String) {
    let heads: Vec<String> = plan.shards.iter().map(|shards| counted(*shards, "shard")).collect();
    (heads.join(" | "), "---|".repeat(plan.shards.len()))
}

fn throughput(plan: &Plan, replicas: u32, measured: &Measured) -> String {
    let (heads, rules) = shard_heads(plan);
    let mut text = format!(
        "\n### Maximum throughput\n\nRecords/s, and MiB/s of record data.\n\n| | record | {heads} |\n|---|---|{rules}\n"
    );
    for (protocol, record) in loads(plan) {
        let cells = plan.shards.iter().map(|shards| {
            let cell = find(measured, Shape { replicas, shards: *shards }, record, protocol, Kind::Most);
            let format_cell =
                |cell: &Cell| format!("{} ({:.0})", thousands(cell.sample.records_per_second), cell.mib_per_second());
            cell.map_or("not measured".to_owned(), format_cell)
        });
        let cells: Vec<String> = cells.collect();
        let _ = writeln!(text, "| {} | {} | {} |", protocol.name(), record.name(), cells.join(" | "));
    }
    text
}

fn shares(plan: &Plan, replicas: u32, measured: &Measured) -> String {
    let heads: Vec<String> = plan.shares.iter().map(|share| format!("at {:.0} %", share * 100.0)).collect();
    let mut text = format!(
        "\n### Latency at fractions of the maximum\n\np50 / p99 / p99.9 in ms. Rejections and timeouts are counted in parentheses.\n\n\
         | | record | shards | {} |\n|---|---|---|{}\n",
        heads.join(" | "),
        "---|".repeat(heads.len())
    );
    for (protocol, record) in loads(plan) {
        for shards in plan.shards.iter().copied() {
            let cells = plan.shares.iter().map(|share| {
                find(measured, Shape { replicas, shards }, record, protocol, Kind::Share(*share))
                    .map_or(String::new(), times)
            });
            let cells: Vec<String> = cells.collect();
            let _ = writeln!(text, "| {} | {} | {shards} | {} |", protocol.name(), record.name(), cells.join(" | "));
        }
    }
    text
}

fn times(cell: &Cell) -> String {
    let [p50, _, p99, p999] = cell.sample.percentiles_ms();
    let refused = cell.sample.refused;
    let refused = if refused == 0 { String::new() } else { format!(" ({refused})") };
    match (p50, p99, p999) {
        (Some(p50), Some(p99), Some(p999)) => format!("{p50:.1} / {p99:.1} / {p999:.1}{refused}"),
        _ => "not measured".to_owned(),
    }
}

fn tails(plan: &Plan, replicas: u32, measured: &Measured) -> String {
    let (heads, rules) = shard_heads(plan);
    let mut text = format!(
        "\n### Readers at the tip\n\nLatency from a record's arrival to its delivery by gRPC Follow, at half of the maximum \
         write rate, on up to 16 shards: p50 / p99 / p99.9 in ms.\n\n| record | {heads} |\n|---|{rules}\n"
    );
    for record in &plan.records {
        let cells = plan.shards.iter().map(|shards| {
            let shape = Shape { replicas, shards: *shards };
            find(measured, shape, *record, Protocol::Grpc, Kind::Tail).map_or("not measured".to_owned(), times)
        });
        let cells: Vec<String> = cells.collect();
        let _ = writeln!(text, "| {} | {} |", record.name(), cells.join(" | "));
    }
    text
}

fn catch_ups(plan: &Plan, replicas: u32, measured: &Measured) -> String {
    let (heads, rules) = shard_heads(plan);
    let mut text = format!("\n### Catch-up\n\nRecords/s of 1 KiB, 8 readers.\n\n| | {heads} |\n|---|{rules}\n");
    for protocol in Protocol::ALL {
        let cells = plan.shards.iter().map(|shards| {
            let shape = Shape { replicas, shards: *shards };
            let cell = plan.records.first().and_then(|record| find(measured, shape, *record, protocol, Kind::CatchUp));
            cell.map_or("not measured".to_owned(), |cell| thousands(cell.sample.records_per_second))
        });
        let cells: Vec<String> = cells.collect();
        let _ = writeln!(text, "| {} | {} |", protocol.name(), cells.join(" | "));
    }
    text
}

fn costs(plan: &Plan, replicas: u32, measured: &Measured) -> String {
    let mut text =
        "\n### Cost at maximum throughput\n\n| | record | shards | CPU-s/GiB | memory, MiB | write amplification \
                    | log syncs/s | client CPU | rejected |\n|---|---|---|---|---|---|---|---|---|\n"
            .to_owned();
    for (protocol, record) in loads(plan) {
        for shards in plan.shards.iter().copied() {
            let Some(cell) = find(measured, Shape { replicas, shards }, record, protocol, Kind::Most) else { continue };
            let sample = &cell.sample;
            let _ = writeln!(
                text,
                "| {} | {} | {shards} | {} | {:.0} | {} | {} | {:.0} % | {} |",
                protocol.name(),
                record.name(),
                known(sample.cpu_seconds_per_gib, 1),
                sample.resident_bytes as f64 / MIB,
                known(sample.disk_bytes_per_byte, 2),
                known(sample.syncs_per_second, 0),
                sample.client_cpu_share * 100.0,
                sample.refused
            );
        }
    }
    text
}

fn idle(measured: &Measured) -> String {
    let mut text = "\n## Idle shards\n\nOne node with one unused stream.\n\n| shards | memory, MiB | CPU \
                    | memory per shard, KiB | CPU per 1,000 shards |\n|---|---|---|---|---|\n"
        .to_owned();
    let first = measured.idle.first();
    for idle in &measured.idle {
        let each = first.and_then(|first| idle.per_shard_beyond(first));
        let each = each.map_or(" | ".to_owned(), |(bytes, cores)| {
            format!("{:.1} | {:.2} %", bytes / 1024.0, cores * 1000.0 * 100.0)
        });
        let _ = writeln!(
            text,
            "| {} | {:.0} | {:.1} % | {each} |",
            idle.shards,
            idle.resident_bytes as f64 / MIB,
            idle.cores * 100.0
        );
    }
    text
}

/// The file name and SVG text of each plot.
pub fn plots(plan: &Plan, measured: &Measured) -> Vec<(String, String)> {
    let mut plots: Vec<(String, String)> = plan
        .replicas
        .iter()
        .map(|replicas| (format!("full-{replicas}.svg"), rates(plan, *replicas, measured)))
        .collect();
    plots.push(("full-times.svg".to_owned(), times_by_share(plan, measured)));
    plots
}

fn rates(plan: &Plan, replicas: u32, measured: &Measured) -> String {
    let lines = loads(plan).into_iter().rev().map(|(protocol, record)| {
        let values = plan.shards.iter().map(|shards| {
            Some(find(measured, Shape { replicas, shards: *shards }, record, protocol, Kind::Most)?.mib_per_second())
        });
        Line { name: format!("{}, {}", protocol.name(), record.name()), values: values.collect() }
    });
    Lines {
        title: format!("{}, maximum throughput", counted(replicas, "replica")),
        unit: "MiB/s of record data".to_owned(),
        categories: plan.shards.iter().map(|shards| counted(*shards, "shard")).collect(),
        lines: lines.collect(),
    }
    .svg()
}

/// Plots the p99 latency of 1 KiB records.
fn times_by_share(plan: &Plan, measured: &Measured) -> String {
    let shards = usual_shards(plan);
    let all = plan.replicas.iter().flat_map(|replicas| Protocol::ALL.map(|protocol| (*replicas, protocol)));
    let lines = all.map(|(replicas, protocol)| {
        let values = plan.shares.iter().map(|share| {
            let record = *plan.records.first()?;
            let cell = find(measured, Shape { replicas, shards }, record, protocol, Kind::Share(*share))?;
            cell.sample.percentiles_ms()[2]
        });
        Line { name: format!("{}, {}", counted(replicas, "replica"), protocol.name()), values: values.collect() }
    });
    Lines {
        title: format!("p99 latency: 1 KiB, {shards} shards"),
        unit: "milliseconds, by fraction of the maximum throughput".to_owned(),
        categories: plan.shares.iter().map(|share| format!("{:.0} %", share * 100.0)).collect(),
        lines: lines.collect(),
    }
    .svg()
}

#[cfg(test)]
mod tests {
    use super::super::idle::Idle;
    use super::*;
    use crate::bench::amplification::Amplification;
    use crate::bench::cell::Sample;
    use crate::bench::options::Options;
    use crate::bench::samples::sample;
    use serde_json::json;

    #[test]
    fn costs_are_at_the_top_of_the_page() {
        let (plan, shape) = (Plan::of(Options::default()), Shape { replicas: 3, shards: 16 });
        let (record, protocol, kind) = (plan.records[0], Protocol::Grpc, Kind::Most);
        let idle = |shards, resident_bytes| Idle { shards, resident_bytes, cores: 0.01 };
        let (record_bytes, process_bytes) = (1 << 30, 2 << 30);
        let measured = Measured {
            cells: vec![Cell { shape, record, protocol, kind, sample: sample(1.0) }],
            idle: vec![idle(1, 1 << 20), idle(1_025, 3 << 20)],
            amplification: Some(Amplification {
                record_bytes,
                process_bytes,
                cpu_seconds: 7.0,
                ..Amplification::default()
            }),
            ..Measured::default()
        };
        let text = body(&plan, &measured);
        let (top, _) = text.split_once("\n## ").expect("a first section");
        assert!(top.contains("flushes included | 7.0 | 2.00 |"), "{top}");
        assert!(top.contains("| 3 replicas, 16 shards, gRPC | 3.0 | 2.50 |"), "{top}");
        assert!(top.contains("An idle shard uses 2.0 KiB of memory."), "{top}");
    }

    #[test]
    fn cells_appear_in_their_tables_and_failures_are_listed() {
        let plan = Plan::of(Options::default());
        let (shape, record) = (Shape { replicas: 3, shards: 16 }, plan.records[0]);
        let raw = json!({
            "latency_p50_ms": 1.0, "latency_p95_ms": 2.0, "latency_p99_ms": 3.0, "latency_p999_ms": 4.0,
        });
        let with = |kind| {
            let sample = Sample { raw: raw.clone(), refused: 7, ..sample(10_240.0) };
            Cell { shape, record, protocol: Protocol::Grpc, kind, sample }
        };
        let mut measured = Measured { cells: vec![with(Kind::Most), with(Kind::Share(0.5))], ..Measured::default() };
        measured.fail("1 replicas, 1 shards", &anyhow::anyhow!("no disk"));
        let text = body(&plan, &measured);
        assert!(text.contains("| gRPC | 1 KiB | not measured | 10.2k (10) | not measured |"), "{text}");
        assert!(text.contains("| gRPC | 1 KiB | 16 |  | 1.0 / 3.0 / 4.0 (7) |  |"), "{text}");
        assert!(text.contains("- 1 replicas, 1 shards: no disk"), "{text}");
        let plots = plots(&plan, &measured);
        let names: Vec<&str> = plots.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["full-1.svg", "full-3.svg", "full-times.svg"]);
        assert_eq!(plots.iter().map(|(_, svg)| svg.matches("<circle").count()).collect::<Vec<_>>(), [0, 1, 1]);
    }
}
