//! Describes the conditions of a run, and writes a comparison into the benchmarks page.

use super::journal::Journal;
use super::loads::SUSTAINED_SECONDS;
use super::rows::Part;
use super::samples::{Samples, Step};
use super::{Harness, Options, Suite, chart, plan, rows, tables};
use crate::{guided, probe, workspace};
use anyhow::{Context, ensure};
use std::fs;
use std::path::Path;

const PAGE: &str = "docs/benchmarks/README.md";
const SETTINGS: &str = "running.md";
const REPEATS_MIN: usize = 3;

/// The commit, the machine and the failed attempts of a run. It contains no local paths.
pub fn head(harness: &Harness, sync_ms_before: f64, journal: &Journal) -> anyhow::Result<String> {
    let git = |args: &[&str]| workspace::stdout_of(harness.workspace.command("git").args(args));
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    let changes =
        if git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty() { "" } else { " with changes" };
    let is_prebuilt = harness.options.as_built || harness.options.server.is_some();
    let build = if harness.server == guided::program(harness.workspace) {
        "built as for the packages"
    } else if is_prebuilt {
        "server from an earlier build"
    } else {
        "release profile"
    };
    let cpus = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));

    let mut head = format!(
        "- Commit {}{changes}, {build}; {} repeats on {} cores of {}\n",
        commit.trim(),
        harness.options.repeats(),
        std::thread::available_parallelism()?,
        model.map_or(std::env::consts::ARCH, |(_, model)| model),
    );
    head += &format!(
        "- A synced write of 4 KiB took a median of {sync_ms_before:.2} ms before the run, and {:.2} ms after it\n",
        probe::sync_ms(&harness.folder)?
    );
    head += &harness.options.links.describe();
    for line in journal.with("error") {
        head += &format!("- An attempt failed: {} on {}\n", line["load"], line["system"]);
    }
    Ok(head)
}

