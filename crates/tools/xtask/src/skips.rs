//! The tests that a run has skipped. Each appends one line with its reason to a file.

use crate::workspace::Workspace;
use anyhow::Context;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Names the file for the Rust tests.
pub const VARIABLE: &str = "ANABRANCH_TEST_SKIPS";

/// Removes its file on drop.
pub struct Skips {
    file: PathBuf,
}

impl Skips {
    /// # Errors
    /// When the file cannot be created.
    pub fn new(workspace: &Workspace) -> anyhow::Result<Skips> {
        // Several checkouts can share the target directory.
        let file = workspace.target().join(format!("skips-{}.txt", std::process::id()));
        fs::create_dir_all(workspace.target())
            .and_then(|()| fs::write(&file, ""))
            .with_context(|| format!("create {}", file.display()))?;
        Ok(Skips { file })
    }

    pub fn file(&self) -> &Path {
        &self.file
    }

    /// The count of the skips so far, and their reasons. `None` if no test was skipped.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn summary(&self) -> anyhow::Result<Option<String>> {
        let reasons = fs::read_to_string(&self.file).with_context(|| format!("read {}", self.file.display()))?;
        Ok(summarise(&reasons))
    }
}

impl Drop for Skips {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.file) {
            eprintln!("   cannot remove {}: {error}", self.file.display());
        }
    }
}

/// Adds a skipped test of this crate to the run's list.
#[cfg(test)]
pub fn report(reason: &str) {
    use std::io::Write;
    eprintln!("SKIPPED: {reason}");
    if let Some(path) = std::env::var_os(VARIABLE) {
        writeln!(fs::File::options().append(true).open(path).unwrap(), "{reason}").unwrap();
    }
}

fn summarise(reasons: &str) -> Option<String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for reason in reasons.lines() {
        *counts.entry(reason).or_default() += 1;
    }
    let total = match counts.values().sum::<usize>() {
        0 => return None,
        1 => "1 test was skipped".to_owned(),
        total => format!("{total} tests were skipped"),
    };
    let lines: String = counts.iter().map(|(reason, count)| format!("\n{count:6}  {reason}")).collect();
    Some(format!("{total}:{lines}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_are_counted_by_their_reason() {
        assert_eq!(summarise(""), None);
        assert_eq!(summarise("install helm\n").unwrap(), "1 test was skipped:\n     1  install helm");
        let summary = summarise("run as root\ninstall helm\nrun as root\n").unwrap();
        assert_eq!(summary, "3 tests were skipped:\n     1  install helm\n     2  run as root");
    }
}
