//! Formats the results as Markdown tables.

use super::loads::{Load, Stage, System, Work};
use super::rows::{Row, Target};
use super::samples::Metric::{
    ClientCores, Cpu, DiskBytes, DiskRate, Failed, P50, P99, PeerBytes, Rate, Seconds, ServerCores, StoredBytes,
};
use super::samples::{Build, Figure, Metric, Sample, Samples, Spread, Step, TRYOUT};
use super::settings::NAMED;
use std::collections::{BTreeMap, BTreeSet};

pub const METRICS: [Metric; 12] =
    [Rate, Seconds, P50, P99, Cpu, ServerCores, ClientCores, DiskBytes, DiskRate, PeerBytes, StoredBytes, Failed];
/// The columns of the table of costs.
pub const COSTS: [Metric; 7] = [Seconds, P99, Cpu, ClientCores, DiskBytes, PeerBytes, Failed];

/// Both tables for the benchmarks page. Targets and the baseline serve only our tuning, so they are left out.
pub fn for_page(rows: &[Row], loads: &BTreeSet<Load>, samples: &Samples) -> String {
    let mut previous = None;
    let lines = rows.iter().filter(|row| row.has_rival()).map(|row| {
        let mut line = result_cells(row, samples);
        if previous.replace(row.figure) == Some(row.figure) {
            line[..3].fill(String::new());
        }
        line
    });
    let results = table(&["load", "unit", "Anabranch", "compared with", "ratio"], lines);
    let cases = loads.iter().filter(|load| has_costs(**load)).map(|load| (load.1, load.0, Build::Current));
    format!("{results}\n{}", medians(&cases.collect(), &COSTS, samples))
}

/// Whether the page shows [`COSTS`] for a load.
pub fn has_costs(load: Load) -> bool {
    !matches!(load.1.stage(), Stage::Bursts | Stage::StoredJob) && load.0 != System::Disk
}

/// Each row with its reference and verdict, and with the baseline if one was measured.
pub fn rows(rows: &[Row], samples: &Samples) -> String {
    let has_baseline = samples.0.iter().any(|sample| sample.step.build == Build::Baseline);
    let mut head = vec!["row", "system", "load", "unit", "result", "reference", "ratio", "target", "verdict"];
    head.extend(has_baseline.then_some("result ÷ baseline"));
    let lines = rows.iter().map(|row| {
        let target = row.target.map(|target| match target {
            Target::AtLeast(min) => format!("≥ {min}"),
            Target::AtMost(max) => format!("≤ {max}"),
        });
        let verdict = match row.is_met(samples) {
            Some(true) => "met",
            Some(false) if row.is_missed(rows, samples) => "**missed**",
            Some(false) => "its alternative is met",
            None if row.target.is_some() => "not measured",
            None => "",
        };
        let mut line = vec![row.name.to_owned(), row.figure.load.0.name().to_owned()];
        line.extend(result_cells(row, samples));
        line.extend([target.unwrap_or_default(), verdict.to_owned()]);
        line.extend(has_baseline.then(|| with_range(row.baseline().ratio(samples))));
        line
    });
    table(&head, lines)
}

fn result_cells(row: &Row, samples: &Samples) -> Vec<String> {
    let named =
        |reference| format!("{}: {}", reference_name(row.figure, reference), with_range(samples.spread(reference)));
    vec![
        row.figure.load.1.title().to_owned(),
        row.figure.metric.field_and_unit().1.to_owned(),
        with_range(samples.spread(row.figure)),
        row.reference.map(named).unwrap_or_default(),
        with_range(row.ratio(samples)),
    ]
}

/// Every metric of every load.
pub fn loads(samples: &Samples) -> String {
    let cases = samples.0.iter().map(|Sample { step, .. }| (step.load.1, step.load.0, step.build));
    medians(&cases.collect(), &METRICS, samples)
}

fn medians(cases: &BTreeSet<(Work, System, Build)>, metrics: &[Metric], samples: &Samples) -> String {
    let mut head = vec!["load", "system"];
    head.extend(metrics.iter().map(|metric| metric.field_and_unit().1));
    let lines = cases.iter().map(|&(work, system, build)| {
        let cell = |&metric| match (metric, samples.spread(Figure { build, load: Load(system, work), metric })) {
            // Reads have no latency.
            (_, None) | (P50 | P99, Some(Spread { max: 0.0, .. })) => "-".to_owned(),
            // A median would hide one bad repeat.
            (Failed, Some(spread)) => spread.max.to_string(),
            (_, Some(spread)) => number(spread.median),
        };
        [work.title().to_owned(), system_name(system, build)].into_iter().chain(metrics.iter().map(cell)).collect()
    });
    table(&head, lines)
}

