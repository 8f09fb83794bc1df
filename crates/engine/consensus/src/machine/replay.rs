//! Applies a log to a machine without a group.

use crate::error::MachineError;
use crate::log::codec::{decode_entry, encode_membership};
use crate::machine::{Committed, Machine, Payload};
use anabranch_walog::{Entry, GroupLog};
use openraft::EntryPayload;

const BATCH_BYTES: u64 = 4 << 20;
const BATCH_ENTRIES: u64 = 256;

/// Applies every entry of `log` that `machine` lacks, committed or not. The stored commit mark lags, so stopping there
/// would leave out acknowledged entries. The machine must never rejoin its group.
///
/// # Errors
/// The first entry that cannot be read or applied. The machine keeps the earlier batches.
pub fn replay(log: &GroupLog, machine: &mut dyn Machine) -> Result<(), MachineError> {
    let applied = machine.applied().last;
    let Some(last) = log.state().last.filter(|last| Some(*last) > applied) else { return Ok(()) };
    if let Some(applied) = applied
        && let Ok([own]) = log.read(applied.index..applied.index + 1, 0).as_deref()
        && own.id != applied
    {
        // The node stopped after it had installed a snapshot, and before it had purged these entries.
        return Ok(());
    }
    let mut next = applied.map_or(0, |applied| applied.index + 1);
    while next <= last.index {
        let entries = log.read(next..next + BATCH_ENTRIES, BATCH_BYTES);
        let entries = entries.map_err(|error| MachineError(error.to_string()))?;
        next = entries.last().ok_or_else(|| MachineError(format!("log entry {next} is missing")))?.id.index + 1;
        machine.apply(entries.into_iter().map(committed).collect::<Result<_, _>>()?)?;
    }
    Ok(())
}

fn committed(entry: Entry) -> Result<Committed, MachineError> {
    let id = entry.id;
    let payload = match decode_entry(entry).map_err(|error| MachineError(error.to_string()))?.payload {
        EntryPayload::Blank => Payload::Blank,
        EntryPayload::Normal(command) => Payload::Command(command.bytes),
        EntryPayload::Membership(membership) => Payload::Membership(encode_membership(&membership)),
    };
    Ok(Committed { id, payload })
}
