//! The log's in-memory state: groups, pending batches and live segments. Does no I/O.
//!
//! Under one lock, a request updates its group and is encoded into the pending batch at its final location. The order
//! of frames is therefore the order of requests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use anabranch_runtime::fs::File;
use anabranch_types::GroupId;
use bytes::{Bytes, BytesMut};

use crate::aligned::aligned_buffer;
use crate::cache::Cache;
use crate::config::Options;
use crate::cursor::{Cursor, Placement, PlacementSizes};
use crate::disk::Disposal;
use crate::entry::{Done, Entry, LogId, Quarantine};
use crate::error::LogError;
use crate::format::batch::BATCH_HEADER_BYTES;
use crate::format::frame::{FrameHeader, FrameKind, frame_bytes};
use crate::format::layout::{Checksummer, Location, SEGMENT_START, whole_blocks};
use crate::format::roster::{ROSTER_BYTES, Roster, RosterRow};
use crate::format::segment_header::FileName;
use crate::group::{Group, Slot};
use crate::stall::Busy;
use crate::stats::Counters;

/// A group keeps this many of its newest unneeded bodies, up to [`KEPT_BODY_BYTES_MAX`]. A new leader reads those while
/// it searches for the positions of its followers.
const KEPT_BODIES_MAX: u64 = 128;
const KEPT_BODY_BYTES_MAX: u64 = 2 << 20;

/// Bytes that wait to be written and synced together.
pub(crate) struct Batch {
    pub ordinal: u64,
    pub place: Location,
    /// Space for the header, followed by the frames. It is aligned, so the disk reads it without a copy.
    pub buffer: BytesMut,
    pub frames: u32,
    pub completions: Vec<Completion>,
}

/// What to do once the batch with a request's last frame is durable.
pub(crate) struct Completion {
    pub done: Option<Done>,
    /// The number of entries that the request releases, by segment.
    pub released: BTreeMap<u64, u64>,
}

pub(crate) struct Segment {
    /// Set once the segment exists on disk.
    pub file: Option<Arc<dyn File>>,
    pub bytes: u64,
    /// The number of its entries that are not durably released.
    pub live: u64,
    /// The segment is corrupt or holds frames of a quarantined group. It is quarantined instead of reused.
    pub keep: bool,
    /// Its roster is corrupt, so it can be read only together with the previous segment.
    pub rosterless: bool,
}

pub(crate) struct State {
    pub groups: BTreeMap<GroupId, Group>,
    /// Set if corruption may have destroyed every frame of some group.
    pub unknown: Option<Quarantine>,
    pub segments: BTreeMap<u64, Segment>,
    /// The number of the newest segment, which may not exist on disk yet.
    pub head: u64,
    pub cursor: Cursor,
    pub pending: VecDeque<Batch>,
    /// Bytes in `pending` and in the batches being written.
    pub queued_bytes: u64,
    pub next_batch: u64,
    /// The last batch that is durable.
    pub synced: u64,
    /// End of that batch.
    pub durable: Location,
    /// The newest segment whose roster is confirmed by a later durable batch. Only earlier segments are recycled.
    /// Otherwise corruption of that roster would look like a torn write and lose the state of the recycled segments.
    pub confirmed_segment: u64,
    /// Entries released by the last durable batch, by segment. They stay live until a later batch confirms it.
    /// Otherwise corruption of that batch would look like a torn write and lose the purge after its entries are gone.
    pub released_unconfirmed: BTreeMap<u64, u64>,
    pub spares_ready: usize,
    /// The disk is low on space, so spares beyond the reserve are deleted.
    pub low_on_space: bool,
    /// Groups must purge their entries in earlier segments.
    pub erase_below: u64,
    /// Earlier segments never become spares.
    pub reuse_from: u64,
    /// The reason, while no segment can be prepared and none is ready for entries.
    pub full: Option<String>,
    pub poisoned: Option<String>,
    /// The entries around holes can be read.
    pub is_read_only: bool,
    pub closing: bool,
    pub closed: bool,
    /// The last batch contains more than a witness and so needs confirmation.
    pub witness_due: bool,
    pub cache: Cache,
    pub counters: Counters,
    /// `None` while no write is pending.
    pub busy: Option<Busy>,
    pub salt: u64,
    /// Buffers of written batches. Each holds a batch of [`Options::batch_bytes_max`].
    pub buffers: Vec<BytesMut>,
    pub options: Arc<Options>,
}

impl State {
    pub(crate) fn checksummer(&self, segment: u64) -> Checksummer {
        checksummer(&self.options, self.salt, segment)
    }

