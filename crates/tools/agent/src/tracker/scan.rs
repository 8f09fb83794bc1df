//! Matches the files on disk with the tracked files.

use super::file::{Presence, TrackedFile};
use super::generations::Rotation;
use super::saved::Position;
use super::successor::{COMPARED_BYTES, Successor, derivation, has_input};
use super::{GRACE, InitialPosition, QUIET, Tracker, UNFINISHED};
use crate::content::{Content, FileId, Stamp};
use crate::listing::{Listed, Listing, Scope, list};
use crate::names::{self, Addition, Originals};
use crate::pattern::Selection;
use crate::splitter::{End, State};
use anabranch_types::Monotonic;
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::io;

/// A file that keeps growing is deferred for at most this many times its usual wait.
const DEFERRAL_FACTOR_MAX: u32 = 10;

/// A new file that is not read yet, because it may turn out to continue a tracked one.
pub(super) struct Deferred {
    /// As the last scan that found it listed it.
    pub listed: Listed,
    /// Whether its name and content show it to be a copy of a live file.
    redundant: bool,
    first_seen: Monotonic,
    last_seen: Monotonic,
    changed: (Stamp, Monotonic),
}

impl Tracker {
    pub(super) fn scan(&mut self, now: Monotonic) {
        let last_key = self.counter;
        self.scan_once(now);
        let Some(saved_at) = self.saved_at else { return };
        if self.errors.is_empty() {
            self.saved_at = None;
        }
        // A log that was created while the agent was down can have been rotated too.
        let (known, mut new): (Vec<_>, Vec<_>) = self.files.iter_mut().partition(|file| file.key <= last_key);
        let logs: HashSet<_> = known.iter().map(|file| &file.saved.first_name).collect();
        new.retain(|file| !file.saved.rotated && !logs.contains(&file.saved.first_name));
        if !new.is_empty() {
            new.into_iter().for_each(|file| file.assume_empty_at(saved_at));
            self.scan_once(now);
        }
    }

    fn scan_once(&mut self, now: Monotonic) {
        let mut errors = HashSet::new();
        // Truncations are detected before listing, so that the listing includes their copies.
        for file in &mut self.files {
            if let Err(error) = file.refresh(now, true) {
                errors.insert(format!("{:?}: {error}", file.path));
            }
            file.rest(&self.settings.descriptors);
        }
        self.close_idle();
        match self.list() {
            Ok(listing) => {
                self.reconcile(&listing, now, &mut errors);
                self.report(&listing, now);
                self.forget_departed(now);
            }
            Err(error) => {
                // The checkpoints are kept, because the directory may be on a file system that is not mounted yet.
                if error.kind() == io::ErrorKind::NotFound {
                    self.reconcile(&Listing::default(), now, &mut errors);
                }
                errors.insert(format!("{:?}: {error}", self.settings.pattern.directory));
            }
        }
        // An error in the very first scan fails the start instead.
        if self.initial.is_none() {
            for error in errors.difference(&self.errors) {
                tracing::warn!("cannot read {error}; retrying");
            }
        }
        self.errors = errors;
    }

    /// Closes drained files while descriptors are scarce, the longest unchanged first.
    fn close_idle(&mut self) {
        if !self.settings.descriptors.are_scarce() {
            return;
        }
        let is_idle = |file: &&mut TrackedFile| {
            file.presence == Presence::Listed && file.content.is_some() && file.bytes_after(file.read) == 0
        };
        let mut idle: Vec<_> = self.files.iter_mut().filter(is_idle).collect();
        idle.sort_by_key(|file| (!file.saved.rotated, file.changed_at));
        idle.into_iter().take_while(|_| self.settings.descriptors.are_scarce()).for_each(TrackedFile::close);
    }

