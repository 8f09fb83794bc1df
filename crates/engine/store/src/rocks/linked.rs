//! Opens a store without changing its directory.

use std::path::Path;
use std::{fs, io};

use super::{RocksStore, SharedResources};
use crate::{OpenError, StoreOptions};

impl RocksStore {
    /// Opens a writable copy of the closed store in `dir`. The copy is in `scratch`, which must not exist. It has
    /// symbolic links to the SST files, which RocksDB never modifies, so it takes little space.
    ///
    /// # Errors
    /// [`OpenError`]. A missing `dir` counts as an empty store.
    pub fn open_linked(
        dir: &Path,
        scratch: &Path,
        options: &StoreOptions,
        shared: &SharedResources,
    ) -> Result<Self, OpenError> {
        if dir.exists() {
            link(dir, scratch).map_err(|source| OpenError::Io { dir: dir.to_owned(), source })?;
        }
        RocksStore::open(scratch, options, shared)
    }
}

pub(super) fn link(dir: &Path, scratch: &Path) -> io::Result<()> {
    fs::create_dir(scratch)?;
    for entry in fs::read_dir(dir.canonicalize()?)? {
        let entry = entry?;
        let from = entry.path();
        let to = scratch.join(entry.file_name());
        if from.extension().is_some_and(|extension| extension == "sst") {
            std::os::unix::fs::symlink(from, to)?;
        } else if from.is_file() {
            // `fs::copy` would keep a read-only mode.
            fs::write(to, fs::read(from)?)?;
        }
    }
    Ok(())
}
