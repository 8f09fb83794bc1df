//! A flow's `filePattern`, and the files of its directory that it selects.

use crate::content::{FileId, Stamp};
use regex::Regex;
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

/// Compressed formats that the agent cannot read.
const ARCHIVE_SUFFIXES: [&str; 8] = [".bz2", ".xz", ".zst", ".lz4", ".zip", ".Z", ".tgz", ".tar.gz"];
const ALTERNATIVES_MAX: usize = 256;

/// `app.log-20260131`, `app.log.2026-01-31_12` or `app-2026-01-31.1.log`.
static DATED: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(.+?)[._-][12][0-9]{3}-?[01][0-9]-?[0-3][0-9](?:[T._:-]?[0-9]+)*(\.[A-Za-z]+)?$").expect("valid")
});

/// A directory and a glob for the names in it.
#[derive(Debug, Clone)]
pub(crate) struct FilePattern {
    pub directory: PathBuf,
    globs: Vec<glob::Pattern>,
}

/// How a file's name relates to the pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    Match,
    /// It is a matching name with a rotation number, a date or `.gz` added.
    Rotation,
    /// The file is read only if it holds the content of a tracked file.
    Other,
}

/// A regular file in the directory.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub path: PathBuf,
    pub name: String,
    pub id: FileId,
    pub stamp: Stamp,
    pub selection: Selection,
    /// Whether the names show that the writer has moved on to another file.
    pub rotated: bool,
}

/// The contents of the directory.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Least recently modified first. A file with several names appears once.
    pub files: Vec<Listed>,
    /// The names of compressed files that the agent cannot read.
    pub archives: Vec<String>,
}

impl FilePattern {
    /// Parses an absolute path whose last component is a glob.
    pub fn new(path: &Path) -> Result<Self, String> {
        let name = path.file_name().and_then(|name| name.to_str());
        let name = name.filter(|_| !path.to_string_lossy().ends_with('/'));
        let (Some(directory), Some(name)) = (path.parent(), name) else {
            return Err("it must end in a file name, such as /var/log/app.log*".to_owned());
        };
        if directory.to_string_lossy().contains(['*', '?']) {
            return Err("wildcards are allowed only in the file name; use one flow per directory".to_owned());
        }
        let globs = expand_braces(name)?.into_iter().map(|name| glob::Pattern::new(&name));
        let globs = globs.collect::<Result<_, _>>().map_err(|error| error.to_string())?;
        Ok(FilePattern { directory: directory.to_owned(), globs })
    }

    pub fn matches(&self, name: &str) -> bool {
        self.globs.iter().any(|glob| glob.matches(name))
    }

    fn select(&self, name: &str) -> Selection {
        let plain = name.strip_suffix(".gz").unwrap_or(name);
        if self.matches(plain) {
            return if plain == name { Selection::Match } else { Selection::Rotation };
        }
        let original = undated(plain).or_else(|| unnumbered(plain).map(str::to_owned));
        if original.is_some_and(|name| self.matches(&name)) { Selection::Rotation } else { Selection::Other }
    }

    /// Lists the selected files. With `others`, lists all files.
    pub fn list(&self, others: bool) -> io::Result<Listing> {
        let mut listing = Listing::default();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if ARCHIVE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
                listing.archives.push(name);
                continue;
            }
            let selection = self.select(&name);
            if selection == Selection::Other && !others {
                continue;
            }
            let path = entry.path();
            match fs::metadata(&path) {
                Ok(metadata) if metadata.is_file() => {
                    let (id, stamp) = (FileId::of(&metadata), Stamp::of(&metadata));
                    listing.files.push(Listed { path, name, id, stamp, selection, rotated: false });
                }
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !entry.path().is_symlink() => {
                    return Err(error);
                }
                // Not a regular file, a broken link, or renamed since it was listed.
                _ => {}
            }
        }
        mark_rotated(&mut listing.files);
        listing.files.sort_by_key(|file| (file.stamp.modified, file.rotated, file.selection != Selection::Match));
        let mut seen = HashSet::new();
        listing.files.retain(|file| seen.insert(file.id));
        Ok(listing)
    }
}

