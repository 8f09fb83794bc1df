//! Replays recovered frames and decides which groups to quarantine.
//!
//! Each frame carries a per-group ordinal, which every roster repeats. After unreadable bytes, every group is suspect
//! until a later frame or roster shows that none of its frames is missing. Groups that stay suspect are quarantined.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_types::GroupId;
use bytes::Bytes;

use crate::entry::Quarantine;
use crate::format::frame::{FrameHeader, FrameKind};
use crate::format::layout::Location;
use crate::format::roster::{Roster, RosterRow};
use crate::group::{Group, Slot};
use crate::state::State;

#[derive(Default)]
struct ReplayedGroup {
    group: Group,
    suspicion: Option<Quarantine>,
    /// Segments with frames of the group.
    segments: BTreeSet<u64>,
}

#[derive(Default)]
pub(crate) struct Replay {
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
}

impl Replay {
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
        if read.group.quarantine.is_some() {
            return;
        }
        if header.ordinal != read.group.frames + 1 {
            let reason = format!("frame {} of the group follows frame {}", header.ordinal, read.group.frames);
            return read.quarantine(id, place, reason);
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
        let now = read.group.row(row.group);
        if (now.frames, now.purged, now.last, &now.vote) != (row.frames, row.purged, row.last, &row.vote) {
            let reason = format!("{} frames of the group were read, but {} were written", now.frames, row.frames);
            return read.quarantine(row.group, place, reason);
        }
        read.group.committed = read.group.committed.max(row.committed);
        read.suspicion = None;
    }

    /// Handles a frame with a valid header and a corrupt body.
    pub(crate) fn corrupt_body(&mut self, header: &FrameHeader, place: Location) {
        let reason = "the checksum of a frame does not match";
        match header.kind {
            FrameKind::Roster | FrameKind::Witness => self.unattributed(place, reason),
            _ => {
                let read = self.groups.entry(header.group).or_default();
                read.segments.insert(place.segment);
                read.quarantine(header.group, place, reason);
            }
        }
    }

    /// Handles unreadable bytes that may have held frames of any group.
    pub(crate) fn unattributed(&mut self, place: Location, reason: &str) {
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
            if let Some(suspicion) = read.suspicion.take() {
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
