//! Replays recovered frames and decides which groups to quarantine.
//!
//! Each frame carries a per-group ordinal, which every roster repeats. After unreadable bytes, every group is suspect
//! until a later frame or roster shows that none of its frames is missing. Groups that stay suspect are quarantined.
//!
//! A corrupt body under an intact header loses no frame. An entry becomes a hole, and a later vote replaces a vote.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_types::GroupId;
use bytes::Bytes;

use crate::entry::{Hole, LogId, Quarantine};
use crate::format::frame::{FrameHeader, FrameKind};
use crate::format::layout::Location;
use crate::format::roster::{Roster, RosterRow};
use crate::group::{Group, Slot};
use crate::state::State;

/// The length of [`Hole::remains`].
const REMAINS_BYTES: usize = 8;

#[derive(Default)]
struct ReplayedGroup {
    group: Group,
    suspicion: Option<Quarantine>,
    /// Set while the newest vote is corrupt.
    lost_vote: Option<Quarantine>,
    /// Set while a salvage reads on after lost frames.
    resumed: Option<Resumed>,
    /// Segments with frames of the group.
    segments: BTreeSet<u64>,
}

/// The frames that were lost since the last entry.
#[derive(Default)]
struct Resumed {
    lost_frames: u64,
    /// One of them may have truncated that entry, because it was not known to be committed.
    may_be_truncated: bool,
}

#[derive(Default)]
pub(crate) struct Replay {
    /// The log will only be read, so entries count even if votes and marks before them are lost.
    pub is_salvage: bool,
    /// Some corrupt bytes could not be attributed to a group.
    has_unattributed: bool,
    groups: BTreeMap<GroupId, ReplayedGroup>,
    unknown: Option<Quarantine>,
    /// A roster has been read. Groups that it omits did not exist before it.
    rostered: bool,
    /// Groups first seen in mid-sequence because the first roster is corrupt. Their frames are skipped until the next
    /// roster.
    orphans: BTreeMap<GroupId, Orphan>,
}

struct Orphan {
    finding: Quarantine,
    segments: BTreeSet<u64>,
}

pub(crate) struct Replayed {
    pub groups: BTreeMap<GroupId, Group>,
    pub unknown: Option<Quarantine>,
    /// Segments with frames of quarantined groups.
    pub kept: BTreeSet<u64>,
}

fn finding(group: Option<GroupId>, place: Location, reason: impl Into<String>) -> Quarantine {
    Quarantine { group, file: State::file_name(place.segment), position: place.position, reason: reason.into() }
}

impl ReplayedGroup {
    fn quarantine(&mut self, id: GroupId, place: Location, reason: impl Into<String>) {
        self.group.quarantine(finding(Some(id), place, reason));
        self.suspicion = None;
    }

    /// Applies a frame that follows lost ones, with holes for the entries that they held. Returns `None` if the frame
    /// may not continue the entries so far.
    fn resume(&mut self, mut resumed: Resumed, header: &FrameHeader, body: &[u8], place: Location) -> Option<Resumed> {
        let last = self.group.last()?;
        let lost_frames = header.ordinal.checked_sub(self.group.frames + 1)?;
        resumed.lost_frames += lost_frames;
        resumed.may_be_truncated |= lost_frames > 0 && self.group.committed < Some(last);
        self.group.frames = header.ordinal;

        if let FrameKind::Entry(kind) = header.kind {
            let lost_entries = header.id.index.checked_sub(last.index + 1)?;
            // Two entries of one term are in the same leader's log.
            if lost_entries > resumed.lost_frames || (resumed.may_be_truncated && header.id.term != last.term) {
                return None;
            }
            for index in last.index + 1..header.id.index {
                let id = LogId { index, ..last };
                let finding = finding(Some(header.group), place, format!("entry {index} is missing"));
                self.group.push(Slot { id, kind, place, body_bytes: 0, body: None, tick: 0 });
                self.group.holes.insert(index, Hole { id, finding, remains: Bytes::new() });
            }
            resumed = Resumed::default();
        }
        apply(&mut self.group, header, body, place).ok().map(|()| resumed)
    }
}

impl Replay {
    pub(crate) fn new(is_salvage: bool) -> Self {
        Self { is_salvage, ..Self::default() }
    }

