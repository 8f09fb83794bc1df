//! A flow's `filePattern`, and the names that it selects.

use crate::names::{undated, unnumbered};
use std::path::{Path, PathBuf};

const ALTERNATIVES_MAX: usize = 256;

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
    /// The file is read only if it continues a tracked file, or is a later generation of one.
    Other,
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

    /// For a rotation, also returns the matching name that it derives from.
    pub fn select(&self, name: &str) -> (Selection, Option<String>) {
        let plain = name.strip_suffix(".gz").unwrap_or(name);
        let matches = self.matches(plain);
        if matches && plain == name {
            return (Selection::Match, None);
        }
        let original = undated(plain).or_else(|| unnumbered(plain).map(str::to_owned));
        let original = original.filter(|name| self.matches(name)).or_else(|| matches.then(|| plain.to_owned()));
        (if original.is_some() { Selection::Rotation } else { Selection::Other }, original)
    }
}

/// Expands the `{a,b}` groups of Java's glob syntax, which the `glob` crate lacks.
fn expand_braces(glob: &str) -> Result<Vec<String>, String> {
    let mut expanded = vec![String::new()];
    let mut rest = glob;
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
        assert_eq!(pattern.select("web.log"), (Selection::Match, None));
        for name in
            ["app.log.1", "app.log.12.gz", "app.log-20260131", "app.log.2026-01-31_12", "app-2026-01-31.1.log.gz"]
        {
            assert_eq!(pattern.select(name), (Selection::Rotation, Some("app.log".to_owned())), "{name}");
        }
        for name in ["app-2.log", "app.log.lock", "db.log.1", "app.logs"] {
            assert_eq!(pattern.select(name), (Selection::Other, None), "{name}");
        }
    }
}
