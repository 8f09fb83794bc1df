//! Formats the results as Markdown tables.

use super::loads::{Load, System, Work};
use super::rows::{Row, Target};
use super::samples::{Build, Figure, Metric, Sample, Samples};
use std::collections::BTreeSet;

const DETAILS: [Metric; 5] = [Metric::P50, Metric::P99, Metric::Cpu, Metric::ClientCores, Metric::Failed];
const RESULT_HEAD: [&str; 6] = ["row", "load", "unit", "result", "reference", "ratio"];

/// Both tables for the benchmarks page. Targets and the baseline serve only our tuning, so they are left out.
pub fn for_page(rows: &[Row], loads: &BTreeSet<Load>, samples: &Samples) -> String {
    let has_baseline = |row: &Row| row.reference.is_some_and(|reference| reference.build == Build::Baseline);
    let shown = rows.iter().filter_map(|row| {
        if !has_baseline(row) {
            return Some(*row);
        }
        let is_repeated = rows.iter().any(|other| other.figure == row.figure && !has_baseline(other));
        (!is_repeated).then_some(Row { reference: None, ..*row })
    });
    let results = table(&RESULT_HEAD, shown.map(|row| result_cells(&row, samples)));
    format!("{results}\n{}", loads_of_builds(loads, &[Build::Current], samples))
}

/// Each row with its reference and verdict, and with the baseline if one was measured.
pub fn rows(rows: &[Row], samples: &Samples) -> String {
    let has_baseline = samples.0.iter().any(|sample| sample.build == Build::Baseline);
    let mut head = [RESULT_HEAD.as_slice(), &["target", "verdict"]].concat();
    if has_baseline {
        head.extend(["baseline", "result ÷ baseline"]);
    }
    let lines = rows.iter().map(|row| {
        let target = row.target.map(|target| match target {
            Target::AtLeast(min) => format!("≥ {min}"),
            Target::AtMost(max) => format!("≤ {max}"),
        });
        let verdict = match row.is_met(samples) {
            Some(true) => "met",
            Some(false) => "**missed**",
            None if row.target.is_some() => "not measured",
            None => "",
        };
        let mut line = result_cells(row, samples);
        line.extend([target.unwrap_or_default(), verdict.to_owned()]);
        if has_baseline {
            let result = samples.median(row.figure);
            let baseline = samples.median(Figure { build: Build::Baseline, ..row.figure });
            line.extend([cell(baseline), cell(result.zip(baseline).map(|(result, baseline)| result / baseline))]);
        }
        line
    });
    table(&head, lines)
}

/// The cells under [`RESULT_HEAD`].
fn result_cells(row: &Row, samples: &Samples) -> Vec<String> {
    let reference = row
        .reference
        .map(|reference| format!("{} {}", reference_name(row.figure, reference), cell(samples.median(reference))));
    let mut cells = Vec::from([row.name, row.title, row.figure.metric.field_and_unit().1].map(str::to_owned));
    cells.extend([cell(samples.median(row.figure)), reference.unwrap_or_default(), cell(row.ratio(samples))]);
    cells
}

/// Each load with its best client count, and the results of the other counts.
pub fn loads(loads: &BTreeSet<Load>, samples: &Samples) -> String {
    loads_of_builds(loads, &[Build::Current, Build::Baseline], samples)
}

fn loads_of_builds(loads: &BTreeSet<Load>, builds: &[Build], samples: &Samples) -> String {
    let mut head = vec!["system", "load", "clients", "records/s (range)"];
    head.extend(DETAILS.map(|metric| metric.field_and_unit().1));
    head.push("other client counts");
    let loads = loads.iter().filter(|load| load.1 != Work::Nothing);
    let cases = loads.flat_map(|load| builds.iter().map(move |build| (*build, *load)));
    let lines = cases.filter_map(|(build, load)| {
        let best = samples.best_clients(build, load)?;
        let figure = |metric| Figure { build, load, metric };
        let rates = samples.values(figure(Metric::Rate));
        let (min, max) = (number(*rates.first()?), number(*rates.last()?));
        let rate = format!("{} ({min} to {max})", cell(samples.median(figure(Metric::Rate))));
        let mut line = vec![system_name(load.0, build), load.title_and_command().0.to_owned(), best.to_string(), rate];
        line.extend(DETAILS.map(|metric| match metric {
            Metric::Failed => samples.values(figure(metric)).iter().sum::<f64>().to_string(),
            // Streaming reads have no latency.
            _ => cell(samples.median(figure(metric)).filter(|median| *median > 0.0)),
        }));
        let (deciding, unit) = (Metric::deciding(load), if load.is_open_loop() { " ms" } else { "/s" });
        let others = samples.of(build, load).filter(|sample| sample.clients != best);
        let others = others.map(|sample| format!("{}: {}{unit}", sample.clients, number(sample.get(deciding))));
        line.push(others.collect::<Vec<_>>().join("; "));
        Some(line)
    });
    table(&head, lines)
}