    /// Whether every frame so far is accounted for, so that a roster would have no quarantine to record.
    pub(crate) fn is_complete(&self) -> bool {
        let is_whole = |read: &ReplayedGroup| read.group.quarantine.is_none() && read.lost_vote.is_none();
        !self.has_unattributed && self.groups.values().all(is_whole)
    }

    /// A frame that differs from the disk in one bit. A read would fail, so an entry's body stays in memory.
    pub(crate) fn corrected_frame(&mut self, header: &FrameHeader, body: &[u8], place: Location) {
        self.frame(header, body, place);
        let slot = self.groups.get_mut(&header.group).and_then(|read| read.group.slot_mut(header.id.index));
        if let Some(slot) = slot.filter(|slot| slot.place == place) {
            slot.body = Some(Bytes::copy_from_slice(body));
        }
    }

    /// One frame that passed its checksums.
    pub(crate) fn frame(&mut self, header: &FrameHeader, body: &[u8], place: Location) {
        match header.kind {
            FrameKind::Witness => {}
            FrameKind::Roster => match Roster::decode(body) {
                Some(roster) => self.roster(&roster, place),
                None => self.unattributed(place, "a roster cannot be decoded"),
            },
            FrameKind::Remove => {
                self.orphans.remove(&header.group);
                self.groups.insert(header.group, ReplayedGroup::default());
            }
            FrameKind::Entry(_)
            | FrameKind::Truncate { .. }
            | FrameKind::Purge
            | FrameKind::Vote
            | FrameKind::Commit => self.group_frame(header, body, place),
        }
    }

    fn group_frame(&mut self, header: &FrameHeader, body: &[u8], place: Location) {
        let id = header.group;
        if !self.rostered && !self.groups.contains_key(&id) && header.ordinal != 1 {
            let reason = || format!("frame {} of the group is the first after a corrupt roster", header.ordinal);
            let orphan = || Orphan { finding: finding(Some(id), place, reason()), segments: BTreeSet::new() };
            self.orphans.entry(id).or_insert_with(orphan).segments.insert(place.segment);
            return;
        }

        let read = self.groups.entry(id).or_default();
        read.segments.insert(place.segment);
        if read.group.quarantine.is_none() && header.ordinal != read.group.frames + 1 {
            let reason = format!("frame {} of the group follows frame {}", header.ordinal, read.group.frames);
            read.quarantine(id, place, reason);
            read.resumed = self.is_salvage.then(Resumed::default);
        }
        if read.group.quarantine.is_some() {
            read.resumed = read.resumed.take().and_then(|resumed| read.resume(resumed, header, body, place));
            return;
        }

        if header.kind == FrameKind::Vote {
            read.lost_vote = None;
        }
        read.group.frames = header.ordinal;
        read.suspicion = None;
        if let Err(reason) = apply(&mut read.group, header, body, place) {
            read.quarantine(id, place, reason);
        }
    }

    fn roster(&mut self, roster: &Roster, place: Location) {
        for (id, read) in &mut self.groups {
            let named = roster.rows.iter().any(|row| row.group == *id);
            if !named && read.group.frames > 0 && read.group.quarantine.is_none() {
                read.quarantine(*id, place, "the roster omits the group, so frames are missing");
            }
        }
        for row in &roster.rows {
            self.roster_row(row, place);
        }
        self.orphans.retain(|id, _| roster.rows.iter().any(|row| row.group == *id));
        self.unknown = roster.unknown_suspect.then(|| finding(None, place, "corruption was found earlier"));
        self.rostered = true;
    }

    fn roster_row(&mut self, row: &RosterRow, place: Location) {
        let rostered = self.rostered;
        let known = self.groups.contains_key(&row.group);
        let read = self.groups.entry(row.group).or_default();
        if !known && !rostered {
            read.group = Group::from_row(row);
            if let Some(orphan) = self.orphans.get(&row.group) {
                read.segments.clone_from(&orphan.segments);
            }
        }

        if read.group.quarantine.is_some() {
            return;
        }
        if row.quarantined {
            return read.quarantine(row.group, place, "the group was quarantined earlier");
        }

        if read.lost_vote.take().is_some() {
            read.group.vote.clone_from(&row.vote);
        }
        let now = read.group.row(row.group);
        if (now.frames, now.purged, now.last, &now.vote) != (row.frames, row.purged, row.last, &row.vote) {
            let reason = format!("{} frames of the group were read, but {} were written", now.frames, row.frames);
            read.resumed = (self.is_salvage && row.frames > now.frames).then(Resumed::default);
            return read.quarantine(row.group, place, reason);
        }
        read.group.committed = read.group.committed.max(row.committed);
        read.suspicion = None;
    }

