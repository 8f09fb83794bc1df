//! Finds the files in a data directory that the node no longer uses, but that can hold records.

use super::{ASIDE_PREFIX, DataDirError, holds_data_replicas};
use anabranch_runtime::durable;
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetAside {
    /// A quarantined segment of the log.
    Segment,
    /// The old files of a gateway. Its log has only records of replicas that the catalog had retired.
    WithoutReplicas,
    /// A copy of a data directory with the state of data groups.
    WithReplicas,
}

pub(crate) fn list(data_dir: &Path) -> Result<Vec<(PathBuf, SetAside)>, DataDirError> {
    let segments = entries(&data_dir.join("log"))?.into_iter().filter(|path| has_prefix(path, "quarantined-"));
    let mut found: Vec<_> = segments.map(|path| (path, SetAside::Segment)).collect();
    for path in entries(data_dir)? {
        if path.join("groups").is_dir() && holds_data_replicas(&path)? {
            found.push((path, SetAside::WithReplicas));
        } else if is_of_gateway(&path) {
            found.push((path, SetAside::WithoutReplicas));
        }
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(found)
}

pub(crate) fn delete(path: &Path) -> Result<(), DataDirError> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    removed.and_then(|()| durable::sync_parent(path)).map_err(|source| DataDirError::io("delete", path, source))?;
    tracing::info!(path = %path.display(), "deleted files that were set aside, because of a trim");
    Ok(())
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>, DataDirError> {
    let paths = fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    paths.map_err(|source| DataDirError::io("list", dir, source))
}

fn has_prefix(path: &Path, prefix: &str) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
}

fn is_of_gateway(path: &Path) -> bool {
    let node = path.file_name().and_then(|name| name.to_str()?.strip_prefix(ASIDE_PREFIX));
    path.is_dir() && node.is_some_and(|node| node.parse::<u64>().is_ok())
}
