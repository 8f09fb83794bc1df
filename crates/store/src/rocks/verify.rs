//! Reads all of a copy before another one counts: damage that no reader has met yet would travel with it.

use std::path::Path;

use rocksdb::{Options, ReadOptions};

use super::{Db, translate};
use crate::StoreError;

/// Tables of a copy that are kept open, beside those of the family that is being read.
const OPEN_FILES_MAX: i32 = 64;
/// What is read of a table at a time.
const READ_BYTES: usize = 4 << 20;

/// Fails unless every block of every table in `dir` is as it was written, and at the first no of `is_wanted`. Changes
/// nothing there.
pub(super) fn read_all(dir: &Path, is_wanted: &dyn Fn() -> bool) -> Result<(), StoreError> {
    let failed = |error| translate("checkpoint", error);
    // With caches of its own: those of the stores may have a good copy of a block that is bad on disk.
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