    /// Returns the group, creating it if it is new.
    pub(crate) fn group_mut(&mut self, id: GroupId) -> Result<&mut Group, LogError> {
        if let (Some(unknown), false) = (&self.unknown, self.groups.contains_key(&id)) {
            return Err(LogError::Quarantined(Box::new(unknown.clone())));
        }
        let group = self.groups.entry(id).or_default();
        match group.fault().filter(|_| !self.is_read_only) {
            Some(quarantine) => Err(LogError::Quarantined(Box::new(quarantine.clone()))),
            None => Ok(group),
        }
    }

    pub(crate) fn placement_sizes(&self) -> PlacementSizes {
        let rows = self.groups.values().map(|group| RosterRow::encoded_bytes(group.vote.as_ref().map(Bytes::len)));
        PlacementSizes {
            segment_bytes: self.options.segment_bytes,
            batch_bytes_max: self.options.batch_bytes_max,
            roster_bytes: frame_bytes(ROSTER_BYTES + rows.sum::<u64>()),
        }
    }

    /// The number of new segments needed for frames with these body sizes.
    pub(crate) fn rolls_for(&self, body_bytes: impl Iterator<Item = u64>) -> usize {
        let mut cursor = self.cursor;
        let sizes = self.placement_sizes();
        body_bytes.filter(|bytes| cursor.place(frame_bytes(*bytes), sizes) == Placement::NewSegment).count()
    }

    /// Appends one frame of `group` to the pending batches.
    fn put(&mut self, group: GroupId, kind: FrameKind, id: LogId, body: &[u8]) -> Location {
        match self.cursor.place(frame_bytes(body.len() as u64), self.placement_sizes()) {
            Placement::SameBatch => {}
            Placement::NewBatch => self.begin_batch(),
            Placement::NewSegment => {
                self.head += 1;
                let segment =
                    Segment { file: None, bytes: self.options.segment_bytes, live: 0, keep: false, rosterless: false };
                self.segments.insert(self.head, segment);
                self.spares_ready = self.spares_ready.checked_sub(1).expect("a roll is admitted only with a spare");
                self.begin_batch();
            }
        }

        let ordinal = match kind {
            FrameKind::Roster | FrameKind::Witness => 0,
            _ => {
                let group = self.groups.get_mut(&group).expect("the frame's group exists");
                group.frames += 1;
                group.frames
            }
        };

        let header = FrameHeader { group, kind, ordinal, id, body_bytes: body.len() as u32 };
        let place = self.append_frame(&header, body);
        let encoded = self.pending.back().map_or(0, |batch| batch.buffer.len() as u64);
        assert_eq!(encoded, self.cursor.batch_bytes, "the encoded size matches the cursor");
        place
    }

    fn append_frame(&mut self, header: &FrameHeader, body: &[u8]) -> Location {
        let segment = self.head;
        let start = self.cursor.batch_start;
        let checksummer = self.checksummer(self.head);
        let batch = self.pending.back_mut().expect("a placed frame has an open batch");
        let position = start + batch.buffer.len() as u64;
        let before = batch.buffer.len();
        header.append_to(&mut batch.buffer, body, checksummer, position);
        batch.frames += 1;
        self.queued_bytes += (batch.buffer.len() - before) as u64;
        Location { segment, position }
    }

    fn begin_batch(&mut self) {
        // The batch never grows beyond this, so its buffer never moves.
        let capacity = whole_blocks(self.cursor.batch_bytes.max(self.options.batch_bytes_max)) as usize;
        let reused = self.buffers.pop_if(|buffer| buffer.capacity() >= capacity);
        let mut buffer = reused.unwrap_or_else(|| aligned_buffer(capacity));
        buffer.clear();
        buffer.resize(BATCH_HEADER_BYTES as usize, 0);

        self.queued_bytes += BATCH_HEADER_BYTES;
        let place = Location { segment: self.head, position: self.cursor.batch_start };
        debug_assert!(place >= self.durable, "a batch never overwrites durable bytes (I1)");
        let ordinal = self.next_batch;
        self.pending.push_back(Batch { ordinal, place, buffer, frames: 0, completions: Vec::new() });
        self.next_batch += 1;

        if self.cursor.batch_start == SEGMENT_START {
            self.append_roster();
        }
    }

    /// Repeats the state of every group, so that earlier segments can be recycled.
    fn append_roster(&mut self) {
        let rows = self.groups.iter().map(|(id, group)| group.row(*id)).collect();
        let body = Roster { unknown_suspect: self.unknown.is_some(), rows }.encode();
        let id = LogId { term: 0, index: 0 };
        let kind = FrameKind::Roster;
        let header = FrameHeader { group: GroupId(0), kind, ordinal: 0, id, body_bytes: body.len() as u32 };
        self.append_frame(&header, &body);
    }

