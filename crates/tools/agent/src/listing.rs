//! Lists the files that a flow selects, and the places to which they can be rotated.

use crate::content::{FileId, Stamp};
use crate::names;
use crate::pattern::{FilePattern, Selection};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{self, DirEntry};
use std::io;
use std::os::unix::fs::DirEntryExt;
use std::path::{Path, PathBuf};

/// Compressed formats that the agent cannot read.
const ARCHIVE_SUFFIXES: [&str; 8] = [".bz2", ".xz", ".zst", ".lz4", ".zip", ".Z", ".tgz", ".tar.gz"];
/// The bounds of a search in subdirectories. A file that the search misses is reported as lost.
const SEARCH_DIRECTORIES_MAX: usize = 1_000;
const SEARCH_ENTRIES_MAX: usize = 10_000;

/// A regular file. A symbolic link is listed as its target.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub path: PathBuf,
    /// Relative to the flow's directory, or absolute.
    pub name: String,
    pub id: FileId,
    /// The directory that contains it.
    pub directory: FileId,
    pub stamp: Stamp,
    pub selection: Selection,
    /// Whether a link with a matching name points to it.
    pub linked: bool,
    /// The name of the log of which it is an earlier generation.
    pub origin: Option<String>,
    /// Whether the writer has moved on to another file.
    pub rotated: bool,
    /// Whether only this scan can select it. A restart would then miss it, unless it is tracked at once.
    pub fleeting: bool,
}

impl Listed {
    /// When the file was created. Without that time, when it was last written.
    pub fn born(&self) -> i64 {
        self.id.born.unwrap_or(self.stamp.modified)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Least recently modified first. A file with several names appears once.
    pub files: Vec<Listed>,
    /// The names of compressed files that the agent cannot read.
    pub archives: Vec<String>,
    subdirectories: Vec<PathBuf>,
}

/// Where to look for files that the pattern does not select.
#[derive(Debug, Default)]
pub(crate) struct Scope<'a> {
    /// The directories in which tracked files were written. They are listed in full.
    pub homes: BTreeSet<PathBuf>,
    /// The directories to which files were rotated. Only files with a wanted inode or stem are listed.
    pub destinations: BTreeSet<PathBuf>,
    /// Whether to search the subdirectories of the homes as well.
    pub search: bool,
    pub inodes: HashSet<u64>,
    pub stems: HashSet<&'a str>,
    /// The file names under which the tracked files were written.
    pub originals: HashSet<&'a str>,
}

/// Lists the selected files. With a scope, also lists the others.
pub(crate) fn list(pattern: &FilePattern, scope: Option<Scope<'_>>) -> io::Result<Listing> {
    let root = fs::canonicalize(&pattern.directory)?;
    let mut listing = Listing::default();
    let directory = FileId::of(&fs::metadata(&root)?);
    for entry in fs::read_dir(&root)? {
        let entry = entry?;
        let (selection, origin) = pattern.select(&entry.file_name().to_string_lossy());
        if selection == Selection::Other && scope.is_none() {
            continue;
        }
        let Some(mut file) = listing.inspect(&entry, Path::new(""), directory)? else { continue };
        file.selection = selection;
        file.origin = origin;
        file.rotated = selection != Selection::Match;
        if selection == Selection::Match && entry.file_type().is_ok_and(|kind| kind.is_symlink()) {
            let Ok(target) = fs::canonicalize(&file.path) else { continue };
            let Some(Ok(parent)) = target.parent().map(fs::metadata) else { continue };
            file.name = target.strip_prefix(&root).unwrap_or(&target).to_string_lossy().into_owned();
            file.path = target;
            file.directory = FileId::of(&parent);
            file.linked = true;
        }
        listing.files.push(file);
    }
    mark_superseded(&mut listing.files);
    if let Some(scope) = scope {
        listing.extend(&root, scope);
    }
    listing.files.sort_by_key(|file| (file.stamp.modified, file.rotated, file.selection != Selection::Match));
    let mut seen = HashSet::new();
    listing.files.retain(|file| seen.insert(file.id));
    Ok(listing)
}

