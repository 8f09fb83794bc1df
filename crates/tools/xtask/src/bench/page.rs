//! Describes the conditions of a run, and writes a comparison into the benchmarks page.

use super::{Harness, idle_machine};
use crate::probe;
use crate::workspace::{self, Workspace};
use anyhow::Context;
use std::fs;
use std::path::Path;
use std::time::Duration;

const PAGE: &str = "docs/benchmarks/README.md";
const CHART: &str = "comparison.svg";
const BEGIN: &str = "<!-- cargo xtask bench compare: begin -->";
const END: &str = "<!-- cargo xtask bench compare: end -->";

/// Probes the load and the disk, and prints and returns the result.
pub fn machine(folder: &Path) -> anyhow::Result<String> {
    let busy = idle_machine::busy_share().map_or("unknown".to_owned(), |share| format!("{:.0} %", share * 100.0));
    let disk = probe::disk_bytes_per_second(folder)? / f64::from(1 << 20);
    let machine = format!("CPU use {busy}, {}; {disk:.0} MiB/s with a sync per MiB", probe::text(folder)?);
    eprintln!("   machine: {machine}");
    Ok(machine)
}

/// The commit, the machine and the length of a run. It contains no local paths.
pub fn head(harness: &Harness, before: &str, elapsed: Duration) -> anyhow::Result<String> {
    let git = |args: &[&str]| workspace::stdout_of(harness.workspace.command("git").args(args));
    let commit = git(&["rev-parse", "--short=12", "HEAD"])?;
    let changes =
        if git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty() { "" } else { " with changes" };
    let is_prebuilt = harness.options.as_built || harness.options.server.is_some();
    let build = if is_prebuilt { "server from an earlier build" } else { "release profile" };
    let cpus = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    Ok(format!(
        "- Commit {}{changes}, {build}; {} repeats in {} s\n- CPU: {}\n- Before: {before}\n- After: {}\n",
        commit.trim(),
        harness.options.repeats(),
        elapsed.as_secs(),
        model.map_or(std::env::consts::ARCH, |(_, model)| model),
        machine(&harness.folder)?
    ))
}

/// Replaces the page's chart, and the text between its markers.
pub fn publish(workspace: &Workspace, chart: &str, results: &str) -> anyhow::Result<()> {
    let path = workspace.root().join(PAGE);
    let results = format!("![Bar chart of the rates and latencies in the first table]({CHART})\n\n{results}");
    let page = with_results(&fs::read_to_string(&path)?, &results);
    fs::write(&path, page.with_context(|| format!("{PAGE} needs the lines {BEGIN} and {END}"))?)?;
    fs::write(path.with_file_name(CHART), chart)?;
    println!("updated {PAGE} and its {CHART}");
    Ok(())
}

fn with_results(page: &str, results: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    Some(format!("{before}{BEGIN}\n\n{results}\n{END}{}", rest.split_once(END)?.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_results_replace_the_old_ones_in_the_page() {
        let page = include_str!("../../../../../docs/benchmarks/README.md");
        let first = with_results(page, "first results\n").expect("the page has both markers");
        assert_eq!(with_results(&first, "second results\n"), Some(first.replace("first results", "second results")));
        assert!(first.contains("## Method"));
    }
}