    fn complete_with(&mut self, done: Option<Done>, released: &[Slot]) {
        let mut counts = BTreeMap::new();
        for slot in released {
            *counts.entry(slot.place.segment).or_insert(0) += 1;
            self.cache.remove(slot.tick);
        }
        let batch = self.pending.back_mut().expect("the request's last frame has an open batch");
        batch.completions.push(Completion { done, released: counts });
        self.witness_due = true;
    }

    /// Appends entries that continue the group's log.
    pub(crate) fn append(&mut self, group: GroupId, entries: Vec<Entry>, done: Done) {
        for entry in entries {
            let id = entry.id;
            let kind = entry.kind;
            let body_bytes = entry.body.len() as u32;
            let place = self.put(group, FrameKind::Entry(kind), id, &entry.body);
            self.segments.get_mut(&place.segment).expect("the frame's segment exists").live += 1;
            let tick = self.cache.insert(group, id.index, u64::from(body_bytes));
            let slot = Slot { id, kind, place, body_bytes, body: Some(entry.body), tick };
            self.groups.get_mut(&group).expect("admitted").push(slot);
            self.counters.entries += 1;
        }
        self.complete_with(Some(done), &[]);
        self.evict();
    }

    pub(crate) fn truncate_after(&mut self, group: GroupId, kept: Option<LogId>, done: Done) {
        let state = self.groups.get_mut(&group).expect("admitted");
        let error = state.truncation_error(kept);
        assert!(error.is_none(), "group {group}: {}", error.unwrap_or_default());
        let kind = FrameKind::Truncate { keeps_some: kept.is_some() };
        self.put(group, kind, kept.unwrap_or(LogId { term: 0, index: 0 }), &[]);
        let cut = self.groups.get_mut(&group).expect("admitted").truncate_after(kept);
        self.complete_with(Some(done), &cut);
    }

    pub(crate) fn purge(&mut self, group: GroupId, upto: LogId, done: Done) {
        self.put(group, FrameKind::Purge, upto, &[]);
        let gone = self.groups.get_mut(&group).expect("admitted").purge(upto);
        self.complete_with(Some(done), &gone);
    }

    pub(crate) fn save_vote(&mut self, group: GroupId, vote: Bytes, done: Done) {
        self.put(group, FrameKind::Vote, LogId { term: 0, index: 0 }, &vote);
        self.groups.get_mut(&group).expect("admitted").vote = Some(vote);
        self.complete_with(Some(done), &[]);
    }

    /// Removes the group, even if it is quarantined or unknown. Its id can then be reused.
    pub(crate) fn remove(&mut self, group: GroupId, done: Done) {
        self.groups.entry(group).or_default();
        self.put(group, FrameKind::Remove, LogId { term: 0, index: 0 }, &[]);
        let removed = self.groups.insert(group, Group::default()).expect("the group was inserted above");
        let slots: Vec<Slot> = removed.slots().cloned().collect();
        self.complete_with(Some(done), &slots);
        if self.unknown.is_none() {
            self.groups.remove(&group);
        }
    }

    /// Completes `done` once all earlier requests are durable.
    pub(crate) fn barrier(&mut self, done: Done) {
        self.witness();
        self.complete_with(Some(done), &[]);
    }

    /// Whether to write a witness now. Not while a batch is pending, as when an entry arrives just as the idle timer
    /// fires: the witness would join the batch that it should confirm.
    pub(crate) fn wants_witness(&self) -> bool {
        self.witness_due && self.pending.is_empty()
    }

    /// Adds an empty frame, whose batch confirms the previous one.
    pub(crate) fn witness(&mut self) {
        self.put(GroupId(0), FrameKind::Witness, LogId { term: 0, index: 0 }, &[]);
        self.witness_due = false;
    }

    /// Adds a witness on close, if one is due and fits. Otherwise the last batch would stay unconfirmed while the
    /// process is down. Returns whether it added one.
    pub(crate) fn last_witness(&mut self) -> bool {
        let writes = self.witness_due && self.witness_fits();
        if writes {
            self.witness();
        }
        writes
    }

    /// Whether a witness fits without preparing a segment.
    pub(crate) fn witness_fits(&self) -> bool {
        self.rolls_for(std::iter::once(0)) <= self.spares_ready
    }

    /// Takes the pending batches, after adding unwritten commit marks.
    pub(crate) fn take_pending(&mut self) -> VecDeque<Batch> {
        if self.pending.is_empty() {
            return VecDeque::new();
        }
        self.put_commit_marks();
        self.cursor.close_batch();
        std::mem::take(&mut self.pending)
    }

    fn put_commit_marks(&mut self) {
        let unwritten: Vec<(GroupId, Option<LogId>)> =
            self.groups.iter().filter(|(_, group)| group.commit_unwritten).map(|(id, g)| (*id, g.committed)).collect();
        for (group, committed) in unwritten {
            let Some(committed) = committed else { continue };
            if self.rolls_for(std::iter::once(0)) > 0 {
                return; // The next segment's roster will include them.
            }
            self.put(group, FrameKind::Commit, committed, &[]);
            self.groups.get_mut(&group).expect("it is in the list").commit_unwritten = false;
        }
    }

