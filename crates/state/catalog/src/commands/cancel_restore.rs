//! Undoes a restore that has not finished.

use crate::commands::begin_delete_stream::begin_delete;
use crate::commands::checks::Gated;
use crate::commands::declare::command;
use crate::commands::restore::{RestoreError, invalid};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::restore::{Restore, RestoreStage};

command! {
    /// Proposed twice: with `Cancelling`, which ends the imports, and with `Cancelled` once the imported tables are
    /// removed. The restored streams are then deleted like any others. Idempotent.
    #[derive(Copy)]
    pub struct CancelRestore -> Result<Recorded, RestoreError> {
        /// Identifies the restore, so that a late retry cannot cancel the next one.
        pub generation: u8,
        pub stage: RestoreStage,
    }
}

impl Gated for CancelRestore {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        use RestoreStage::{Cancelled, Cancelling, Importing};
        let map = edit.catalog().shard_map();
        let restore = map.restore().filter(|restore| restore.generation == self.generation);
        let restore = restore.ok_or_else(|| invalid("that restore is not the latest one"))?;

        match (restore.stage, self.stage) {
            (Importing, Cancelling) => edit.put_restore(Restore { stage: Cancelling, ..restore.clone() }),
            (Cancelling, Cancelled) => {
                for stream in map.reserved_streams() {
                    begin_delete(edit, stream);
                }
                edit.put_restore(Restore { stage: Cancelled, ..restore.clone() });
            }
            (Cancelling, Cancelling) | (Cancelled, Cancelling | Cancelled) => {}
            (stage, wanted) => return Err(invalid(format!("a restore that is {stage:?} cannot become {wanted:?}"))),
        }
        Ok(edit.recorded())
    }
}
