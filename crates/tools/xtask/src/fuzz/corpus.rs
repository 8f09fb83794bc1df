//! The inputs of one fuzz target: a file in the repository, and the folders that libFuzzer needs outside it.
//!
//! The file has a line `NAME=HEX` for each input.

use crate::workspace::Workspace;
use anyhow::Context;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The corpora, relative to the repository root.
const CORPORA: &str = "tests/tooling/fuzz/corpus";
/// The name prefixes that libFuzzer gives failing inputs.
const FINDINGS: [&str; 4] = ["crash-", "timeout-", "oom-", "leak-"];
/// The length of libFuzzer's names for other inputs: a SHA-1 in hex.
const FOUND_NAME_CHARS: usize = 40;

type Inputs = BTreeMap<String, Vec<u8>>;

/// All its folders exist.
pub struct Corpus {
    target: String,
    file: PathBuf,
    kept: PathBuf,
    /// Inputs that searches have found interesting. They persist between searches.
    work: PathBuf,
    findings: PathBuf,
}

impl Corpus {
    /// Creates the folders of `target`, and unpacks its file.
    pub fn of(workspace: &Workspace, target: &str) -> anyhow::Result<Self> {
        let file = workspace.root().join(CORPORA).join(format!("{target}.txt"));
        Self::unpack(target, file, &workspace.target().join("fuzz/searches").join(target))
    }

    fn unpack(target: &str, file: PathBuf, folder: &Path) -> anyhow::Result<Self> {
        let corpus = Self {
            target: target.to_owned(),
            file,
            kept: empty_folder(folder.join("kept"))?,
            work: folder.join("inputs"),
            findings: folder.join("findings"),
        };
        for folder in [&corpus.work, &corpus.findings] {
            fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
        }
        for (name, input) in corpus.read()? {
            fs::write(corpus.kept.join(name), input)?;
        }
        Ok(corpus)
    }

    pub fn target(&self) -> &str {
        &self.target
    }

    /// The inputs of the repository, unpacked.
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
        empty_folder(self.findings.with_file_name("merged"))
    }

    /// Whether the target has failed.
    pub fn has_findings(&self) -> anyhow::Result<bool> {
        Ok(inputs_in(&self.findings)?.keys().any(|name| is_finding(name)))
    }

    /// Moves the failing inputs into the repository, and returns `FILE: NAME` for each.
    pub fn take_findings(&self) -> anyhow::Result<Vec<String>> {
        let mut findings = inputs_in(&self.findings)?;
        findings.retain(|name, _| is_finding(name));
        let mut inputs = self.read()?;
        inputs.extend(findings.clone());
        self.write(&inputs)?;

        for name in findings.keys() {
            fs::remove_file(self.findings.join(name))?;
        }
        Ok(findings.keys().map(|name| format!("{}: {name}", self.file.display())).collect())
    }

    /// Replaces the results of earlier merges with the inputs in `merged`. Hand-named and failing inputs stay. Returns
    /// the corpus's input count and size in bytes.
    pub fn keep(&self, merged: &Path) -> anyhow::Result<(usize, usize)> {
        let mut inputs = self.read()?;
        inputs.retain(|name, _| !is_found(name));
        for (name, input) in inputs_in(merged)? {
            if !inputs.values().any(|kept| *kept == input) {
                inputs.insert(name, input);
            }
        }
        self.write(&inputs)?;
        Ok((inputs.len(), inputs.values().map(Vec::len).sum()))
    }

    /// A new target has no file.
    fn read(&self) -> anyhow::Result<Inputs> {
        if !self.file.exists() {
            return Ok(Inputs::new());
        }
        let text = fs::read_to_string(&self.file).with_context(|| format!("read {}", self.file.display()))?;
        let malformed = |line| format!("{}: {line:?} is not NAME=HEX", self.file.display());
        text.lines().map(|line| parse(line).with_context(|| malformed(line))).collect()
    }

    fn write(&self, inputs: &Inputs) -> anyhow::Result<()> {
        let hex = |input: &[u8]| input.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let text: String = inputs.iter().map(|(name, input)| format!("{name}={}\n", hex(input))).collect();
        fs::write(&self.file, text).with_context(|| format!("write {}", self.file.display()))
    }
}

fn parse(line: &str) -> Option<(String, Vec<u8>)> {
    let (name, hex) = line.trim_end().split_once('=')?;
    let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
    Some((name.to_owned(), bytes.collect::<Option<_>>()?))
}

fn empty_folder(folder: PathBuf) -> anyhow::Result<PathBuf> {
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
    }
    fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
    Ok(folder)
}

fn inputs_in(folder: &Path) -> anyhow::Result<Inputs> {
    let mut inputs = Inputs::new();
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let entry = entry?;
        inputs.insert(entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?);
    }
    Ok(inputs)
}

fn is_finding(name: &str) -> bool {
    FINDINGS.iter().any(|start| name.starts_with(start))
}

/// Whether libFuzzer named it because it reached new code.
fn is_found(name: &str) -> bool {
    name.len() == FOUND_NAME_CHARS && name.bytes().all(|letter| letter.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_adds_its_findings_and_a_merge_replaces_only_the_inputs_of_earlier_merges() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("example.txt");
        let [old, new, copy] = ["a", "b", "c"].map(|digit| digit.repeat(FOUND_NAME_CHARS));
        fs::write(&file, format!("{old}=00ff\r\nempty=\r\n")).unwrap();
        let corpus = Corpus::unpack("example", file.clone(), folder.path()).unwrap();
        assert_eq!(inputs_in(corpus.kept()).unwrap(), [(old, vec![0, 255]), ("empty".to_owned(), vec![])].into());

        fs::write(corpus.findings().join("crash-1"), "\n").unwrap();
        fs::write(corpus.findings().join("slow-unit-2"), "x").unwrap();
        assert_eq!(corpus.take_findings().unwrap(), [format!("{}: crash-1", file.display())]);
        assert!(!corpus.has_findings().unwrap());

        let merged = corpus.merged().unwrap();
        fs::write(merged.join(&new), [1]).unwrap();
        fs::write(merged.join(copy), "\n").unwrap();
        assert_eq!(corpus.keep(&merged).unwrap(), (3, 2));
        assert_eq!(fs::read_to_string(file).unwrap(), format!("{new}=01\ncrash-1=0a\nempty=\n"));
    }

    #[test]
    fn a_malformed_line_is_no_input() {
        for line in ["name", "name=0", "name=zz"] {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
