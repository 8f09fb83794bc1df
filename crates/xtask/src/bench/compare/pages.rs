//! Renders compare.md and its plots.

use super::super::cell::Sample;
use super::super::contestant::Contestant;
use super::super::numbers::{Spread, thousands};
use super::super::plot::{Bar, Bars, Line, Lines};
use super::super::table;
use super::Measured;
use super::replicated::{MAX_THROUGHPUT, OPEN, READ, Replicated};
use super::results::{Results, Row, Table};
use super::targets;
use std::fmt::Write;

const MIB: f64 = (1u64 << 20) as f64;
/// The notes above the three-replica tables.
const NOTES: &str = "\
Records are 1 KiB, uncompressed, with many keys. Each system runs as three processes that share this machine's disk \
and cores with the client. A row whose client uses most of a core may be limited by the client. Log syncs are totals \
for all three nodes. Kafka is measured with its own tools after a warm-up of 1.5 million records. Its latency starts \
at the send call, and its CPU time and bytes include the warm-up. JetStream is measured with `async-nats`, with one \
message per record and 1,000 subjects per stream. Our latency starts at the scheduled time in an open loop, and at \
the send call otherwise.\n";
/// Explains the two reference rows.
const LIMITS: &str = "\
The null pipeline only parses, appends and calls fdatasync, so it shows the limit of this protocol and disk. The sink \
responds at once, so it shows the limit of the client. Anabranch's throughput as a share of the null pipeline's:\n";

/// The page below its header.
pub fn body(measured: &Measured, verdicts: &[(bool, String)]) -> String {
    let mut text = "## Targets\n\n".to_owned();
    for (holds, line) in verdicts {
        let _ = writeln!(text, "- {}: {line}", if *holds { "met" } else { "**MISSED**" });
    }
    text += "\n## Three replicas\n\n![acknowledged records](compare-replicas.svg)\n\n![latency](compare-times.svg)\n\n";
    text += NOTES;
    text += &tables(&measured.replicated, &[MAX_THROUGHPUT, OPEN, READ]);
    text += &ratios(measured);
    text += "\n## One durable node, AWS JSON\n\n![records per second](compare-single.svg)\n\n64 shards, limits off.\n";
    let titles: Vec<&str> = measured.single.tables.iter().map(|table| table.title).collect();
    text += &tables(&measured.single, &titles);
    text += &shares_of_null(&measured.single);
    text += &disk(measured);
    text += &table::costs(&measured.amplification);
    text += &missing(measured);
    text += &command_lines(measured);
    text
}

fn tables(results: &Results, titles: &[&str]) -> String {
    titles.iter().filter_map(|title| results.table(title)).map(one_table).collect()
}

fn one_table(table: &Table) -> String {
    let mut text = format!(
        "\n### {}\n\n| | load | durability | records/s, median (min to max) | p50 ms | p95 ms | p99 ms \
         | p99.9 ms | CPU-s/GiB | write amplification | log syncs/s | memory, MiB | client CPU \
         | rejected or missed |\n\
         |---|---|---|---|---|---|---|---|---|---|---|---|---|---|\n",
        table.title
    );
    for row in &table.rows {
        text += &one_row(row).unwrap_or_default();
    }
    text
}

fn one_row(row: &Row) -> Option<String> {
    let rate = row.spread(|sample| sample.records_per_second)?;
    let known = |number: fn(&Sample) -> Option<f64>, digits: usize| {
        row.known(number).map_or(String::new(), |spread| format!("{:.digits$}", spread.median))
    };
    let times: Vec<String> = percentiles(row)
        .into_iter()
        .map(|time| time.filter(|time| *time > 0.0).map_or(String::new(), |time| format!("{time:.1}")))
        .collect();
    let refused: u64 = row.samples.iter().map(|sample| sample.refused).sum();
    Some(format!(
        "| {} | {} | {} | **{}** ({} to {}) | {} | {} | {} | {} | {:.0} | {:.0} % | {refused} |\n",
        row.contestant,
        row.method,
        row.durability,
        thousands(rate.median),
        thousands(rate.min),
        thousands(rate.max),
        times.join(" | "),
        known(|sample| sample.cpu_seconds_per_gib, 1),
        known(|sample| sample.disk_bytes_per_byte, 2),
        known(|sample| sample.syncs_per_second, 0),
        row.spread(|sample| sample.resident_bytes as f64)?.median / MIB,
        row.spread(|sample| sample.client_cpu_share)?.median * 100.0,
    ))
}

