//! Applies a log to a machine without a group.

use crate::error::MachineError;
use crate::log::codec::{decode_entry, encode_membership};
use crate::machine::{Committed, Machine, Payload};
use anabranch_walog::{Entry, GroupLog, Hole};
use bytes::Bytes;
use openraft::EntryPayload;
use std::ops::Range;

pub(crate) const BATCH_BYTES: u64 = 4 << 20;
const BATCH_ENTRIES: u64 = 256;

/// Applies every entry of `log` that `machine` lacks, committed or not. The stored commit mark lags, so stopping there
/// would leave out acknowledged entries. The machine must never rejoin its group.
///
/// A command that `is_wanted` rejects is applied as a blank entry. Stops before the next hole, and returns it.
///
/// # Errors
/// The first entry that cannot be read or applied. The machine keeps the earlier batches.
pub fn replay(
    log: &GroupLog,
    machine: &mut dyn Machine,
    is_wanted: &mut dyn FnMut(&Bytes) -> bool,
) -> Result<Option<Hole>, MachineError> {
    let applied = machine.applied().last;
    let Some(last) = log.state().last.filter(|last| Some(*last) > applied) else { return Ok(None) };
    if let Some(applied) = applied
        && let Ok([own]) = log.read(applied.index..applied.index + 1, 0).as_deref()
        && own.id != applied
    {
        // The node stopped after it had installed a snapshot, and before it had purged these entries.
        return Ok(None);
    }

    let next = applied.map_or(0, |applied| applied.index + 1);
    let hole = log.holes().into_iter().find(|hole| hole.id.index >= next);
    let end = hole.as_ref().map_or(last.index + 1, |hole| hole.id.index);
    apply_range(log, machine, next..end, is_wanted).map(|()| hole)
}

pub(crate) fn apply_range(
    log: &GroupLog,
    machine: &mut dyn Machine,
    indexes: Range<u64>,
    is_wanted: &mut dyn FnMut(&Bytes) -> bool,
) -> Result<(), MachineError> {
    let Range { start: mut next, end } = indexes;
    while next < end {
        let entries = log.read(next..end.min(next + BATCH_ENTRIES), BATCH_BYTES);
        let entries = entries.map_err(|error| MachineError(error.to_string()))?;
        next = entries.last().ok_or_else(|| MachineError(format!("log entry {next} is missing")))?.id.index + 1;
        machine.apply(entries.into_iter().map(|entry| committed(entry, is_wanted)).collect::<Result<_, _>>()?)?;
    }
    Ok(())
}

fn committed(entry: Entry, is_wanted: &mut dyn FnMut(&Bytes) -> bool) -> Result<Committed, MachineError> {
    let id = entry.id;
    let payload = match decode_entry(entry).map_err(|error| MachineError(error.to_string()))?.payload {
        EntryPayload::Normal(command) if is_wanted(&command.bytes) => Payload::Command(command.bytes),
        EntryPayload::Blank | EntryPayload::Normal(_) => Payload::Blank,
        EntryPayload::Membership(membership) => Payload::Membership(encode_membership(&membership)),
    };
    Ok(Committed { id, payload })
}
