//! Carries read positions over an edit of a `filePattern`, which is a part of its flow's ID.
//!
//! A flow that is no longer configured is retired. Each of its logs moves to the flows of its stream that select it.

use crate::checkpoints::Checkpoints;
use crate::config::FlowConfig;
use crate::content::FileId;
use crate::listing::{Listed, list};
use crate::pattern::{FilePattern, Selection};
use crate::tracker::FileCheckpoint;
use std::cmp::Reverse;
use std::collections::HashSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Where a flow starts.
pub(crate) struct Positions {
    /// `None` if the initial position applies to all files.
    pub files: Option<Vec<FileCheckpoint>>,
    /// The files to which it applies otherwise. They existed before the edit, and no flow followed them.
    pub unfollowed: HashSet<FileId>,
}

struct Retired {
    id: String,
    stream: String,
    path: PathBuf,
    pattern: FilePattern,
    files: Vec<FileCheckpoint>,
    /// The first names of the logs that have moved to another flow.
    moved: HashSet<String>,
}

/// Returns the positions of each flow, and removes the inherited ones from the retired flows. It blocks.
pub(crate) fn positions(flows: &[FlowConfig], checkpoints: &mut Checkpoints) -> Vec<Positions> {
    let configured: HashSet<_> = flows.iter().map(FlowConfig::id).collect();
    let ids = checkpoints.flows().filter(|id| !configured.contains(*id));
    let mut retired: Vec<_> = ids.filter_map(|id| Retired::parse(id, checkpoints.get(id)?)).collect();
    // If several have a log, the one that saw it last has the current position.
    retired.sort_by_key(|flow| Reverse(flow.files.iter().map(|file| file.modified).max()));

    let positions = flows.iter().map(|flow| inherit(flow, checkpoints, &mut retired)).collect();
    for Retired { id, mut files, moved, .. } in retired {
        files.retain(|file| !moved.contains(&file.first_name));
        checkpoints.set(&id, files);
    }
    positions
}

fn inherit(flow: &FlowConfig, checkpoints: &Checkpoints, retired: &mut [Retired]) -> Positions {
    let own = checkpoints.get(&flow.id());
    let mut files = own.map(<[_]>::to_vec);
    let root = canonical(&flow.pattern.directory);
    let is_sibling = |earlier: &Retired| earlier.stream == flow.stream.as_str();
    // The first scan reports an error.
    let listing = retired.iter().any(is_sibling).then(|| list(&flow.pattern, None).ok()).flatten();
    let mut listed = listing.unwrap_or_default().files;

    let mut neighbours = Vec::new();
    for earlier in retired.iter_mut().filter(|earlier| is_sibling(earlier)) {
        let logs = earlier.logs_of(&flow.pattern, &root, &listed);
        let known: HashSet<_> = files.iter().flatten().map(|file| file.first_name.clone()).collect();
        let selected = earlier.files.iter().filter(|file| logs.contains(&file.first_name));
        let inherited =
            selected.map(|file| earlier.rebased(file, &root)).filter(|file| !known.contains(&file.first_name));
        let is_neighbour = canonical(&earlier.pattern.directory) == root;
        if is_neighbour || !logs.is_empty() {
            files.get_or_insert_default().extend(inherited);
        }
        neighbours.extend(is_neighbour.then(|| earlier.pattern.clone()));
        earlier.moved.extend(logs);
    }

    if files.is_none() {
        for earlier in retired.iter().filter(|earlier| earlier.path == flow.path) {
            tracing::warn!(
                flow = flow.id(),
                earlier = earlier.id,
                "a flow to another stream starts at its initialPosition, and not where the earlier flow stopped; \
                 to send the lines in between, configure the earlier flow again"
            );
        }
    }
    // A file that was created while the agent was down is read from its start, as after any restart.
    listed.retain(|file| {
        own.is_none()
            && checkpoints.saved_at().is_some_and(|at| file.born() < at)
            && neighbours.iter().all(|pattern| pattern.select(&file.name).0 == Selection::Other)
    });
    Positions { files, unfollowed: listed.iter().map(|file| file.id).collect() }
}

impl Retired {
    fn parse(id: &str, files: &[FileCheckpoint]) -> Option<Self> {
        let (stream, path) = id.split_once(':')?;
        let pattern = FilePattern::new(Path::new(path)).ok()?;
        let files = files.to_vec();
        Some(Retired { id: id.into(), stream: stream.into(), path: path.into(), pattern, files, moved: HashSet::new() })
    }

    /// The first names of the logs that another pattern selects, by their name or by the identity of a file.
    fn logs_of(&self, pattern: &FilePattern, root: &Path, listed: &[Listed]) -> HashSet<String> {
        let names: HashSet<_> = listed.iter().map(|file| file.name.as_str()).collect();
        let inodes: HashSet<_> = listed.iter().map(|file| (file.id.inode, file.id.born)).collect();
        let is_selected = |file: &&FileCheckpoint| {
            let log = self.rebased(file, root).first_name;
            (pattern.matches(&log) && !log.contains('/'))
                || names.contains(log.as_str())
                || inodes.contains(&(file.id.inode, file.id.born))
        };
        self.files.iter().filter(is_selected).map(|file| file.first_name.clone()).collect()
    }

    /// Makes a file's names relative to `root`. If the earlier directory is gone, it may have moved there.
    fn rebased(&self, file: &FileCheckpoint, root: &Path) -> FileCheckpoint {
        let Ok(earlier) = fs::canonicalize(&self.pattern.directory) else { return file.clone() };
        let rebase = |name: &str| {
            let path = earlier.join(name);
            path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned()
        };
        FileCheckpoint { name: rebase(&file.name), first_name: rebase(&file.first_name), ..file.clone() }
    }
}

fn canonical(directory: &Path) -> PathBuf {
    fs::canonicalize(directory).unwrap_or_else(|_| directory.to_owned())
}
