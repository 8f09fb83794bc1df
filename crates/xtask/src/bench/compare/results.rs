//! The samples of a run, as tables of rows in the order of first measurement.

use super::super::Harness;
use super::super::cell::Sample;
use super::super::numbers::Spread;
use anyhow::Context;
use serde_json::json;
use std::fs::File;
use std::io::Write;

/// Tables and failures.
#[derive(Debug, Default)]
pub struct Results {
    /// One table per load.
    pub tables: Vec<Table>,
    /// Contestants that are missing or incomplete, with the reason.
    pub failures: Vec<String>,
    /// Each contestant and how it was started.
    pub command_lines: Vec<(String, String)>,
}

/// The results of one load.
#[derive(Debug)]
pub struct Table {
    /// The load's name.
    pub title: &'static str,
    /// One row per contestant and client method.
    pub rows: Vec<Row>,
}

/// One contestant under one load.
#[derive(Debug)]
pub struct Row {
    /// The contestant's name.
    pub contestant: String,
    /// The client's protocol and settings.
    pub method: String,
    /// What an acknowledgement guarantees.
    pub durability: &'static str,
    /// One sample per repeat.
    pub samples: Vec<Sample>,
}

/// Identifies the row of a sample.
#[derive(Debug, Clone)]
pub struct Label {
    /// The table's title.
    pub title: &'static str,
    /// The contestant's name.
    pub contestant: String,
    /// The client's protocol and settings.
    pub method: String,
    /// What an acknowledgement guarantees.
    pub durability: &'static str,
}

impl Results {
    /// Adds a sample to its row.
    pub fn add(&mut self, label: &Label, sample: Sample) {
        eprintln!(
            "   {}: {}, {}: {:.0}/s, p50 {:.1} ms",
            label.title, label.contestant, label.method, sample.records_per_second, sample.latency_p50_ms
        );
        let at = self.tables.iter().position(|table| table.title == label.title).unwrap_or_else(|| {
            self.tables.push(Table { title: label.title, rows: Vec::new() });
            self.tables.len() - 1
        });
        let rows = &mut self.tables[at].rows;
        let same = |row: &&mut Row| row.contestant == label.contestant && row.method == label.method;
        if let Some(row) = rows.iter_mut().find(same) {
            row.samples.push(sample);
            return;
        }
        rows.push(Row {
            contestant: label.contestant.clone(),
            method: label.method.clone(),
            durability: label.durability,
            samples: vec![sample],
        });
    }

    /// Records that a contestant is missing or failed.
    pub fn fail(&mut self, who: &str, error: &anyhow::Error) {
        let line = format!("{who}: {error:#}");
        eprintln!("   {line}");
        // Keep only the first line, which has the reason.
        let line = line.lines().next().unwrap_or_default().replace('|', "/");
        if !self.failures.contains(&line) {
            self.failures.push(line);
        }
    }

    /// Records a contestant's command line, once.
    pub fn started(&mut self, contestant: &str, command_line: &str) {
        if !self.command_lines.iter().any(|(known, _)| known == contestant) {
            self.command_lines.push((contestant.to_owned(), command_line.to_owned()));
        }
    }

    /// The table with this title.
    pub fn table(&self, title: &str) -> Option<&Table> {
        self.tables.iter().find(|table| table.title == title)
    }

    /// The best median rate among the table's rows that match `filter`.
    pub fn best(&self, title: &str, filter: impl Fn(&Row) -> bool) -> Option<f64> {
        let rows = self.table(title)?.rows.iter().filter(|row| filter(row));
        rows.filter_map(|row| Some(row.spread(|sample| sample.records_per_second)?.median)).max_by(f64::total_cmp)
    }
}

impl Row {
    /// Median and spread of a number.
    pub fn spread(&self, number: fn(&Sample) -> f64) -> Option<Spread> {
        Spread::of(self.samples.iter().map(number))
    }

    /// Like [`Row::spread`], for an optional value.
    pub fn known(&self, number: fn(&Sample) -> Option<f64>) -> Option<Spread> {
        Spread::of(self.samples.iter().filter_map(number))
    }

    /// Whether this is an Anabranch row.
    pub fn is_ours(&self) -> bool {
        self.contestant.starts_with("anabranch")
    }
}

/// Saves the clients' reports, one line per sample.
pub fn save_raw(harness: &Harness, name: &str, all: &[&Results]) -> anyhow::Result<()> {
    let path = harness.folder.join(format!("{name}.jsonl"));
    let mut file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
    for table in all.iter().flat_map(|results| &results.tables) {
        for row in &table.rows {
            for (repeat, sample) in row.samples.iter().enumerate() {
                let (title, contestant, method, client) = (table.title, &row.contestant, &row.method, &sample.raw);
                let line = json!({
                    "load": title, "contestant": contestant, "way": method, "repeat": repeat, "client": client,
                });
                writeln!(file, "{line}")?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
pub fn label(title: &'static str, contestant: &str, method: &str) -> Label {
    Label { title, contestant: contestant.to_owned(), method: method.to_owned(), durability: "promise" }
}

#[cfg(test)]
mod tests {
    use super::super::super::samples::sample;
    use super::*;

    #[test]
    fn repeats_share_a_row_and_the_best_row_is_found() {
        let mut results = Results::default();
        for rate in [1.0, 3.0, 2.0] {
            results.add(&label("t", "a", "x"), sample(rate));
        }
        results.add(&label("t", "a", "y"), sample(5.0));
        results.add(&label("t", "b", "x"), sample(9.0));
        assert_eq!(results.table("t").map(|table| table.rows.len()), Some(3));
        assert_eq!(results.best("t", |row| row.contestant == "a"), Some(5.0));
        assert_eq!(results.best("t", |row| row.method == "x"), Some(9.0));
        assert_eq!(results.best("t", |row| row.contestant == "c"), None);
        assert_eq!(results.best("other", |_| true), None);
    }

    #[test]
    fn a_failure_is_recorded_once_and_in_one_line() {
        let mut results = Results::default();
        for _ in 0..2 {
            results.fail("b", &anyhow::anyhow!("no | such thing\nand much more"));
        }
        assert_eq!(results.failures, ["b: no / such thing"]);
    }
}
