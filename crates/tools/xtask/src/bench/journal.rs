//! Keeps each sample on disk as a line of JSON, so that `--resume` takes only the missing ones.

use super::samples::Step;
use super::tables;
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

pub struct Journal {
    file: File,
    lines: Vec<Value>,
}

impl Journal {
    /// `conditions` describes what must be equal for samples to belong to one run.
    pub fn open(path: &Path, conditions: &str, resume: bool) -> anyhow::Result<Journal> {
        let mut lines = vec![json!({ "conditions": conditions })];
        if resume {
            let text = fs::read_to_string(path).with_context(|| format!("read {} to resume it", path.display()))?;
            // An interrupted run can leave half a line.
            let kept: Vec<Value> = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
            ensure!(
                kept.first() == lines.first(),
                "{} is from other binaries or options: use the same ones, or omit --resume",
                path.display()
            );
            lines = kept;
        }
        if path.exists() {
            fs::rename(path, path.with_extension("previous.jsonl"))?;
        }
        let mut journal = Journal { file: File::create(path)?, lines: Vec::new() };
        lines.into_iter().try_for_each(|line| journal.add(line))?;
        Ok(journal)
    }

    pub fn add(&mut self, line: Value) -> anyhow::Result<()> {
        self.file.write_all(format!("{line}\n").as_bytes()).context("save a sample")?;
        self.lines.push(line);
        Ok(())
    }

    /// Adds an object that has the step's `report` or its `error`.
    pub fn add_step(&mut self, step: &Step, mut line: Value) -> anyhow::Result<()> {
        for (name, value) in identity(step) {
            line[name] = value;
        }
        self.add(line)
    }

    pub fn report(&self, step: &Step) -> Option<Value> {
        let identity = identity(step);
        let line = self.with("report").find(|line| identity.iter().all(|(name, value)| line[name] == *value))?;
        Some(line["report"].clone())
    }

    /// The lines that have this field.
    pub fn with(&self, field: &'static str) -> impl Iterator<Item = &Value> {
        self.lines.iter().filter(move |line| line.get(field).is_some())
    }
}

fn identity(step: &Step) -> [(&'static str, Value); 4] {
    [
        ("system", tables::system_name(step.load.0, step.build).into()),
        ("load", step.load.1.title().into()),
        ("repeat", step.round.into()),
        ("setting", step.setting.as_str().into()),
    ]
}

#[cfg(test)]
mod tests {
    use super::super::loads::{Load, System, Work};
    use super::super::samples::Build;
    use super::*;

    #[test]
    fn only_the_same_run_resumes_and_it_keeps_only_finished_samples() {
        let folder = std::env::temp_dir().join(format!("bench-journal-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let path = folder.join("compare.jsonl");
        let load = Load(System::ThreeNodes, Work::Json);
        let steps = [1, 2].map(|round| Step { build: Build::Current, load, round, setting: String::new() });
        let mut journal = Journal::open(&path, "a", false).unwrap();
        journal.add_step(&steps[0], json!({ "report": 7 })).unwrap();
        journal.add_step(&steps[1], json!({ "error": "no record" })).unwrap();
        journal.file.write_all(b"{\"rep").unwrap();

        assert!(Journal::open(&path, "b", true).is_err());
        let resumed = Journal::open(&path, "a", true).unwrap();
        assert_eq!(steps.each_ref().map(|step| resumed.report(step)), [Some(json!(7)), None]);
        assert_eq!(resumed.with("error").count(), 1);
        assert_eq!(Journal::open(&path, "a", false).unwrap().report(&steps[0]), None);
        fs::remove_dir_all(folder).unwrap();
    }
}
