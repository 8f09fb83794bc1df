//! Applies committed commands, in the order of the log.

use crate::catalog::Catalog;
use crate::command::{self, Command, UnknownCommand};
use crate::edit::Edit;
use crate::rows::RowMutation;
use bytes::Bytes;

/// A build with assertions checks a catalog of up to this size after each command. The check walks every stream, so a
/// larger catalog is checked only when it is loaded.
pub(crate) const CHECKED_STREAMS_MAX: usize = 64;

/// A command's effect. It validates against the catalog alone, then changes it through `edit`. A rejected command
/// changes nothing.
pub(crate) trait Apply: Command {
    fn apply(self, edit: &mut Edit<'_>) -> Result<Self::Output, Self::Error>;
}

/// [`Catalog::run`] for one type of command.
pub(crate) type Handler = fn(&mut Catalog, u64, &[u8], &mut Vec<RowMutation>) -> Result<Bytes, UnknownCommand>;

impl Catalog {
    /// Applies the entry at `log_index` and appends its row changes to `rows`. [`Command::decode_outcome`] decodes the
    /// result. A rejected command changes nothing.
    ///
    /// The caller must store `rows` and the applied log index atomically, and must not apply an entry twice.
    ///
    /// # Errors
    /// [`UnknownCommand`] if this build cannot decode the command. Nothing is changed, and the node must stop.
    ///
    /// # Panics
    /// If an entry that changed the catalog is applied again.
    pub fn apply(
        &mut self,
        log_index: u64,
        command: &Bytes,
        rows: &mut Vec<RowMutation>,
    ) -> Result<Bytes, UnknownCommand> {
        let changed_at = self.counters.changed_at;
        assert!(log_index > changed_at, "entry {log_index} applied to a catalog that entry {changed_at} changed");

        let (kind, fields) = command::open(command)?;
        let outcome = kind.handler()(self, log_index, fields, rows)?;

        if self.counters.changed_at == log_index && self.map.streams.len() <= CHECKED_STREAMS_MAX {
            debug_assert_eq!(self.check(), Ok(()), "after entry {log_index}");
        }
        Ok(outcome)
    }

    pub(crate) fn run<C: Apply>(
        &mut self,
        log_index: u64,
        fields: &[u8],
        rows: &mut Vec<RowMutation>,
    ) -> Result<Bytes, UnknownCommand> {
        let command: C = command::decode(fields)?;
        let mut edit = Edit::new(self, rows);
        let outcome = command.apply(&mut edit);
        assert!(outcome.is_ok() || edit.is_empty(), "a rejected {:?} changed the catalog", C::KIND);
        edit.finish(log_index);
        Ok(command::encode_outcome::<C>(&outcome))
    }
}