impl Listing {
    /// Returns the entry as an unselected file, or records it as an archive or a subdirectory.
    fn inspect(&mut self, entry: &DirEntry, parent: &Path, directory: FileId) -> io::Result<Option<Listed>> {
        let path = entry.path();
        let relative = parent.join(entry.file_name());
        let name = relative.to_string_lossy().into_owned();
        if ARCHIVE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
            self.archives.push(name);
            return Ok(None);
        }
        match fs::metadata(&path) {
            Ok(metadata) if metadata.is_file() => {
                let id = FileId::of(&metadata);
                let stamp = Stamp::of(&metadata);
                let selection = Selection::Other;
                let linked = false;
                let origin = None;
                let rotated = true;
                let fleeting = false;
                return Ok(Some(Listed {
                    path,
                    name,
                    id,
                    directory,
                    stamp,
                    selection,
                    linked,
                    origin,
                    rotated,
                    fleeting,
                }));
            }
            Ok(metadata) if metadata.is_dir() => self.subdirectories.push(relative),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !path.is_symlink() => return Err(error),
            // Not a regular file, a broken link, or renamed since it was listed.
            _ => {}
        }
        Ok(None)
    }

    /// Adds the files of other directories. An unreadable one is ignored, and its tracked files are then reported.
    fn extend(&mut self, root: &Path, mut scope: Scope<'_>) {
        let targets = self.files.iter().filter(|file| file.linked);
        scope.homes.extend(targets.map(|file| names::directory(&file.name).to_owned()));
        let entries = |directory: &Path| fs::read_dir(root.join(directory)).into_iter().flatten().flatten();
        let is_root = |directory: &Path| directory.as_os_str().is_empty();
        for home in scope.homes.iter().filter(|home| !is_root(home)) {
            self.add(root, home, entries(home));
        }
        let subdirectories = std::mem::take(&mut self.subdirectories);
        for directory in scope.destinations.difference(&scope.homes).filter(|directory| !is_root(directory)) {
            self.add(root, directory, entries(directory).filter(|entry| scope.wants(entry, true)));
        }
        let unknown =
            |directory: &&PathBuf| !scope.homes.contains(*directory) && !scope.destinations.contains(*directory);
        for directory in
            subdirectories.iter().filter(unknown).take(if scope.search { SEARCH_DIRECTORIES_MAX } else { 0 })
        {
            let entries: Vec<_> = entries(directory).take(SEARCH_ENTRIES_MAX).collect();
            // A directory with a log of the same name belongs to another application.
            let foreign = entries.iter().any(|entry| scope.originals.contains(&*entry.file_name().to_string_lossy()));
            self.add(root, directory, entries.into_iter().filter(|entry| scope.wants(entry, !foreign)));
        }
    }

    fn add(&mut self, root: &Path, directory: &Path, entries: impl Iterator<Item = DirEntry>) {
        let Ok(metadata) = fs::metadata(root.join(directory)) else { return };
        for entry in entries {
            let file = self.inspect(&entry, directory, FileId::of(&metadata));
            self.files.extend(file.ok().flatten());
        }
    }
}

impl Scope<'_> {
    fn wants(&self, entry: &DirEntry, by_name: bool) -> bool {
        let name = entry.file_name().to_string_lossy().into_owned();
        let word = name.trim_start_matches('.');
        let has_stem = || word.char_indices().any(|(at, _)| self.stems.contains(&word[..at]));
        self.inodes.contains(&entry.ino()) || (by_name && !self.originals.contains(name.as_str()) && has_stem())
    }
}

/// Marks each matching file that was last written before the newest file of its series was created.
fn mark_superseded(files: &mut [Listed]) {
    let is_member = |file: &Listed| file.selection == Selection::Match && !file.linked;
    let members: Vec<_> = files.iter().enumerate().filter(|(_, file)| is_member(file)).collect();
    let members: Vec<_> = members.into_iter().map(|(index, file)| (index, file, names::series(&file.name))).collect();
    let mut newest: HashMap<&str, (&str, &Listed)> = HashMap::new();
    for (_, file, (series, rank)) in &members {
        let known = newest.entry(series).or_insert((rank, file));
        if *rank > known.0 {
            *known = (rank, file);
        }
    }
    let superseded = members.iter().filter_map(|(index, file, (series, rank))| {
        let (newest_rank, newest) = newest[series.as_str()];
        let origin = (newest.name == *series).then(|| series.clone());
        (newest_rank > *rank && newest.born() > file.stamp.modified).then_some((*index, origin))
    });
    for (index, origin) in superseded.collect::<Vec<_>>() {
        files[index].rotated = true;
        files[index].origin = origin;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, SystemTime};

    #[test]
    fn a_file_is_rotated_only_if_its_writer_has_moved_on_to_a_later_date_or_the_plain_name() {
        let directory = tempfile::tempdir().unwrap();
        let live = ["a.log", "b.log.2026-01-31", "c-2026-01-31_10.0.0.1.log", "c-2026-01-31_10.0.0.2.log", "d.log.1"];
        let written_later = "b.log.2026-01-29";
        for name in live.into_iter().chain([written_later, "a.log.1", "b.log.2026-01-30", "d.log.2.xz"]) {
            let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
            let modified = match name {
                "a.log" | "b.log.2026-01-31" => now,
                name if name == written_later => now + hour,
                _ => now - hour,
            };
            fs::File::create(directory.path().join(name)).unwrap().set_modified(modified).unwrap();
        }
        let files = list(&FilePattern::new(&directory.path().join("*")).unwrap(), None).unwrap().files;
        let found: BTreeSet<_> = files.iter().filter(|file| !file.rotated).map(|file| file.name.as_str()).collect();
        assert_eq!(found, live.into_iter().chain([written_later]).collect());
    }
}
