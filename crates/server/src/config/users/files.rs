//! Reads the users file, or the files of a directory, with the secrets that they name.

use super::super::typed_files::{FILE_BYTES_MAX, expand_home, read_text};
use super::RawUsersFile;
use crate::config::ConfigError;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

#[derive(Clone, PartialEq)]
pub(super) struct File {
    pub path: PathBuf,
    pub text: String,
}

impl File {
    /// A relative path starts at this file's directory, so that a checkout works wherever it is.
    pub fn resolve(&self, secret_file: &Path) -> PathBuf {
        self.path.with_file_name("").join(expand_home(secret_file.to_owned()))
    }

    fn secret_files(&self) -> Vec<PathBuf> {
        let users = toml::from_str::<RawUsersFile>(&self.text).unwrap_or_default().users;
        let keys = users.iter().flat_map(|user| &user.keys);
        keys.filter_map(|key| Some(self.resolve(key.secret_key_file.as_ref()?))).collect()
    }
}

/// All that one poll has read.
#[derive(Clone, PartialEq, Default)]
pub(super) struct Contents {
    /// By name.
    pub files: Vec<File>,
    /// The text of each secret's file, or why it cannot be read.
    pub secrets: BTreeMap<PathBuf, Result<String, String>>,
    /// The directory's other files whose names have `.toml` in them.
    pub ignored: Vec<PathBuf>,
}

impl Contents {
    /// `earlier` saves parsing the files, if they have not changed.
    pub fn read(path: &Path, earlier: Option<&Contents>) -> Result<Self, ConfigError> {
        let unreadable = |path: &Path, source| ConfigError::Unreadable { path: path.to_owned(), source };
        let (paths, ignored) = list(path).map_err(|source| unreadable(path, source))?;
        let mut files = Vec::new();
        let mut bytes = 0;
        for own in paths {
            let text = read_text(&own).map_err(|source| unreadable(&own, source))?;
            bytes += text.len() as u64;
            if bytes > FILE_BYTES_MAX as u64 {
                let message = format!("its files have more than {FILE_BYTES_MAX} bytes");
                return Err(unreadable(path, io::Error::new(ErrorKind::FileTooLarge, message)));
            }
            files.push(File { path: own, text });
        }

        let secret_files: Vec<_> = match earlier.filter(|earlier| earlier.files == files) {
            Some(earlier) => earlier.secrets.keys().cloned().collect(),
            None => files.iter().flat_map(File::secret_files).collect(),
        };
        let secret =
            |path: &Path| read_text(path).map(|text| text.trim().to_owned()).map_err(|error| error.to_string());
        let secrets = secret_files.into_iter().map(|path| (path.clone(), secret(&path))).collect();
        Ok(Contents { files, secrets, ignored })
    }
}

/// The files to read, and [`Contents::ignored`]. A Secret's volume in Kubernetes has hidden folders, and editors add hidden
/// files.
pub(in crate::config) fn list(path: &Path) -> io::Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    if !path.is_dir() {
        return Ok((vec![path.to_owned()], Vec::new()));
    }
    let name = |path: &PathBuf| path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    let mut paths = path.read_dir()?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| !name(path).starts_with('.') && name(path).contains(".toml"));
    paths.sort();
    Ok(paths.into_iter().partition(|path| name(path).ends_with(".toml")))
}