    /// Lists the selected files, and the others too if a tracked file is not among them.
    fn list(&self) -> io::Result<Listing> {
        let search = self.files.iter().any(|file| file.presence != Presence::Listed || file.may_hide_rotation());
        if !search && self.deferred.is_empty() && self.files.iter().all(|file| file.selected) {
            let listing = list(&self.settings.pattern, None)?;
            let ids: HashSet<_> = listing.files.iter().map(|listed| listed.id).collect();
            if self.files.iter().all(|file| ids.contains(&file.saved.id)) {
                return Ok(listing);
            }
        }
        let mut scope = Scope { search, ..Scope::default() };
        scope.destinations.extend(self.settings.rotation_directory.clone());
        for Deferred { listed, .. } in self.deferred.values() {
            scope.destinations.insert(names::directory(&listed.name).to_owned());
        }
        for TrackedFile { saved, content, .. } in &self.files {
            let home = names::directory(&saved.first_name);
            let place = names::directory(&saved.name);
            scope.homes.insert(home.to_owned());
            scope.destinations.insert(place.to_owned());
            scope.stems.insert(names::stem(&saved.first_name));
            scope.originals.insert(names::plain(&saved.first_name));
            // An open file that is moved away under its own name is finished through its descriptor.
            scope.inodes.extend((content.is_none() || home != place).then_some(saved.id.inode));
        }
        list(&self.settings.pattern, Some(scope))
    }

    fn reconcile(&mut self, listing: &Listing, now: Monotonic, errors: &mut HashSet<String>) {
        let mut by_id: HashMap<_, _> = listing.files.iter().map(|listed| (listed.id, listed)).collect();
        for file in self.files.iter_mut().filter(|file| file.is_reachable()) {
            let has_moved = by_id.get(&file.saved.id).is_some_and(|listed| listed.path != file.path);
            let was_rotated = file.saved.rotated;
            file.locate(by_id.get(&file.saved.id).copied(), now);
            // A closed file could not be checked under its old name. The next scan reports an error.
            if has_moved && file.refresh(now, true).is_ok() && file.presence == Presence::Truncated {
                file.saved.rotated = was_rotated;
                continue;
            }
            file.rest(&self.settings.descriptors);
            by_id.remove(&file.saved.id);
        }
        let mut untracked: Vec<_> = listing.files.iter().filter(|file| by_id.contains_key(&file.id)).cloned().collect();

        // Returns whether the file is still available. A file whose check failed waits for the next scan.
        let mut raced = false;
        let mut unclaimed = |listed: &Listed, claimed: io::Result<bool>| match claimed {
            Ok(claimed) => !claimed,
            Err(error) => {
                raced |= error.kind() == io::ErrorKind::NotFound;
                if error.kind() != io::ErrorKind::NotFound && listed.selection != Selection::Other {
                    errors.insert(format!("{:?}: {error}", listed.path));
                }
                false
            }
        };
        // If several tracked files fit, the one with the most evidence wins.
        self.files.sort_by_key(|file| Reverse((file.read.cursor.offset, file.saved.known.offset, file.saved.head.len)));
        let mut assumed = self.files.iter().filter_map(|file| Rotation::assumed_for(file, now)).collect();
        for kind in [Successor::SameInode, Successor::Copy, Successor::ShorterCopy, Successor::OfEmpty] {
            if kind == Successor::OfEmpty {
                self.select_generations(&mut untracked, std::mem::take(&mut assumed), listing);
            }
            let departed: Vec<_> =
                (0..self.files.len()).filter(|at| self.files[*at].presence != Presence::Listed).collect();
            untracked.retain(|listed| unclaimed(listed, self.continue_in(listed, kind, &departed, listing, now)));
            if kind == Successor::SameInode && self.initial.is_none() {
                untracked.retain(|listed| unclaimed(listed, has_input(listed, listing)));
            }
        }
        let available: HashSet<_> = untracked.iter().map(|listed| listed.id).collect();
        self.deferred.retain(|id, _| available.contains(id) || !by_id.contains_key(id));
        let mut originals = Originals::default();
        let mut indexed = 0;
        for listed in untracked.iter().filter(|listed| listed.selection != Selection::Other) {
            for (index, file) in self.files.iter().enumerate().skip(indexed) {
                originals.add(names::plain(&file.saved.first_name), index);
                originals.add(names::plain(&file.saved.name), index);
            }
            indexed = self.files.len();
            unclaimed(listed, self.adopt(listed, &originals, now).map(|()| true));
        }
        if !raced {
            self.files.iter_mut().for_each(|file| file.finish_scan(&self.settings, now));
        }
        if errors.is_empty() {
            self.initial = None;
        }
    }

