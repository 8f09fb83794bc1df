//! `cargo xtask tidy`: repository checks that no other tool covers. Each rule has its own file.

mod config_keys;
mod dependencies;
mod feature_level;
mod indexes;
mod links;
mod machine_paths;
mod metric_names;
mod operations;
mod production;
mod readme;
mod sizes;
mod tuple_bindings;

use crate::workspace::Workspace;
use anyhow::bail;
use std::path::PathBuf;

/// One file of the tree with its text.
struct SourceFile {
    /// Relative to the root.
    path: PathBuf,
    text: String,
}

/// Checks every rule.
///
/// # Errors
/// Names every file that breaks one.
pub fn check(workspace: &Workspace) -> anyhow::Result<()> {
    let files = read(workspace)?;
    let mut findings = sizes::findings(&files);
    findings.extend(indexes::findings(&files));
    findings.extend(links::findings(&files, |path| workspace.root().join(path).exists()));
    findings.extend(metric_names::findings(&files));
    findings.extend(operations::findings(&files));
    findings.extend(config_keys::findings(&files));
    findings.extend(machine_paths::findings(&files));
    findings.extend(readme::findings(&files));
    findings.extend(dependencies::findings(&files));
    findings.extend(feature_level::findings(&files));
    findings.extend(tuple_bindings::findings(&files));
    if !findings.is_empty() {
        bail!("\n   {}", findings.join("\n   "));
    }
    eprintln!("   {}", sizes::summary(&files));
    Ok(())
}

/// Regenerates the tables of operations and of configuration keys.
///
/// # Errors
/// When a file cannot be read or written.
pub fn fix(workspace: &Workspace) -> anyhow::Result<()> {
    let files = read(workspace)?;
    for (path, text) in [operations::written(&files), config_keys::written(&files)].into_iter().flatten() {
        std::fs::write(workspace.root().join(path), text)?;
    }
    Ok(())
}

/// Reads every text file that is tracked or not ignored.
fn read(workspace: &Workspace) -> anyhow::Result<Vec<SourceFile>> {
    let mut files = Vec::new();
    for path in workspace.files()? {
        if let Some(text) = workspace.text(&path)? {
            files.push(SourceFile { path, text });
        }
    }
    Ok(files)
}

#[cfg(test)]
fn file(path: &str, text: &str) -> SourceFile {
    SourceFile { path: PathBuf::from(path), text: text.to_owned() }
}
