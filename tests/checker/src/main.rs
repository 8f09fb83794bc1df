//! `anabranch-checker [FILE]` checks a history, by default from stdin. It exits with 0 if all invariants hold, 1 if one
//! is violated, and 2 if the history cannot be read.

use anabranch_checker::{Checker, HistoryError, Report};
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::process::ExitCode;

fn main() -> ExitCode {
    match check(std::env::args().nth(1).as_deref()) {
        Ok(report) => print_report(&report).unwrap_or(ExitCode::from(2)),
        Err(error) => {
            let _ = writeln!(io::stderr(), "anabranch-checker: {error}");
            ExitCode::from(2)
        }
    }
}

fn check(file: Option<&str>) -> Result<Report, HistoryError> {
    match file {
        None | Some("-") => Checker::check(io::stdin().lock()),
        Some(path) => {
            let opened = File::open(path).map_err(|source| HistoryError::Io { line: 0, source })?;
            Checker::check(BufReader::new(opened))
        }
    }
}

fn print_report(report: &Report) -> io::Result<ExitCode> {
    let mut out = io::stdout().lock();
    for violation in &report.findings.violations {
        writeln!(out, "{violation}")?;
    }
    let (lines, stored, read, count) = (report.lines, report.stored, report.read, report.findings.count);
    write!(out, "{lines} lines, {stored} records acknowledged, {read} read")?;
    if report.longest_wait_ms > 0 {
        write!(out, ", probes waited up to {} ms", report.longest_wait_ms)?;
    }
    if report.calls > 0 {
        write!(out, ", {} calls about streams", report.calls)?;
    }
    if let Some(percent) = report.burst_percent {
        write!(out, ", up to {percent} % of a burst")?;
    }
    writeln!(out, ": {count} violations")?;
    Ok(if count == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
