//! Verifies a checkpoint, so that undetected corruption does not spread to other replicas.

use std::path::Path;

use rocksdb::{Options, ReadOptions};

use super::{Db, translate};
use crate::StoreError;

/// The limit on open SST files, in addition to those of the column family being read.
const OPEN_FILES_MAX: i32 = 64;
const READ_BYTES: usize = 4 << 20;

/// Verifies every block of every SST file in `dir`, without changing anything. Fails as soon as `is_wanted` returns
/// false.
pub(super) fn read_all(dir: &Path, is_wanted: &dyn Fn() -> bool) -> Result<(), StoreError> {
    let failed = |error| translate("checkpoint", error);
    // Use a separate cache. The shared one may hold a good copy of a block that is corrupt on disk.
    let mut options = Options::default();
    options.set_max_open_files(OPEN_FILES_MAX);
    let families = Db::list_cf(&options, dir).map_err(failed)?;
    let copy = Db::open_cf_for_read_only(&options, dir, &families, false).map_err(failed)?;

    for family in &families {
        let handle = copy.cf_handle(family).expect("opened above");
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_readahead_size(READ_BYTES);
        let mut entries = copy.raw_iterator_cf_opt(&handle, options);

        entries.seek_to_first();
        while entries.valid() {
            if !is_wanted() {
                let reason = "the checkpoint was cancelled".to_owned();
                return Err(StoreError::Engine { operation: "checkpoint", reason });
            }
            entries.next();
        }
        entries.status().map_err(failed)?;
    }
    Ok(())
}
