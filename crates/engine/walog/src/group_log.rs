//! One group's part of the shared log.
//!
//! A request joins the pending batch in `state.rs`, and `writer.rs` makes that batch durable.

use std::ops::Range;
use std::sync::Arc;

use anabranch_runtime::fs::File;
use anabranch_types::{GroupId, Monotonic};
use bytes::Bytes;

use crate::entry::{Done, Entry, GroupLogState, Hole, LogId, Quarantine};
use crate::error::LogError;
use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader, FrameKind};
use crate::format::layout::Checksummer;
use crate::group::{Group, Slot};
use crate::shared::{Class, Shared};
use crate::state::State;

/// The largest vote, in bytes. Every segment repeats all votes.
pub const VOTE_BYTES_MAX: u64 = 4096;
/// Entries that begin in the same aligned span of this size are read together.
const READ_SPAN_BYTES: u64 = 256 << 10;

/// A cheap handle to one group of a [`crate::Walog`].
///
/// A group's requests become durable and complete in the order of submission.
#[derive(Clone)]
pub struct GroupLog {
    pub(crate) shared: Arc<Shared>,
    pub(crate) group: GroupId,
}

/// An entry from memory, or its location on disk.
enum Found {
    InMemory(Entry),
    OnDisk { slot: Slot, file: Option<Arc<dyn File>> },
}

impl Found {
    fn slot(&self) -> Option<&Slot> {
        match self {
            Found::InMemory(_) => None,
            Found::OnDisk { slot, .. } => Some(slot),
        }
    }

    /// Whether one read should cover both entries and the frames of other groups between them. Writes bypass the page
    /// cache, so a replica that catches up would otherwise wait for the disk once per entry.
    fn is_close_before(&self, next: &Found) -> bool {
        let (Some(this), Some(next)) = (self.slot(), next.slot()) else { return false };
        let this_at = this.place;
        let next_at = next.place;
        this_at.segment == next_at.segment && this_at.position / READ_SPAN_BYTES == next_at.position / READ_SPAN_BYTES
    }
}

/// The position after the body of `slot`.
fn frame_end(slot: &Slot) -> u64 {
    slot.place.position + FRAME_HEADER_BYTES + u64::from(slot.body_bytes)
}

impl GroupLog {
    #[must_use]
    pub fn id(&self) -> GroupId {
        self.group
    }

    /// Returns the quarantine if the group must not be used. Every request except [`GroupLog::remove`] is then
    /// rejected. Check this before [`GroupLog::state`], which is unreliable for a quarantined group.
    #[must_use]
    pub fn quarantine(&self) -> Option<Quarantine> {
        let state = self.shared.state.lock();
        match state.groups.get(&self.group) {
            Some(group) => group.fault().cloned(),
            None => state.unknown.clone(),
        }
    }

    /// The corrupt entries, in order. They quarantine the group until [`GroupLog::purge_holes`] removes them. Empty if
    /// the group is quarantined for another reason.
    #[must_use]
    pub fn holes(&self) -> Vec<Hole> {
        let state = self.shared.state.lock();
        state.groups.get(&self.group).into_iter().flat_map(|group| group.holes.values().cloned()).collect()
    }

    /// Purges through the holes if the caller's durable state, which ends at `flushed`, covers all of them. Otherwise it
    /// changes nothing. It may block, but not for the sync: after a crash, the next open finds the holes again.
    ///
    /// # Errors
    /// [`LogError::Full`], `Poisoned` and `Closed`.
    pub fn purge_holes(&self, flushed: LogId) -> Result<(), LogError> {
        let mut state = self.shared.admit(Class::Control, &[0], |_| Ok(()))?;
        if let Some(mark) = state.groups.get(&self.group).and_then(|group| group.mark_past_holes(flushed)) {
            state.purge(self.group, mark, Box::new(drop));
            self.shared.work.notify_one();
        }
        Ok(())
    }

    /// Lets a log under pressure set the group's segments aside, if the group has holes. Until then a salvage can read
    /// them. Call it only if other replicas exist.
    pub fn abandon_holes(&self) {
        if let Some(group) = self.shared.state.lock().groups.get_mut(&self.group) {
            group.is_abandoned = !group.holes.is_empty();
        }
    }

