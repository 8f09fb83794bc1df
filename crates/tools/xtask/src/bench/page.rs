//! Describes the conditions of a run, and writes a comparison into the benchmarks page.

use super::journal::Journal;
use super::loads::SUSTAINED_SECONDS;
use super::samples::{Samples, Step};
use super::{Harness, Options, Suite, chart, plan, rows, tables};
use crate::probe;
use crate::workspace;
use anyhow::{Context, ensure};
use std::fs;
use std::path::Path;

const PAGE: &str = "docs/benchmarks/README.md";
const CHART: &str = "comparison.svg";
const SETTINGS: &str = "settings.md";
const REPEATS_MIN: usize = 3;
const BEGIN: &str = "<!-- cargo xtask bench compare: begin -->";
const END: &str = "<!-- cargo xtask bench compare: end -->";

/// The commit, the machine and the failed attempts of a run. It contains no local paths.
pub fn head(harness: &Harness, before: &str, journal: &Journal) -> anyhow::Result<String> {
    let git = |args: &[&str]| workspace::stdout_of(harness.workspace.command("git").args(args));
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    let changes =
        if git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty() { "" } else { " with changes" };
    let is_prebuilt = harness.options.as_built || harness.options.server.is_some();
    let build = if is_prebuilt { "server from an earlier build" } else { "release profile" };
    let cpus = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let mut head = format!(
        "- Commit {}{changes}, {build}; {} repeats on {}\n- Before: {before}\n- After: {}\n{}",
        commit.trim(),
        harness.options.repeats(),
        model.map_or(std::env::consts::ARCH, |(_, model)| model),
        probe::text(&harness.folder)?,
        harness.options.links.describe()
    );
    for line in journal.with("warm_up_seconds") {
        head += &format!("- Kafka warmed up for {} s\n", line["warm_up_seconds"]);
    }
    for line in journal.with("error") {
        head += &format!("- An attempt failed: {} on {}\n", line["load"], line["system"]);
    }
    Ok(head)
}

/// Whether a run with these options follows the method that the page describes.
pub fn follows_method(suite: Suite, options: &Options) -> bool {
    let is_whole = suite == Suite::Compare && options.only.is_empty() && !options.trial;
    is_whole && options.repeats() >= REPEATS_MIN && options.sustained_seconds(suite) == SUSTAINED_SECONDS
}

pub fn ensure_complete(steps: &[Step], samples: &Samples) -> anyhow::Result<()> {
    let missing: Vec<String> = plan::missing(steps, samples).iter().map(tables::step_name).collect();
    ensure!(
        missing.is_empty(),
        "nothing is published; add --resume to take the missing samples:\n{}",
        missing.join("\n")
    );
    Ok(())
}

/// Replaces the chart, and the text between the markers of both pages. Fails if a sample or a cost is missing.
pub fn publish(root: &Path, head: &str, samples: &Samples) -> anyhow::Result<()> {
    let options = Options::default();
    let rows = rows::select(Suite::Compare, &options)?;
    let loads = rows::loads(&rows, Suite::Compare);
    ensure_complete(&plan::steps(&loads, Suite::Compare, &options), samples)?;
    for sample in samples.0.iter().filter(|sample| tables::has_costs(sample.step.load)) {
        let is_whole = tables::COSTS.iter().all(|metric| sample.get(*metric).is_some());
        ensure!(is_whole, "nothing is published, because a report lacks a figure: {}", sample.report);
    }
    let page = root.join(PAGE);
    let results = tables::for_page(&rows, &loads, samples);
    let results = format!("{head}\n{results}\n![Bar chart of the first table]({CHART})\n");
    for (path, text) in [(page.clone(), results), (page.with_file_name(SETTINGS), tables::settings(&loads, samples))] {
        let updated = with_results(&fs::read_to_string(&path)?, &text);
        fs::write(&path, updated.with_context(|| format!("{} needs the lines {BEGIN} and {END}", path.display()))?)?;
    }
    fs::write(page.with_file_name(CHART), chart::svg(&rows, samples))?;
    println!("updated {PAGE}, with its {SETTINGS} and {CHART}");
    Ok(())
}

fn with_results(page: &str, results: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    Some(format!("{before}{BEGIN}\n\n{results}\n{END}{}", rest.split_once(END)?.1))
}

#[cfg(test)]
mod tests {
    use super::super::settings;
    use super::*;

    #[test]
    fn a_shortened_or_partial_run_is_not_for_the_page() {
        let follows =
            |suite, line: &str| follows_method(suite, &Options::parse(&line.split(' ').collect::<Vec<_>>()).unwrap());
        assert!(follows(Suite::Compare, "--resume --repeats 5"));
        assert!(!follows(Suite::Quick, "--seconds 60"));
        for line in ["--trial --repeats 3", "--only json", "--repeats 2", "--seconds 20"] {
            assert!(!follows(Suite::Compare, line), "{line}");
        }
    }

    #[test]
    fn the_page_changes_only_if_no_sample_or_cost_is_missing() {
        let root = std::env::temp_dir().join(format!("bench-page-{}", std::process::id()));
        let page = root.join(PAGE);
        let empty = format!("{BEGIN}{END}");
        fs::create_dir_all(page.parent().unwrap()).unwrap();
        fs::write(&page, &empty).unwrap();
        fs::write(page.with_file_name(SETTINGS), include_str!("../../../../../docs/benchmarks/settings.md")).unwrap();
        let options = Options::default();
        let loads = rows::loads(&rows::select(Suite::Compare, &options).unwrap(), Suite::Compare);
        let steps = plan::steps(&loads, Suite::Compare, &options);
        let mut samples = Samples::filled(&steps, |step| {
            let is_first = step.setting == settings::of(step.load)[0];
            if is_first == step.load.1.is_open_loop() { 1.0 } else { 2.0 }
        });
        for (index, step) in steps.iter().enumerate() {
            let removed = samples.0.remove(index);
            assert!(publish(&root, "", &samples).unwrap_err().to_string().contains(&tables::step_name(step)));
            samples.0.insert(index, removed);
        }
        let cost = samples.0.last_mut().unwrap().report["peer_bytes_per_byte"].take();
        assert!(publish(&root, "", &samples).unwrap_err().to_string().contains("lacks a figure"));
        assert_eq!(fs::read_to_string(&page).unwrap(), empty);

        samples.0.last_mut().unwrap().report["peer_bytes_per_byte"] = cost;
        publish(&root, "", &samples).unwrap();
        assert!(fs::read_to_string(&page).unwrap().contains("| Write JSON | records/s | 2.00 (2.00 to 2.00) |"));
        let tried = fs::read_to_string(page.with_file_name(SETTINGS)).unwrap();
        assert!(tried.contains("`--connections 2 LARGE_BATCHES --fetchers 4 LZ4`"), "{tried}");
        assert!(settings::NAMED.iter().all(|(_, flags)| tried.matches(flags).count() == 1), "{tried}");
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn new_results_replace_the_old_ones_in_the_page() {
        let page = include_str!("../../../../../docs/benchmarks/README.md");
        let first = with_results(page, "first results\n").expect("the page has both markers");
        assert_eq!(with_results(&first, "second results\n"), Some(first.replace("first results", "second results")));
        assert!(first.contains("## Method"));
    }
}