    /// Selects the untracked files that are generations of a tracked log.
    fn select_generations(&self, untracked: &mut [Listed], assumed: Vec<Rotation>, listing: &Listing) {
        if untracked.is_empty() {
            return;
        }
        let by_key: HashMap<_, _> = self.files.iter().map(|file| (file.key, file)).collect();
        let assumed = assumed.into_iter().filter(|rotation| {
            let file = by_key[&rotation.key];
            file.presence == Presence::Stored || file.may_hide_rotation()
        });
        let shown = self.files.iter().filter_map(|file| Rotation::shown_by(file, listing));
        let rotations: Vec<_> = shown.chain(assumed).collect();
        let mut originals = Originals::default();
        rotations.iter().enumerate().for_each(|(index, rotation)| originals.add(&rotation.original(), index));
        let names: HashSet<_> = listing.files.iter().map(|listed| &listed.name).collect();
        for listed in untracked {
            // A matching file can be the live one of its series, unless the log's own name exists.
            let includes = |rotation: &&Rotation| {
                rotation.includes(listed, self.settings.rotation_directory.as_deref())
                    && (listed.selection != Selection::Match || names.contains(&rotation.origin))
            };
            let found = originals.of(&listed.name).into_iter().map(|index| &rotations[index]).find(includes);
            let deferred = self.deferred.get(&listed.id);
            let origin = found.map(|rotation| &rotation.origin).or_else(|| deferred?.listed.origin.as_ref());
            if listed.selection == Selection::Other && (found.is_some() || deferred.is_some()) {
                listed.selection = Selection::Rotation;
                listed.fleeting = found.is_some_and(|rotation| rotation.form.is_none());
            }
            if let Some(origin) = origin {
                listed.origin = Some(origin.clone());
                listed.rotated = true;
            }
        }
    }

    /// Starts to track a new file, unless a compressor may still write it, or it is a copy whose original is about to
    /// be truncated. The very first scan defers nothing, because the initial position applies only then.
    fn adopt(&mut self, listed: &Listed, originals: &Originals, now: Monotonic) -> io::Result<()> {
        let mut content = Content::open(&listed.path, listed.id)?;
        let initial = self.initial.or(self.unfollowed.contains(&listed.id).then_some(self.settings.initial_position));
        let copy = if initial.is_none() { self.copies_live_file(listed, originals, &mut content)? } else { None };
        if copy.is_some() || (initial.is_none() && content.is_compressed() && !listed.fleeting) {
            let earlier = self.deferred.get(&listed.id);
            let first_seen = earlier.map_or(now, |earlier| earlier.first_seen);
            let changed = earlier.map(|earlier| earlier.changed).filter(|changed| changed.0 == listed.stamp);
            let changed = changed.unwrap_or((listed.stamp, now));
            let wait = if copy.is_some_and(|name| name != Addition::Ambiguous) { GRACE } else { QUIET };
            if now < changed.1 + wait && (content.is_compressed() || now < first_seen + wait * DEFERRAL_FACTOR_MAX) {
                let redundant = copy == Some(Addition::Appended) || listed.stamp.size == 0;
                let deferred = Deferred { listed: listed.clone(), redundant, first_seen, last_seen: now, changed };
                self.deferred.insert(listed.id, deferred);
                return Ok(());
            }
        }
        self.counter += 1;
        let mut file = TrackedFile::new(self.counter, listed, content, &self.settings, now)?;
        if initial.is_some_and(|initial| initial == InitialPosition::End || listed.selection != Selection::Match) {
            file.skip_existing(listed.stamp.size)?;
        }
        if file.read == Position::default() {
            tracing::info!(file = ?listed.path, "tracking a file from its start");
        } else {
            tracing::info!(file = ?listed.path, "tracking a file; a new flow does not send its existing lines");
        }
        file.rest(&self.settings.descriptors);
        self.deferred.remove(&listed.id);
        self.unfollowed.remove(&listed.id);
        self.files.push(file);
        Ok(())
    }