/// A matching file counts as rotated if its name without number or date exists, or the same name with a later date.
fn mark_rotated(files: &mut [Listed]) {
    let matching = || files.iter().filter(|file| file.selection == Selection::Match).map(|file| file.name.as_str());
    let names: HashSet<&str> = matching().collect();
    let mut latest: HashMap<String, &str> = HashMap::new();
    for (series, name) in matching().filter_map(|name| Some((undated(name)?, name))) {
        latest.entry(series).and_modify(|latest| *latest = name.max(*latest)).or_insert(name);
    }
    let superseded = |name: &str| match undated(name) {
        Some(series) => names.contains(series.as_str()) || latest.get(&series).is_some_and(|latest| *latest != name),
        None => unnumbered(name).is_some_and(|original| names.contains(original)),
    };
    let rotated: Vec<bool> =
        files.iter().map(|file| file.selection != Selection::Match || superseded(&file.name)).collect();
    for (file, rotated) in files.iter_mut().zip(rotated) {
        file.rotated = rotated;
    }
}

fn undated(name: &str) -> Option<String> {
    let parts = DATED.captures(name)?;
    Some(format!("{}{}", &parts[1], parts.get(2).map_or("", |extension| extension.as_str())))
}

fn unnumbered(name: &str) -> Option<&str> {
    let (original, number) = name.rsplit_once(['.', '-'])?;
    (!number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())).then_some(original)
}

/// Whether `name` could be a copy of `original`: both start with the same word, such as `app` of `app.log`.
pub(crate) fn is_related(original: &str, name: &str) -> bool {
    let stem = original.split('.').next().unwrap_or(original);
    name.strip_prefix(stem).is_some_and(|rest| !rest.starts_with(char::is_alphanumeric))
}

/// Expands the `{a,b}` groups of Java's glob syntax, which the `glob` crate lacks.
fn expand_braces(glob: &str) -> Result<Vec<String>, String> {
    let (mut expanded, mut rest) = (vec![String::new()], glob);
    while let Some((before, after)) = rest.split_once('{') {
        let (group, after) = after.split_once('}').ok_or("a { has no matching }")?;
        if expanded.len() * group.split(',').count() > ALTERNATIVES_MAX {
            return Err(format!("it has more than {ALTERNATIVES_MAX} alternatives"));
        }
        let extend = |start| group.split(',').map(move |choice| format!("{start}{before}{choice}"));
        expanded = expanded.iter().flat_map(extend).collect();
        rest = after;
    }
    Ok(expanded.into_iter().map(|start| start + rest).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotated_names_are_selected_and_other_logs_are_not() {
        let pattern = FilePattern::new(Path::new("/logs/{app,web}.log")).unwrap();
        assert_eq!(pattern.select("web.log"), Selection::Match);
        for name in
            ["app.log.1", "app.log.12.gz", "app.log-20260131", "app.log.2026-01-31_12", "app-2026-01-31.1.log.gz"]
        {
            assert_eq!(pattern.select(name), Selection::Rotation, "{name}");
        }
        for name in ["app-2.log", "app.log.lock", "db.log.1", "app.logs"] {
            assert_eq!(pattern.select(name), Selection::Other, "{name}");
        }
    }

    #[test]
    fn only_the_latest_file_of_a_dated_series_is_live() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["a.log", "a.log.1", "b.log.2026-01-30", "b.log.2026-01-31", "c.log.1", "c.log.2.xz"] {
            fs::write(directory.path().join(name), "").unwrap();
        }
        let files = FilePattern::new(&directory.path().join("*")).unwrap().list(false).unwrap().files;
        let mut live: Vec<_> = files.iter().filter(|file| !file.rotated).map(|file| file.name.as_str()).collect();
        live.sort_unstable();
        assert_eq!(live, ["a.log", "b.log.2026-01-31", "c.log.1"]);
    }
}
