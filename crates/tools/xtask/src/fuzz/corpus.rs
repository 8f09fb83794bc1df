//! The folders of one fuzz target: its corpus in the repository, and its search state outside it.

use crate::workspace::Workspace;
use anyhow::Context;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The corpora, relative to the repository root.
const KEPT: &str = "tests/tooling/fuzz/corpus";
/// The name prefixes that libFuzzer gives failing inputs.
const FINDINGS: [&str; 4] = ["crash-", "timeout-", "oom-", "leak-"];
/// The length of libFuzzer's names for other inputs: a SHA-1 in hex.
const FOUND_NAME_CHARS: usize = 40;

/// The folders, all of which exist.
pub struct Corpus {
    target: String,
    kept: PathBuf,
    /// Inputs that searches have found interesting. They persist between searches.
    work: PathBuf,
    findings: PathBuf,
}

impl Corpus {
    /// Creates the folders of `target`.
    pub fn of(workspace: &Workspace, target: &str) -> anyhow::Result<Self> {
        let left = workspace.target().join("fuzz/searches").join(target);
        let corpus = Self {
            target: target.to_owned(),
            kept: workspace.root().join(KEPT).join(target),
            work: left.join("inputs"),
            findings: left.join("findings"),
        };
        for folder in [&corpus.kept, &corpus.work, &corpus.findings] {
            fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
        }
        Ok(corpus)
    }

    pub fn target(&self) -> &str {
        &self.target
    }

    /// The corpus in the repository.
    pub fn kept(&self) -> &Path {
        &self.kept
    }

    /// The working corpus of searches.
    pub fn work(&self) -> &Path {
        &self.work
    }

    /// The folder for failing inputs.
    pub fn findings(&self) -> &Path {
        &self.findings
    }

    /// Creates an empty folder for the result of a merge.
    pub fn merged(&self) -> anyhow::Result<PathBuf> {
        let merged = self.findings.with_file_name("merged");
        if merged.exists() {
            fs::remove_dir_all(&merged)?;
        }
        fs::create_dir_all(&merged)?;
        Ok(merged)
    }

    /// Whether the target has failed.
    pub fn has_findings(&self) -> anyhow::Result<bool> {
        Ok(files(&self.findings)?.iter().any(|path| is_finding(path)))
    }

    /// Moves the failing inputs into the repository and returns their new paths.
    pub fn take_findings(&self) -> anyhow::Result<Vec<PathBuf>> {
        let mut taken = Vec::new();
        for path in files(&self.findings)?.into_iter().filter(|path| is_finding(path)) {
            let to = self.kept.join(path.file_name().context("the input has no file name")?);
            // Copy instead of renaming, because the folders may be on different file systems.
            fs::copy(&path, &to).with_context(|| format!("write {}", to.display()))?;
            fs::remove_file(&path)?;
            taken.push(to);
        }
        Ok(taken)
    }

    /// Replaces the results of earlier merges with the inputs in `merged`. Hand-named and failing inputs stay. Returns
    /// the corpus's file count and size in bytes.
    pub fn keep(&self, merged: &Path) -> anyhow::Result<(usize, u64)> {
        let (found, named): (Vec<PathBuf>, Vec<PathBuf>) =
            files(&self.kept)?.into_iter().partition(|path| is_found(path));
        let mut contents = named.iter().map(fs::read).collect::<Result<BTreeSet<Vec<u8>>, _>>()?;
        for path in found {
            fs::remove_file(path)?;
        }
        for path in files(merged)? {
            let content = fs::read(&path)?;
            if !contents.contains(&content) {
                fs::write(self.kept.join(path.file_name().context("the input has no file name")?), &content)?;
                contents.insert(content);
            }
        }
        Ok((files(&self.kept)?.len(), contents.iter().map(|content| content.len() as u64).sum()))
    }
}

fn files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        files.push(entry?.path());
    }
    files.sort();
    Ok(files)
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn is_finding(path: &Path) -> bool {
    FINDINGS.iter().any(|start| name(path).starts_with(start))
}

/// Whether libFuzzer named it because it reached new code.
fn is_found(path: &Path) -> bool {
    name(path).len() == FOUND_NAME_CHARS && name(path).bytes().all(|letter| letter.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzzer_files_are_classified_by_name() {
        let found = format!("searches/{}", "a".repeat(FOUND_NAME_CHARS));
        assert!(is_found(Path::new(&found)) && !is_finding(Path::new(&found)));
        for name in ["crash-00ff", "timeout-1", "oom-2"] {
            assert!(is_finding(Path::new(name)) && !is_found(Path::new(name)), "{name}");
        }
        for name in ["slow-unit-00ff", "a-roster", ""] {
            assert!(!is_finding(Path::new(name)) && !is_found(Path::new(name)), "{name}");
        }
    }
}