    /// If `content` is a prefix of a live file from which its name derives, returns what the name adds.
    fn copies_live_file(
        &mut self,
        listed: &Listed,
        originals: &Originals,
        content: &mut Content,
    ) -> io::Result<Option<Addition>> {
        let head = content.head()?;
        let size =
            if content.is_compressed() { content.read(0, COMPARED_BYTES)?.len() as u64 } else { content.size()? };
        let tail = content.before(size)?;
        let mut candidates = originals.of(&listed.name);
        candidates.extend(listed.origin.iter().flat_map(|origin| originals.of(origin)));
        for index in candidates {
            let file = &mut self.files[index];
            let Some(addition) = derivation(file, listed).filter(|_| !file.saved.rotated) else { continue };
            let Some(original) = file.open()? else { continue };
            // An original that was truncated during this scan finds its copy in the next one.
            let is_copy =
                (original.head()?.starts_with(&head) && original.before(size)? == tail) || !file.is_intact()?;
            file.rest(&self.settings.descriptors);
            if is_copy {
                return Ok(Some(addition));
            }
        }
        Ok(None)
    }

    /// Logs and counts the files that are gone and may have had unread lines, and those with an unfinished line.
    fn report(&mut self, listing: &Listing, now: Monotonic) {
        self.unfinished_files = 0;
        for file in &mut self.files {
            let unchanged = file.unchanged_for(now);
            let known_unread_bytes = file.bytes_after(file.read);
            let path = &file.path;
            let offset = file.read.cursor.offset;
            if file.is_reachable() {
                let waits = file.exhausted == Some(End::Quiet) && known_unread_bytes > 0 && unchanged >= UNFINISHED;
                self.unfinished_files += usize::from(waits);
                if waits && self.settings.unfinished_line_timeout.is_none() && !file.reported_unfinished {
                    file.reported_unfinished = true;
                    tracing::warn!(
                        file = ?path,
                        line = file.read.cursor.lines.saturating_add(1),
                        "the last line of a file has no newline and is not sent yet; if it is complete, set unfinishedLineTimeoutMillis"
                    );
                }
            } else if unchanged >= QUIET && !std::mem::replace(&mut file.reported, true) {
                if known_unread_bytes == 0 && (file.saved.rotated || file.read.cursor.state == State::Finished) {
                    continue;
                }
                let related = listing.archives.iter().filter(|name| names::is_related(&file.saved.first_name, name));
                let event = if file.presence == Presence::Truncated { "was truncated" } else { "is gone" };
                tracing::warn!(
                    file = ?path,
                    offset,
                    known_unread_bytes,
                    unreadable_archives = ?related.take(10).collect::<Vec<_>>(),
                    "a file {event} and has no plain or gzip copy; any lines after the offset were not sent; \
                     if it is rotated to another directory, set rotationDirectory"
                );
                self.lost_files += 1;
            }
        }
        let is_gone = |id: &FileId, deferred: &mut Deferred| {
            now >= deferred.last_seen + QUIET && listing.files.iter().all(|listed| listed.id != *id)
        };
        for (_, gone) in self.deferred.extract_if(is_gone) {
            if !gone.redundant {
                tracing::warn!(file = ?gone.listed.path, "a new file that looked like a copy is gone and was not read");
                self.lost_files += 1;
            }
        }
    }

    /// Forgets the drained files that have been out of the flow's reach, or of no further interest, for [`GRACE`].
    fn forget_departed(&mut self, now: Monotonic) {
        self.files.retain(|file| {
            let name = names::plain(&file.saved.name);
            // A later scan could select such a file as an unseen generation, and would then send it again.
            let has_counter = || names::undated(name).or_else(|| names::uncounted(name)).is_some();
            let has_rotated_name = || name != names::plain(&file.saved.first_name) || has_counter();
            (file.presence == Presence::Listed && (file.selected || has_rotated_name()))
                || file.unchanged_for(now) < GRACE
                || (file.is_reachable() && file.bytes_after(file.read) > 0)
                || self.in_flight.iter().any(|batch| batch.0 == file.key)
        });
    }
}