/// The parts that a run with these options measures by the method that the page describes.
pub fn published_parts(suite: Suite, options: &Options) -> Vec<Part> {
    let is_full_length = !options.trial && options.sustained_seconds(suite) == SUSTAINED_SECONDS;
    let follows_method = suite == Suite::Compare && is_full_length && options.repeats() >= REPEATS_MIN;
    let is_selected = |part: &Part| options.only.is_empty() || options.only.iter().any(|name| name == part.name());
    Part::ALL.into_iter().filter(|part| follows_method && is_selected(part)).collect()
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

/// Replaces the chart of `part`, and the text between its markers on both pages. Fails if a sample or a cost is missing.
pub fn publish(root: &Path, part: Part, head: &str, samples: &Samples) -> anyhow::Result<()> {
    let rows = part.rows();
    let loads = rows::loads(&rows, Suite::Compare);
    ensure_complete(&plan::steps(&loads, Suite::Compare, &Options::default()), samples)?;
    for sample in samples.0.iter().filter(|sample| loads.contains(&sample.step.load)) {
        let is_whole = tables::COSTS.iter().all(|metric| sample.get(*metric).is_some());
        let name = part.name();
        ensure!(
            is_whole || !tables::has_costs(sample.step.load),
            "{name} is not published, because a report lacks a figure: {}",
            sample.report
        );
    }

    let page = root.join(PAGE);
    let chart = format!("{}.svg", part.name());
    let results = tables::for_page(&rows, &loads, samples);
    let results = match part {
        // The page begins with this chart.
        Part::WholeJob => format!("{results}\n{head}"),
        Part::SingleLoads => {
            format!("### Single loads\n\n![Bar chart of the next table]({chart})\n\n{results}\n{head}")
        }
    };
    for (path, text) in [(page.clone(), results), (page.with_file_name(SETTINGS), tables::settings(&loads, samples))] {
        let updated = with_results(&fs::read_to_string(&path)?, part, &text);
        fs::write(&path, updated.with_context(|| format!("{} needs the lines {:?}", path.display(), markers(part)))?)?;
    }
    fs::write(page.with_file_name(&chart), chart::svg(&rows, samples))?;
    println!("updated {PAGE}, with its {SETTINGS} and {chart}");
    Ok(())
}

fn markers(part: Part) -> [String; 2] {
    ["begin", "end"].map(|edge| format!("<!-- {}: {edge} -->", part.name()))
}

fn with_results(page: &str, part: Part, results: &str) -> Option<String> {
    let [begin, end] = markers(part);
    let (before, rest) = page.split_once(&begin)?;
    Some(format!("{before}{begin}\n\n{results}\n{end}{}", rest.split_once(&end)?.1))
}

#[cfg(test)]
mod tests {
    use super::super::settings;
    use super::*;

    #[test]
    fn a_shortened_run_or_one_of_single_rows_is_not_for_the_page() {
        let parts =
            |suite, line: &str| published_parts(suite, &Options::parse(&line.split(' ').collect::<Vec<_>>()).unwrap());
        assert_eq!(parts(Suite::Compare, "--resume --repeats 5"), Part::ALL);
        assert_eq!(parts(Suite::Compare, "--only whole-job,json"), [Part::WholeJob]);
        assert_eq!(parts(Suite::Quick, "--seconds 60"), []);
        for line in ["--trial --repeats 3", "--only json", "--repeats 2", "--seconds 20"] {
            assert_eq!(parts(Suite::Compare, line), [], "{line}");
        }
    }

    #[test]
    fn a_part_changes_the_page_only_if_none_of_its_samples_or_costs_is_missing() {
        let root = std::env::temp_dir().join(format!("bench-page-{}", std::process::id()));
        let page = root.join(PAGE);
        fs::create_dir_all(page.parent().unwrap()).unwrap();
        for (part, title, setting) in [
            (Part::WholeJob, "Whole job", "--fetchers 4 LZ4 MANY_PARTITIONS`"),
            (Part::SingleLoads, "Write JSON", "`--connections 2 LARGE_BATCHES --fetchers 4 LZ4`"),
        ] {
            let empty = markers(part).concat();
            fs::write(&page, &empty).unwrap();
            fs::write(page.with_file_name(SETTINGS), &empty).unwrap();
            let steps = plan::steps(&rows::loads(&part.rows(), Suite::Compare), Suite::Compare, &Options::default());
            let mut samples = Samples::filled(&steps, |step| {
                let is_first = step.setting == settings::of(step.load)[0];
                if is_first == step.load.1.is_open_loop() { 1.0 } else { 2.0 }
            });
            let error = |samples: &Samples| publish(&root, part, "", samples).unwrap_err().to_string();

            for (index, step) in steps.iter().enumerate() {
                let removed = samples.0.remove(index);
                assert!(error(&samples).contains(&tables::step_name(step)));
                samples.0.insert(index, removed);
            }
            let cost = samples.0.last_mut().unwrap().report["peer_bytes_per_byte"].take();
            assert!(error(&samples).contains("lacks a figure"));
            assert_eq!(fs::read_to_string(&page).unwrap(), empty);

            samples.0.last_mut().unwrap().report["peer_bytes_per_byte"] = cost;
            publish(&root, part, "", &samples).unwrap();
            let row = format!("| {title} | records/s | 2.00 (2.00 to 2.00) |");
            assert!(fs::read_to_string(&page).unwrap().contains(&row));
            let tried = fs::read_to_string(page.with_file_name(SETTINGS)).unwrap();
            assert!(tried.contains(setting), "{tried}");
            for (name, flags) in settings::NAMED {
                let is_used = tried.contains(&format!(" {name}"));
                assert!(tried.matches(flags).count() == usize::from(is_used), "{name} in {tried}");
            }
        }
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn new_results_replace_only_the_old_ones_of_their_part() {
        let results = include_str!("../../../../../docs/benchmarks/README.md");
        for page in [results, include_str!("../../../../../docs/benchmarks/running.md")] {
            let both = with_results(page, Part::WholeJob, "job results\n")
                .and_then(|page| with_results(&page, Part::SingleLoads, "first results\n"))
                .expect("the page has all markers");
            let again = with_results(&both, Part::SingleLoads, "second results\n");
            assert_eq!(again, Some(both.replace("first results", "second results")));
            assert!(both.contains("job results") && both.starts_with("# "));
        }
    }
}