    /// Evicts bodies above the cache limit, except those that are not durable yet.
    pub(crate) fn evict(&mut self) {
        while let Some((tick, kept)) = self.cache.surplus(self.options.cache_bytes) {
            if let Some(slot) = self.groups.get_mut(&kept.group).and_then(|group| group.slot_mut(kept.index)) {
                if slot.place >= self.durable {
                    return;
                }
                if slot.tick == tick {
                    slot.body = None;
                }
            }
            self.cache.remove(tick);
        }
    }

    /// Takes the durable bodies of `group` up to `unneeded` out of the cache, except the newest.
    pub(crate) fn take_bodies(&mut self, group: GroupId, unneeded: u64) -> Vec<Bytes> {
        let mut bodies = Vec::new();
        let Some(group) = self.groups.get_mut(&group) else { return bodies };
        let mut bytes = 0;
        for index in (0..=unneeded).rev() {
            // The cached bodies of a group are its newest.
            let Some(slot) = group.slot_mut(index).filter(|slot| slot.body.is_some()) else { break };
            bytes += u64::from(slot.body_bytes);
            if slot.place < self.durable && (unneeded - index >= KEPT_BODIES_MAX || bytes > KEPT_BODY_BYTES_MAX) {
                self.cache.remove(slot.tick);
                bodies.extend(slot.body.take());
            }
        }
        bodies
    }

    /// Frees the segments of abandoned groups before they fill the log. This needs no sync, because a recovery finds
    /// either the holes or missing entries.
    pub(crate) fn release_abandoned(&mut self) {
        if !self.groups.values().any(|group| group.is_abandoned) || !self.is_under_pressure() {
            return;
        }
        for group in self.groups.values_mut().filter(|group| group.is_abandoned) {
            group.is_abandoned = false;
            let Some(fault) = group.fault().cloned() else { continue };
            for slot in group.slots() {
                let segment = self.segments.get_mut(&slot.place.segment).expect("a segment with live entries stays");
                segment.live -= 1;
                segment.keep = true;
            }
            group.quarantine(fault);
            group.drop_if_quarantined();
        }
    }

    /// Removes the oldest segment if neither it nor a rosterless successor is needed. Returns its number, size and
    /// disposal.
    pub(crate) fn take_unneeded_segment(&mut self) -> Option<(u64, u64, Disposal)> {
        let needed = |(number, segment): (&u64, &Segment)| segment.live > 0 || *number >= self.confirmed_segment;
        let (number, segment) = self.segments.first_key_value()?;
        let mut dependents = self.segments.range(number + 1..).take_while(|(_, segment)| segment.rosterless);
        if needed((number, segment)) || dependents.any(needed) {
            return None;
        }

        let wanted = self.spares_ready < self.options.spares_wanted() || !self.low_on_space;
        let reuse = wanted && *number >= self.reuse_from && self.disk_bytes() <= self.options.quota_bytes;
        let disposal = match (segment.keep, reuse) {
            (true, _) => Disposal::Quarantine,
            (false, false) => Disposal::Remove,
            (false, true) => Disposal::Reuse,
        };

        let (number, segment) = self.segments.pop_first()?;
        debug_assert!(
            self.groups.values().filter_map(|group| group.slots().next()).all(|first| first.place.segment > number),
            "a segment outlives its entries (I1)"
        );
        Some((number, segment.bytes, disposal))
    }

    /// Whether a spare beyond the reserve should be deleted.
    pub(crate) fn has_surplus_spare(&self) -> bool {
        self.low_on_space && self.spares_ready > self.options.spares_wanted()
    }

    /// Removes a surplus spare from the count. The caller deletes its file.
    pub(crate) fn take_surplus_spare(&mut self) -> bool {
        let surplus = self.has_surplus_spare();
        self.spares_ready -= usize::from(surplus);
        surplus
    }

    /// Bytes of all segments and spares.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let spares = self.spares_ready as u64 * self.options.segment_bytes;
        self.segments.values().map(|segment| segment.bytes).sum::<u64>() + spares
    }

    pub(crate) fn file_name(segment: u64) -> String {
        FileName::Segment(segment).to_string()
    }
}

pub(crate) fn checksummer(options: &Options, salt: u64, segment: u64) -> Checksummer {
    #[cfg(feature = "planted-bugs")]
    if options.planted == Some(crate::planted::Bug::AcceptRecycledFrames) {
        return Checksummer::new(salt, 0);
    }
    let _ = options;
    Checksummer::new(salt, segment)
}