/// The tryouts, with each winner in bold.
pub fn settings(loads: &BTreeSet<Load>, samples: &Samples) -> String {
    let mut lines_by_work = BTreeMap::<Work, Vec<Vec<String>>>::new();
    for load in loads {
        let mut system = load.0.name();
        for sample in samples.tryouts(*load) {
            let Some(value) = sample.get(Metric::deciding(load.1)) else { continue };
            let setting = &sample.step.setting;
            let bold = if samples.best_setting(*load) == Some(setting) { "**" } else { "" };
            let result = format!("{bold}{}{bold}", number(value));
            let setting = NAMED.iter().fold(setting.clone(), |text, (name, flags)| text.replace(flags, name));
            let line = vec![std::mem::take(&mut system).to_owned(), result, format!("`{setting}`")];
            lines_by_work.entry(load.1).or_default().push(line);
        }
    }
    let sections = lines_by_work.into_iter().map(|(work, lines)| {
        let unit = Metric::deciding(work).field_and_unit().1;
        format!("## {}\n\n{}", work.title(), table(&["system", unit, "setting"], lines.into_iter()))
    });
    let tryouts = || loads.iter().flat_map(|load| samples.tryouts(*load));
    let used = NAMED.iter().filter(|(_, flags)| tryouts().any(|sample| sample.step.setting.contains(flags)));
    let names = used.map(|(name, flags)| vec![format!("`{name}`"), format!("`{flags}`")]);
    [table(&["name", "stands for"], names)].into_iter().chain(sections).collect::<Vec<_>>().join("\n")
}

/// The numbers of one sample, for the progress line.
pub fn summary(sample: &Sample) -> String {
    let each = METRICS.iter().filter_map(|metric| {
        let value = sample.get(*metric).filter(|value| *value > 0.0)?;
        Some(format!("{} {}", metric.field_and_unit().1, number(value)))
    });
    each.collect::<Vec<_>>().join(", ")
}

pub fn step_name(step: &Step) -> String {
    let round = if step.round == TRYOUT { "tryout".to_owned() } else { format!("repeat {}", step.round) };
    format!("{}; {}; {round} {}", step.load.1.title(), system_name(step.load.0, step.build), step.setting)
}

/// The name of a system in tables and progress lines.
pub fn system_name(system: System, build: Build) -> String {
    format!("{}{}", system.name(), if build == Build::Baseline { " (baseline)" } else { "" })
}

/// Names a reference by how it differs from the figure.
fn reference_name(figure: Figure, reference: Figure) -> &'static str {
    if reference.build == Build::Baseline {
        "baseline"
    } else if reference.metric != figure.metric {
        reference.metric.field_and_unit().1
    } else if reference.load.0 == figure.load.0 {
        reference.load.1.title()
    } else {
        reference.load.0.name()
    }
}

pub fn table(head: &[&str], lines: impl Iterator<Item = Vec<String>>) -> String {
    let mut text = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len()));
    for line in lines {
        text += &format!("| {} |\n", line.join(" | "));
    }
    text
}

fn with_range(spread: Option<Spread>) -> String {
    let Some(Spread { min, median, max }) = spread else { return "-".to_owned() };
    format!("{} ({} to {})", number(median), number(min), number(max))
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
    use super::super::{Options, Suite, plan, rows as all_rows};
    use super::*;

    #[test]
    fn numbers_keep_three_digits_and_separate_thousands() {
        let seen = [0.456, 12.34, 999.0, 1000.0, 123_456.0, 1_234_567.0].map(number);
        assert_eq!(seen, ["0.46", "12.3", "999", "1,000", "123,456", "1,234,567"]);
    }

    /// The terminal's table and the page's. We reach 10, 20 and 30, the baseline 40, and each rival 20.
    fn texts(disk: f64) -> (String, String) {
        let options = Options::parse(&["--baseline", "old"]).unwrap();
        let selected = all_rows::select(Suite::Compare, &options).unwrap();
        let loads = all_rows::loads(&selected, Suite::Compare);
        let samples = Samples::filled(&plan::steps(&loads, Suite::Compare, &options), |step| match step.load.0 {
            System::Disk => disk,
            _ if step.build == Build::Baseline => 40.0,
            system if system.is_ours() => 10.0 * step.round as f64,
            _ => 20.0,
        });
        (rows(&selected, &samples), for_page(&selected, &loads, &samples))
    }

    #[test]
    fn the_page_gets_ranges_without_targets_or_the_baseline() {
        let text = texts(20.0).1;
        assert!(text.contains("| 20.0 (10.0 to 30.0) | Kafka, fsync: 20.0 (20.0 to 20.0) | 1.00 (0.50 to 1.50) |\n"));
        for word in ["target", "missed", "baseline"] {
            assert!(!text.contains(word), "{word} in {text}");
        }
    }

    #[test]
    fn a_target_is_missed_unless_it_or_its_alternative_is_met() {
        let text = texts(20.0).0;
        assert!(text.contains("| ≥ 0.97 | **missed** | 0.50 (0.25 to 0.75) |"), "{text}");
        assert!(text.contains("| disk bytes | 20.0 (10.0 to 30.0) |  | - | ≤ 2 | **missed** |"), "{text}");
        assert_eq!(text.matches("its alternative is met").count(), 1, "{text}");
        assert!(!texts(100.0).0.contains("alternative"));
    }
}