    /// Handles a frame with a valid header and a corrupt body.
    pub(crate) fn corrupt_body(&mut self, header: &FrameHeader, body: &[u8], place: Location) {
        let reason = "the checksum of a frame does not match";

        match header.kind {
            FrameKind::Roster | FrameKind::Witness => self.unattributed(place, reason),
            FrameKind::Entry(_) => {
                self.group_frame(header, &[], place);
                let id = header.id;
                if let Some(read) = self.groups.get_mut(&header.group)
                    && read.group.slot(id.index).is_some_and(|slot| slot.place == place)
                {
                    let finding = finding(Some(header.group), place, format!("entry {} is corrupt", id.index));
                    let remains = Bytes::copy_from_slice(&body[..body.len().min(REMAINS_BYTES)]);
                    read.group.holes.insert(id.index, Hole { id, finding, remains });
                }
            }
            FrameKind::Vote => {
                self.group_frame(header, &[], place);
                if let Some(read) = self.groups.get_mut(&header.group) {
                    read.lost_vote = Some(finding(Some(header.group), place, "the newest vote is corrupt"));
                }
            }
            FrameKind::Truncate { .. } | FrameKind::Purge | FrameKind::Commit | FrameKind::Remove => {
                let read = self.groups.entry(header.group).or_default();
                read.segments.insert(place.segment);
                read.quarantine(header.group, place, reason);
            }
        }
    }

    /// Handles unreadable bytes that may have held frames of any group.
    pub(crate) fn unattributed(&mut self, place: Location, reason: &str) {
        self.has_unattributed = true;
        for (id, read) in &mut self.groups {
            read.suspicion.get_or_insert_with(|| finding(Some(*id), place, reason));
        }
        self.unknown.get_or_insert_with(|| finding(None, place, reason));
    }

    /// Quarantines the groups that are still suspect or lack entries. `end` is the end of the log.
    pub(crate) fn finish(mut self, end: Location) -> Replayed {
        let mut kept = BTreeSet::new();
        for (id, orphan) in &self.orphans {
            // If a later roster restored the group, only entries before that roster can be missing.
            let read = self.groups.entry(*id).or_default();
            if !self.rostered || read.group.missing().is_some() {
                read.group.quarantine(orphan.finding.clone());
            }
            read.segments.extend(&orphan.segments);
        }

        for (id, read) in &mut self.groups {
            if let Some(suspicion) = read.suspicion.take().or(read.lost_vote.take()) {
                read.group.quarantine(suspicion);
            }
            if let (Some((first, last)), None) = (read.group.missing(), &read.group.quarantine) {
                read.quarantine(*id, end, format!("entries {first} to {last} are missing"));
            }
            if read.group.quarantine.is_some() {
                kept.extend(&read.segments);
            }
        }

        let unknown = self.unknown;
        let groups = self.groups.into_iter().map(|(id, read)| (id, read.group));
        // Drop removed groups, unless they would then count as unknown and be quarantined.
        let groups = groups.filter(|(_, group)| unknown.is_some() || group.frames > 0 || group.quarantine.is_some());
        Replayed { groups: groups.collect(), unknown, kept }
    }
}

fn apply(group: &mut Group, header: &FrameHeader, body: &[u8], place: Location) -> Result<(), String> {
    let id = header.id;
    match header.kind {
        FrameKind::Entry(kind) => {
            if !Group::continues(group.last(), id) {
                return Err(format!("entry {id} does not continue {:?}", group.last()));
            }
            group.push(Slot { id, kind, place, body_bytes: header.body_bytes, body: None, tick: 0 });
        }
        FrameKind::Truncate { keeps_some } => {
            let kept = keeps_some.then_some(id);
            if let Some(error) = group.truncation_error(kept) {
                return Err(error);
            }
            group.truncate_after(kept);
        }
        FrameKind::Purge => {
            group.purge(id);
        }
        FrameKind::Vote => group.vote = Some(Bytes::copy_from_slice(body)),
        FrameKind::Commit => group.committed = group.committed.max(Some(id)),
        FrameKind::Remove | FrameKind::Roster | FrameKind::Witness => {}
    }
    Ok(())
}