/// The median of each percentile across the repeats.
fn percentiles(row: &Row) -> [Option<f64>; 4] {
    [0, 1, 2, 3].map(|index| {
        let values = row.samples.iter().filter_map(|sample| sample.percentiles_ms()[index]);
        Spread::of(values).map(|spread| spread.median)
    })
}

/// Anabranch's throughput relative to each rival.
fn ratios(measured: &Measured) -> String {
    let mut text = "\nAnabranch's maximum throughput over gRPC, relative to each rival's best:\n\n| | ratio | the rival's durability |\n|---|---|---|\n".to_owned();
    let others = [
        Replicated::JetStream { streams: 1 },
        Replicated::JetStream { streams: 8 },
        Replicated::Kafka { flush: true },
        Replicated::Kafka { flush: false },
    ];
    for other in others {
        let seen = targets::ratio_to(measured, other).map_or("not measured".to_owned(), |seen| format!("{seen:.2}"));
        let _ = writeln!(text, "| {} | {seen} | {} |", other.name(), other.durability());
    }
    text
}

/// Anabranch's throughput relative to the null pipeline.
fn shares_of_null(single: &Results) -> String {
    let mut text = format!("\n{LIMITS}\n");
    for table in &single.tables {
        let rate = |contestant: Contestant| single.best(table.title, |row| row.contestant == contestant.name());
        if let Some((ours, null)) = rate(Contestant::Anabranch).zip(rate(Contestant::NullPipeline)) {
            let _ = writeln!(text, "- {}: {:.0} %", table.title, ours / null * 100.0);
        }
    }
    text
}

fn disk(measured: &Measured) -> String {
    let Some(disk) = Spread::of(measured.disk.iter().copied()) else { return String::new() };
    let enough = targets::disk_records_per_second(measured).map_or("unknown".to_owned(), thousands);
    format!(
        "\nThe disk writes {:.0} MiB/s ({:.0} to {:.0}) sequentially, with a sync per MiB. That allows {enough} records/s of 1 KiB at our write \
         amplification.\n",
        disk.median / MIB,
        disk.min / MIB,
        disk.max / MIB
    )
}

fn missing(measured: &Measured) -> String {
    let failures: Vec<&String> = measured.replicated.failures.iter().chain(&measured.single.failures).collect();
    if failures.is_empty() {
        return String::new();
    }
    let mut text = "\n## Missing\n\n".to_owned();
    for failure in failures {
        let _ = writeln!(text, "- {failure}");
    }
    text
}

fn command_lines(measured: &Measured) -> String {
    let mut text = "\n## Command lines\n\n| | command line |\n|---|---|\n".to_owned();
    for (contestant, command_line) in measured.replicated.command_lines.iter().chain(&measured.single.command_lines) {
        let _ = writeln!(text, "| {contestant} | {command_line} |");
    }
    text
}

/// The file name and SVG text of each plot.
pub fn plots(measured: &Measured) -> Vec<(String, String)> {
    let single = measured.single.tables.first();
    vec![
        (
            "compare-replicas.svg".to_owned(),
            bars(
                measured.replicated.table(MAX_THROUGHPUT),
                "Three replicas: acknowledged records of 1 KiB per second",
                "Median and range of the repeats. Hollow: acknowledged before it is on disk.",
                |durability| durability.contains("memory"),
            ),
        ),
        ("compare-times.svg".to_owned(), times(measured.replicated.table(OPEN))),
        (
            "compare-single.svg".to_owned(),
            bars(
                single,
                "One node, AWS JSON: acknowledged records of 1 KiB per second",
                "PutRecords of 500, 8 connections. Hollow: acknowledged before it is on disk.",
                |durability| durability.contains("memory"),
            ),
        ),
    ]
}