/// The numbers of one sample, for the progress line.
pub fn summary(sample: &Sample) -> String {
    let metrics =
        [Metric::Rate, Metric::ServerCores].into_iter().chain(DETAILS).filter(|metric| sample.get(*metric) > 0.0);
    let each = metrics.map(|metric| format!("{} {}", metric.field_and_unit().1, number(sample.get(metric))));
    each.collect::<Vec<_>>().join(", ")
}

/// The name of a system in tables and progress lines.
pub fn system_name(system: System, build: Build) -> String {
    format!("{}{}", system.name(), if build == Build::Baseline { " (baseline)" } else { "" })
}

/// Names a reference by how it differs from the figure.
fn reference_name(figure: Figure, reference: Figure) -> String {
    let (Load(system, work), title) = (reference.load, reference.load.title_and_command().0);
    if reference.build == Build::Baseline {
        "baseline:".to_owned()
    } else if reference.metric != figure.metric {
        format!("{}:", reference.metric.field_and_unit().1)
    } else if work == figure.load.1 {
        format!("{}:", system.name())
    } else if system == figure.load.0 {
        format!("{title}:")
    } else {
        format!("{}, {title}:", system.name())
    }
}

fn table(head: &[&str], lines: impl Iterator<Item = Vec<String>>) -> String {
    let mut text = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len()));
    for line in lines {
        text += &format!("| {} |\n", line.join(" | "));
    }
    text
}

fn cell(value: Option<f64>) -> String {
    value.map_or_else(|| "-".to_owned(), number)
}

/// At least three digits, with thousands separated.
pub fn number(value: f64) -> String {
    if value < 100.0 {
        return format!("{value:.*}", if value < 10.0 { 2 } else { 1 });
    }
    let mut text = format!("{value:.0}");
    for at in (1..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(at, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::{Suite, rows as all_rows};
    use super::*;
    use serde_json::json;

    #[test]
    fn numbers_keep_three_digits_and_separate_thousands() {
        let seen = [0.456, 12.34, 999.0, 1000.0, 123_456.0, 1_234_567.0].map(number);
        assert_eq!(seen, ["0.46", "12.3", "999", "1,000", "123,456", "1,234,567"]);
    }

    fn cpu_samples() -> Samples {
        let sample = |build, system, cpu: u32| {
            let report = json!({ "records_per_second": 1000, "server_cpu_us_per_record": cpu });
            Sample { build, load: Load(system, Work::PutRecord), repeat: 0, clients: 64, report }
        };
        Samples(vec![
            sample(Build::Current, System::OneNode, 50),
            sample(Build::Current, System::ThreeNodes, 150),
            sample(Build::Baseline, System::ThreeNodes, 300),
        ])
    }

    #[test]
    fn the_page_gets_results_without_targets_or_the_baseline() {
        let selected = all_rows::select(Suite::Compare, &[]).expect("all rows");
        let text = for_page(&selected, &all_rows::loads(&selected, Suite::Compare), &cpu_samples());
        assert!(text.contains("| 150 | one node: 50.0 | 3.00 |\n"), "{text}");
        assert!(text.contains("| three nodes | PutRecord | 64 |"), "{text}");
        assert!(text.contains("| idle-cluster |"), "{text}");
        for word in ["target", "missed", "baseline"] {
            assert!(!text.contains(word), "{word} in {text}");
        }
    }

    #[test]
    fn a_row_shows_its_ratio_verdict_and_baseline() {
        let samples = cpu_samples();
        let text = rows(&all_rows::select(Suite::Quick, &[]).expect("all rows"), &samples);
        assert!(text.contains("| 150 | one node: 50.0 | 3.00 | ≤ 2.5 | **missed** | 300 | 0.50 |"), "{text}");
        assert!(text.contains("| 1,000 | baseline: 1,000 | 1.00 |  |  |"), "{text}");
        assert!(text.contains("| - | ferrokinesis: - | - | ≥ 2.5 | not measured |"), "{text}");
    }
}