    /// Whether the group is quarantined, or a read has found one of its entries corrupt.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        self.quarantine().is_some()
            || self.shared.state.lock().groups.get(&self.group).is_some_and(|group| group.has_corrupt_entry)
    }

    /// The state of the group's log, including changes that are not durable yet.
    #[must_use]
    pub fn state(&self) -> GroupLogState {
        self.shared.state.lock().groups.get(&self.group).map_or_else(GroupLogState::default, Group::state)
    }

    /// Appends entries. They are readable when this returns, and durable when `done` gets `Ok`. Blocks while more than
    /// [`crate::Options::queue_bytes_max`] are queued, or in the rare case that a segment must be prepared first.
    ///
    /// Without space, `done` gets [`LogError::Full`] and nothing changes. The caller may retry.
    ///
    /// # Panics
    /// If the entries do not continue the group's log. Indexes must be consecutive and terms must not decrease.
    pub fn append(&self, entries: Vec<Entry>, done: Done) {
        self.append_as(Class::Entries, entries, done);
    }

    /// Like [`GroupLog::append`], but may use the reserved segments.
    ///
    /// For callers that use [`GroupLog::check_space`] before creating entries. Entries already in flight, and the few
    /// that free space, then still fit on a full disk.
    ///
    /// # Panics
    /// Like [`GroupLog::append`].
    pub fn append_reserved(&self, entries: Vec<Entry>, done: Done) {
        self.append_as(Class::Reserved, entries, done);
    }

    /// Whether [`GroupLog::append_reserved`] would block for bodies of these sizes, on the queue or to prepare a
    /// segment. An async caller should then append on the blocking pool.
    ///
    /// This is a cheap hint. Concurrent appends can make it wrong in either direction.
    #[must_use]
    pub fn would_wait(&self, body_bytes: impl Iterator<Item = u64>) -> bool {
        self.shared.would_wait(Class::Reserved, body_bytes)
    }

    /// Checks whether the caller should create new entries.
    ///
    /// # Errors
    /// [`LogError::Full`] as soon as no further segment can be prepared. The rest of the head segment and the reserve
    /// are for entries in flight. Also `Poisoned` and `Closed`.
    pub fn check_space(&self) -> Result<(), LogError> {
        let state = self.shared.state.lock();
        state.usable()?;
        state.full.clone().map_or(Ok(()), |reason| Err(LogError::Full(reason)))
    }

    /// Whether callers should purge the entries that they keep only for other replicas. True if the log is full, uses
    /// more than half of [`crate::Options::quota_bytes`], or has an index larger than [`crate::Options::index_bytes`].
    /// Also true while the group has entries from before [`crate::Walog::begin_erasure`].
    #[must_use]
    pub fn is_under_pressure(&self) -> bool {
        let state = self.shared.state.lock();
        state.is_under_pressure() || state.delays_erasure(self.group)
    }

    /// Whether callers should purge kept entries when that is cheap. True if the log exceeds
    /// [`crate::Options::long_bytes`] or is under pressure.
    #[must_use]
    pub fn is_long(&self) -> bool {
        let long_bytes = self.shared.options.long_bytes;
        self.is_under_pressure() || self.shared.state.lock().kept_bytes() > long_bytes
    }

    /// Whether the entries from `index` on may stay for a lagging replica. Segments are recycled in order, so the
    /// oldest entry costs all that any group wrote after it.
    ///
    /// That must not exceed [`crate::Options::lag_bytes_max`], or [`crate::Options::long_bytes`] on a disk that is low
    /// on space. It must not put the log under pressure either. False if `index` is purged.
    #[must_use]
    pub fn can_keep(&self, index: u64) -> bool {
        let state = self.shared.state.lock();
        let Some(group) = state.groups.get(&self.group) else { return true };
        let Some(slot) = group.slot(index) else { return group.purged.is_none_or(|purged| purged.index < index) };
        let options = &state.options;
        // Count whole segments as `is_under_pressure` does. A log that stayed under pressure would flush constantly.
        let pinned_bytes: u64 = state.segments.range(slot.place.segment..).map(|(_, segment)| segment.bytes).sum();
        if pinned_bytes > options.quota_bytes / 2 || slot.place.segment < state.erase_below {
            return false;
        }
        let bytes_max = options.lag_bytes_max;
        let bytes_max = if state.low_on_space { bytes_max.min(options.long_bytes) } else { bytes_max };
        state.full.is_none() && state.index_bytes() <= options.index_bytes && state.bytes_since(slot.place) <= bytes_max
    }

    /// Whether the disk has had pending writes of any group for two seconds without completing a sync. Call it
    /// periodically: each call compares with earlier ones.
    #[must_use]
    pub fn hangs(&self, now: Monotonic) -> bool {
        self.shared.state.lock().hangs(&self.shared.syncs, now)
    }

    fn append_as(&self, class: Class, entries: Vec<Entry>, done: Done) {
        if entries.is_empty() {
            return self.admitted(Class::Control, &[0], done, State::barrier);
        }
        let sizes: Vec<u64> = entries.iter().map(|entry| entry.body.len() as u64).collect();
        if let Err(error) = self.shared.check_size(&sizes) {
            return done(Err(error));
        }

        self.admitted(class, &sizes, done, |state, done| {
            let mut last = state.groups.get(&self.group).and_then(Group::last);
            for entry in &entries {
                let group = self.group;
                let id = entry.id;
                assert!(Group::continues(last, id), "group {group}: entry {id} does not continue {last:?}");
                last = Some(id);
            }
            state.append(self.group, entries, done);
        });
    }

    /// Removes the entries after `last_kept`, or all entries for `None`.
    ///
    /// # Panics
    /// If `last_kept` is below the purge mark or differs from the entry at its index.
    pub fn truncate_after(&self, last_kept: Option<LogId>, done: Done) {
        self.admitted(Class::Control, &[0], done, |state, done| state.truncate_after(self.group, last_kept, done));
    }

    /// Purges the entries up to and including `upto`. If `upto` is past the last entry, the log continues after it. A
    /// mark at or below the current one changes nothing.
    pub fn purge(&self, upto: LogId, done: Done) {
        self.admitted(Class::Control, &[0], done, |state, done| state.purge(self.group, upto, done));
    }

    /// Replaces the group's vote. The limit is [`VOTE_BYTES_MAX`] bytes.
    pub fn save_vote(&self, vote: Bytes, done: Done) {
        let bytes = vote.len() as u64;
        if bytes > VOTE_BYTES_MAX {
            return done(Err(LogError::TooLarge { bytes, bytes_max: VOTE_BYTES_MAX }));
        }
        self.admitted(Class::Control, &[bytes], done, |state, done| state.save_vote(self.group, vote, done));
    }

    /// Records the group's commit index. It is written with the next batch and does not trigger one, so recovery may
    /// return an older mark.
    ///
    /// A mark past the last entry is ignored. openraft also commits entries that a full log has just rejected, and it
    /// could not apply them at the next start.
    pub fn save_committed(&self, id: LogId) {
        let mut state = self.shared.state.lock();
        if let Ok(group) = state.group_mut(self.group)
            && group.committed < Some(id)
            && Some(id) <= group.last()
        {
            group.committed = Some(id);
            group.commit_unwritten = true;
        }
    }

    /// Removes the group and its marks, even if it is quarantined. Call it once the replica has been replaced. The
    /// group id can then be reused. Quarantined files stay on disk.
    pub fn remove(&self, done: Done) {
        let admitted = self.shared.admit(Class::Control, &[0], |state| {
            state.groups.entry(self.group).or_default();
            Ok(())
        });
        match admitted {
            Ok(mut state) => {
                state.remove(self.group, done);
                self.shared.work.notify_one();
            }
            Err(error) => done(Err(error)),
        }
    }

    fn admitted(&self, class: Class, sizes: &[u64], done: Done, then: impl FnOnce(&mut State, Done)) {
        match self.shared.admit(class, sizes, |state| state.group_mut(self.group).map(|_| ())) {
            Ok(mut state) => {
                then(&mut state, done);
                self.shared.work.notify_one();
            }
            Err(error) => done(Err(error)),
        }
    }

    /// Reads the entries in `indexes`, up to `bytes_max` of bodies but at least one. Indexes past the last entry are
    /// ignored.
    ///
    /// # Errors
    /// [`LogError::Purged`] if the range starts before the first entry. [`LogError::Corrupt`] if the disk returns other
    /// bytes than were written. Also `Quarantined`, `Poisoned` and `Unreadable`.
    pub fn read(&self, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<Entry>, LogError> {
        let found = self.find(indexes, bytes_max)?;
        let mut entries = Vec::with_capacity(found.len());
        for run in found.chunk_by(Found::is_close_before) {
            match run {
                [Found::InMemory(entry)] => entries.push(entry.clone()),
                _ => self.read_run(run, &mut entries)?,
            }
        }
        Ok(entries)
    }

    /// Like [`GroupLog::read`], but returns `None` instead of reading the disk. An async caller should then read on the
    /// blocking pool.
    ///
    /// # Errors
    /// Those of [`GroupLog::read`].
    pub fn read_cached(&self, indexes: Range<u64>, bytes_max: u64) -> Result<Option<Vec<Entry>>, LogError> {
        let found = self.find(indexes, bytes_max)?.into_iter();
        let cached = found.map(|found| match found {
            Found::InMemory(entry) => Some(entry),
            Found::OnDisk { .. } => None,
        });
        Ok(cached.collect())
    }

    /// Lets the cache drop the entries up to and including `unneeded`. They stay readable from disk.
    pub fn release_cached(&self, unneeded: u64) {
        let bodies = self.shared.state.lock().take_bodies(self.group, unneeded);
        // Appends must not wait while these are freed.
        drop(bodies);
    }

    /// The id and the kind of an entry, if the log has it. Does not read the disk.
    pub fn id_and_kind(&self, index: u64) -> Option<(LogId, u8)> {
        let state = self.shared.state.lock();
        state.groups.get(&self.group)?.slot(index).map(|slot| (slot.id, slot.kind))
    }

    /// The size of the bodies of those entries in `indexes` that the log has. It takes time proportional to their number.
    pub fn body_bytes(&self, indexes: Range<u64>) -> u64 {
        let state = self.shared.state.lock();
        let Some(group) = state.groups.get(&self.group) else { return 0 };
        indexes.filter_map(|index| group.slot(index)).map(|slot| u64::from(slot.body_bytes)).sum()
    }

    fn find(&self, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<Found>, LogError> {
        let mut state = self.shared.state.lock();
        if let Some(reason) = &state.poisoned {
            return Err(LogError::Poisoned(reason.clone()));
        }
        let mut found = Vec::new();
        let mut bytes = 0;
        let group = state.group_mut(self.group)?;
        let first = group.first_index();
        if indexes.start < first && !indexes.is_empty() && group.last().is_some() {
            return Err(LogError::Purged { index: indexes.start, first });
        }

        for index in indexes {
            let Some(slot) = state.groups.get(&self.group).and_then(|group| group.slot(index)) else { break };
            bytes += u64::from(slot.body_bytes);
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push(match &slot.body {
                Some(body) => Found::InMemory(Entry { id: slot.id, kind: slot.kind, body: body.clone() }),
                None => {
                    let file = state.segments.get(&slot.place.segment).and_then(|segment| segment.file.clone());
                    Found::OnDisk { slot: slot.clone(), file }
                }
            });
        }
        Ok(found)
    }

    /// Reads entries that are close to each other on disk with one system call.
    fn read_run(&self, run: &[Found], entries: &mut Vec<Entry>) -> Result<(), LogError> {
        let slots: Vec<&Slot> = run.iter().filter_map(Found::slot).collect();
        let (Some(Found::OnDisk { slot: first, file }), Some(last)) = (run.first(), slots.last()) else {
            unreachable!("only entries on disk form a run")
        };
        let position = first.place.position;
        let name = State::file_name(first.place.segment);
        let Some(file) = file else {
            return Err(LogError::Corrupt { file: name, position, reason: "the segment is missing".to_owned() });
        };

        let mut raw = vec![0u8; (frame_end(last) - position) as usize];
        if let Err(error) = file.read_at(position, &mut raw) {
            return Err(LogError::Unreadable { file: name, position, reason: error.to_string() });
        }

        let checksummer = {
            let mut state = self.shared.state.lock();
            state.counters.disk_reads += slots.len() as u64;
            state.checksummer(first.place.segment)
        };
        for slot in slots {
            let frame = &raw[(slot.place.position - position) as usize..(frame_end(slot) - position) as usize];
            entries.push(self.decode(slot, frame, checksummer)?);
        }
        Ok(())
    }

    /// Verifies the frame of `slot` and copies its entry, so that the entry does not hold the memory of its whole run.
    fn decode(&self, slot: &Slot, frame: &[u8], checksummer: Checksummer) -> Result<Entry, LogError> {
        let position = slot.place.position;
        let corrupt = |reason: &str| {
            let file = State::file_name(slot.place.segment);
            self.purged_or(slot, LogError::Corrupt { file, position, reason: reason.to_owned() })
        };

        let header = FrameHeader::read(frame, checksummer, position).filter(|header| {
            let expected = (self.group, FrameKind::Entry(slot.kind), slot.id, slot.body_bytes);
            (header.group, header.kind, header.id, header.body_bytes) == expected
        });
        match header.map(|header| header.body(frame, checksummer, position).is_some()) {
            Some(true) => {
                let body = Bytes::copy_from_slice(&frame[FRAME_HEADER_BYTES as usize..]);
                Ok(Entry { id: slot.id, kind: slot.kind, body })
            }
            Some(false) => Err(corrupt("the checksum of the entry does not match")),
            None => Err(corrupt("the entry's frame header is invalid")),
        }
    }

    /// A segment may be recycled during a read. That means the entry was purged, not corrupted.
    fn purged_or(&self, slot: &Slot, corrupt: LogError) -> LogError {
        let mut state = self.shared.state.lock();
        let index = slot.id.index;
        let Some(group) = state.groups.get_mut(&self.group) else { return LogError::Purged { index, first: 0 } };
        if group.slot(index).is_none_or(|now| now.place != slot.place) {
            return LogError::Purged { index, first: group.first_index() };
        }
        group.has_corrupt_entry = true;
        corrupt
    }
}