/// One bar per rival and per Anabranch protocol, for its best load, fastest first. Reference rows get no bar.
fn bars(table: Option<&Table>, title: &str, note: &str, is_hollow: fn(&str) -> bool) -> String {
    let mut bars: Vec<Bar> = Vec::new();
    let rows = table.map_or(&[][..], |table| &table.rows);
    let is_limit = |row: &Row| Contestant::LIMITS.iter().any(|limit| row.contestant == limit.name());
    for row in rows.iter().filter(|row| !is_limit(row)) {
        let Some(spread) = row.spread(|sample| sample.records_per_second) else { continue };
        let protocol = row.method.split(' ').next().unwrap_or_default().replace("PutRecords", "AWS JSON");
        let name = match row.is_ours() && protocol == "gRPC" {
            true => format!("{}, gRPC", row.contestant),
            false if row.is_ours() => format!("{}, AWS JSON", row.contestant),
            false => row.contestant.clone(),
        };
        match bars.iter_mut().find(|bar| bar.name == name) {
            Some(bar) if bar.spread.median < spread.median => bar.spread = spread,
            Some(_) => {}
            None => bars.push(Bar { name, spread, is_ours: row.is_ours(), is_hollow: is_hollow(row.durability) }),
        }
    }
    bars.sort_by(|one, other| other.spread.median.total_cmp(&one.spread.median));
    Bars { title: title.to_owned(), note: note.to_owned(), bars }.svg()
}

fn times(table: Option<&Table>) -> String {
    let rows = table.map_or(&[][..], |table| &table.rows);
    let mut lines: Vec<Line> =
        rows.iter().map(|row| Line { name: row.contestant.clone(), values: percentiles(row).into() }).collect();
    lines.sort_by_key(|line| (!line.name.starts_with("anabranch"), line.name.clone()));
    Lines {
        title: "Three replicas: latency at 5,000 records/s".to_owned(),
        unit: "milliseconds".to_owned(),
        categories: ["p50", "p95", "p99", "p99.9"].map(str::to_owned).into(),
        lines,
    }
    .svg()
}

#[cfg(test)]
mod tests {
    use super::super::super::samples::sample;
    use super::super::results::label;
    use super::super::single;
    use super::*;

    fn measured() -> Measured {
        let mut measured = Measured::default();
        let kafka = Replicated::Kafka { flush: false }.name();
        for (contestant, method, rate) in [
            ("anabranch", "gRPC Produce 1", 2000.0),
            ("anabranch", "gRPC Produce 2", 3000.0),
            (&kafka, "1 producer", 6000.0),
        ] {
            measured.replicated.add(&label(MAX_THROUGHPUT, contestant, method), sample(rate));
        }
        measured.replicated.fail("JetStream is missing", &anyhow::anyhow!("no go"));
        measured
    }

    #[test]
    fn the_page_shows_ratios_and_missing_rivals() {
        let text = body(&measured(), &[(false, "a target".to_owned())]);
        assert!(text.contains("- **MISSED**: a target"), "{text}");
        assert!(text.contains("| 0.50 | 3 replicas, in memory on all in-sync replicas"), "{text}");
        assert!(text.contains("| not measured | 3 replicas, fsync on 2"), "{text}");
        assert!(text.contains("- JetStream is missing: no go"), "{text}");
        assert!(text.contains("| anabranch | gRPC Produce 2 | promise | **3.0k** (3.0k to 3.0k) |"), "{text}");
    }

    #[test]
    fn the_null_pipeline_gets_a_row_but_no_bar() {
        let (mut measured, title) = (Measured::default(), single::LOADS[0].0);
        for (contestant, rate) in [(Contestant::Anabranch, 2000.0), (Contestant::NullPipeline, 5000.0)] {
            measured.single.add(&label(title, contestant.name(), "AWS JSON"), sample(rate));
        }
        let text = body(&measured, &[]);
        assert!(text.contains("| null pipeline | AWS JSON |") && text.contains(&format!("- {title}: 40 %")), "{text}");
        let plots = plots(&measured);
        let (_, bars) = plots.iter().find(|(name, _)| name == "compare-single.svg").expect("it is there");
        assert_eq!(bars.matches("<rect").count(), 1, "{bars}");
    }

    #[test]
    fn a_bar_shows_the_best_load_of_its_contestant() {
        let plots = plots(&measured());
        let (_, bars) = plots.iter().find(|(name, _)| name == "compare-replicas.svg").expect("it is there");
        assert_eq!(bars.matches("<rect").count(), 2, "{bars}");
        assert!(bars.contains("anabranch, gRPC") && bars.contains(">3.0k<"), "{bars}");
    }
}
