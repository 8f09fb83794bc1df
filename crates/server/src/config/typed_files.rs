//! Reads files and paths that people type.

use anabranch_types::{read_small, without_bom};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The file size limit, enough for thousands of users with their own policies.
pub(super) const FILE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Reads a UTF-8 file, without its byte order mark.
pub(super) fn read_text(path: &Path) -> io::Result<String> {
    let bytes = read_small(File::open(path)?, FILE_BYTES_MAX)?;
    // UTF-16 without a byte order mark is valid UTF-8 with many NUL characters.
    match String::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => Ok(without_bom(&text).to_owned()),
        Ok(_) | Err(_) => {
            Err(io::Error::new(ErrorKind::InvalidData, "the file has another encoding: save it as UTF-8"))
        }
    }
}

/// Replaces a leading `~` with the home directory, as a shell does.
///
/// The path stays as it is if it already names a file or a directory with contents. A node must not abandon the data
/// that it keeps in a directory named `~`.
pub fn expand_home(path: PathBuf) -> PathBuf {
    let holds_data = || path.is_file() || fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_some());
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) if !holds_data() => home.join(rest),
        _ => path,
    }
}
