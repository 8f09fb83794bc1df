//! Writes the objects of a location that is a directory. `object_store` would leave their modes to the umask.

use anabranch_runtime::blocking;
use anabranch_runtime::durable::Private;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{Error, PutPayload};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// A delete removes the folders that it leaves empty, also between their creation and the first write.
const ATTEMPTS_MAX: usize = 16;

pub(crate) struct Directory {
    pub store: Arc<LocalFileSystem>,
    pub root: std::path::PathBuf,
}

impl Directory {
    /// Creates or replaces an object, atomically and durably.
    pub async fn put(&self, path: &Path, payload: PutPayload) -> object_store::Result<()> {
        let path = self.store.path_to_filesystem(path)?;
        let root = self.root.clone();
        let written = blocking(move || write(Private::below(&root), &path, &payload)).await;
        let written = written.unwrap_or_else(|error| Err(io::Error::other(error)));
        written.map_err(|error| Error::Generic { store: "directory", source: error.into() })
    }
}

fn write(private: Private, path: &std::path::Path, payload: &PutPayload) -> io::Result<()> {
    // Listings omit a name that ends in `#` and digits. It is random, because several machines can share the directory.
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!("#{}", RandomState::new().hash_one(std::process::id())));
    let attempt = || -> io::Result<()> {
        path.parent().map_or(Ok(()), |folder| private.create_dir(folder))?;
        private
            .replace_with(path, temporary.as_ref(), |out| payload.iter().try_for_each(|part| out.write_all(part)))
            .map(drop)
    };

    for _ in 1..ATTEMPTS_MAX {
        match attempt() {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            result => return result,
        }
    }
    attempt()
}
