//! Recovery: reads the log to find each group's entries, the end of the log, and any corruption.
//!
//! Before anything is appended, recovery rewrites the last batch, zeroes a torn tail and syncs both. Corruption
//! anywhere else quarantines only the groups that it may have affected. No log data is deleted.

mod replay;
mod scan;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_runtime::fs::{File, Fs};
use anabranch_types::GroupId;

use crate::aligned::aligned_buffer;
use crate::config::Options;
use crate::cursor::Cursor;
use crate::entry::Quarantine;
use crate::error::OpenError;
use crate::format::layout::{BLOCK_BYTES, Location, SEGMENT_START};
use crate::format::segment_header::{FORMAT, FileName, HeaderFault, SegmentHeader};
use crate::group::Group;
use crate::read_only::ReadOnlyFs;
use crate::recovery::replay::Replay;
use crate::recovery::scan::{PlantedBugs, Scanned, SegmentImage};
use crate::state::{Segment, checksummer};

/// A log as it was found on disk.
pub(crate) struct Recovered {
    pub groups: BTreeMap<GroupId, Group>,
    pub unknown: Option<Quarantine>,
    pub segments: BTreeMap<u64, Segment>,
    pub spares: BTreeSet<u64>,
    pub cursor: Cursor,
    /// The highest segment number ever used.
    pub head: u64,
    pub head_file: Option<Arc<dyn File>>,
    pub next_batch: u64,
    pub durable: Location,
    /// The newest segment whose roster is confirmed by a later batch. 0 after corruption.
    pub confirmed_segment: u64,
    /// An intact segment of one batch follows the corruption, as after a failed start. A witness would begin another
    /// segment, so a node that restarts in a loop would fill its disk.
    pub skips_witness: bool,
    pub salt: u64,
}

struct Found {
    file: Arc<dyn File>,
    bytes: u64,
    header: Option<SegmentHeader>,
}

/// The last batch with its padding. Nothing on disk confirms that it was synced.
struct LastBatch {
    position: u64,
    bytes: Vec<u8>,
}

struct Recovery<'a> {
    fs: &'a dyn Fs,
    dir: &'a Path,
    options: &'a Options,
    /// Whether quarantined groups keep their readable entries.
    is_read_only: bool,
}

/// Reads the log in `dir`, creating the directory if necessary.
pub(crate) fn recover(fs: &dyn Fs, dir: &Path, options: &Options) -> Result<Recovered, OpenError> {
    Recovery { fs, dir, options, is_read_only: false }.run()
}

/// Reads the log in `dir` without changing it.
pub(crate) fn recover_read_only(dir: &Path, options: &Options) -> Result<Recovered, OpenError> {
    Recovery { fs: &ReadOnlyFs, dir, options, is_read_only: true }.run()
}

impl Recovery<'_> {
    fn run(&self) -> Result<Recovered, OpenError> {
        self.create_dir()?;
        let (numbers, spares, last_quarantined) = self.list()?;
        let mut found = BTreeMap::new();
        for number in numbers {
            found.insert(number, self.open_segment(number)?);
        }
        let Some(last) = found.keys().next_back().copied() else {
            return Ok(self.fresh(spares, last_quarantined));
        };
        let salt = found.values().find_map(|found| found.header.map(|header| header.salt));
        let salt = salt.ok_or_else(|| OpenError::NoHeader { path: self.path(FileName::Segment(last)) })?;
        for found in found.values_mut() {
            // Ignore headers that belong to another log.
            found.header = found.header.filter(|header| header.salt == salt);
        }
        self.replay(found, spares, salt, last_quarantined.max(last))
    }

    fn io<T>(&self, action: &'static str, path: PathBuf, result: io::Result<T>) -> Result<T, OpenError> {
        result.map_err(|source| OpenError::Io { action, path, source })
    }

    fn path(&self, name: FileName) -> PathBuf {
        self.dir.join(name.to_string())
    }

    fn create_dir(&self) -> Result<(), OpenError> {
        self.io("create", self.dir.to_owned(), self.fs.create_dir_all(self.dir))?;
        if let Some(parent) = self.dir.parent() {
            self.io("sync", parent.to_owned(), self.fs.sync_dir(parent))?;
        }
        Ok(())
    }

    /// Returns the segments, the usable spares and the highest quarantined number. Removes unusable spares.
    fn list(&self) -> Result<(BTreeSet<u64>, BTreeSet<u64>, u64), OpenError> {
        let mut numbers = BTreeSet::new();
        let mut spares = BTreeSet::new();
        let mut last_quarantined = 0;
        for name in self.io("list", self.dir.to_owned(), self.fs.list(self.dir))? {
            match FileName::parse(&name) {
                Some(FileName::Segment(number)) => {
                    numbers.insert(number);
                }
                Some(name @ FileName::Spare(number)) => {
                    let path = self.path(name);
                    let file = self.io("open", path.clone(), self.fs.open(&path))?;
                    if self.io("measure", path.clone(), file.byte_len())? == self.options.segment_bytes {
                        spares.insert(number);
                    } else {
                        self.io("remove", path.clone(), self.fs.remove_file(&path))?;
                    }
                }
                Some(name @ FileName::Preparing) => {
                    let path = self.path(name);
                    self.io("remove", path.clone(), self.fs.remove_file(&path))?;
                }
                Some(FileName::Quarantined(number)) => last_quarantined = last_quarantined.max(number),
                None => {}
            }
        }

        self.io("sync", self.dir.to_owned(), self.fs.sync_dir(self.dir))?;
        Ok((numbers, spares, last_quarantined))
    }

    fn fresh(&self, spares: BTreeSet<u64>, head: u64) -> Recovered {
        Recovered {
            groups: BTreeMap::new(),
            unknown: None,
            segments: BTreeMap::new(),
            spares,
            cursor: Cursor::NO_SEGMENT,
            head,
            head_file: None,
            next_batch: 1,
            durable: Location { segment: 0, position: 0 },
            skips_witness: false,
            confirmed_segment: 0,
            salt: self.options.salt,
        }
    }

    fn open_segment(&self, number: u64) -> Result<Found, OpenError> {
        let path = self.path(FileName::Segment(number));
        let file = self.io("open", path.clone(), self.fs.open(&path))?;
        let bytes = self.io("measure", path.clone(), file.byte_len())?;
        let mut block = vec![0u8; bytes.min(BLOCK_BYTES) as usize];
        self.io("read", path.clone(), file.read_at(0, &mut block))?;
        let header = match SegmentHeader::decode(&block, number) {
            Ok(header) => Some(header),
            Err(HeaderFault::Unreadable) => None,
            Err(HeaderFault::NewerFormat(found)) => return Err(OpenError::NewerFormat { path, found, known: FORMAT }),
        };
        Ok(Found { file, bytes, header })
    }

    fn replay(
        &self,
        found: BTreeMap<u64, Found>,
        spares: BTreeSet<u64>,
        salt: u64,
        head: u64,
    ) -> Result<Recovered, OpenError> {
        let mut replay = Replay::new(self.is_read_only);
        let mut segments = BTreeMap::new();
        let mut expected = found.values().next().and_then(|first| first.header.map(|header| header.first_batch));
        let mut end = Location { segment: 0, position: SEGMENT_START };
        let mut any_corruption = false;
        let mut last_batch = None;

        for (number, segment) in &found {
            if end.segment > 0 && *number != end.segment + 1 {
                any_corruption = true;
                let place = Location { segment: end.segment + 1, position: 0 };
                replay.unattributed(place, "the segment is missing");
            }

            let next = found.get(&(number + 1));
            let end_ordinal = next.and_then(|next| next.header.map(|header| header.first_batch));
            let scanned;
            (scanned, last_batch) = self.scan(*number, segment, salt, end_ordinal, &mut expected, &mut replay)?;
            let corrupt = scanned.corrupt || segment.header.is_none();
            any_corruption |= corrupt;
            end = Location { segment: *number, position: scanned.end };
            let file = Some(Arc::clone(&segment.file));
            let rosterless = scanned.rosterless;
            segments.insert(*number, Segment { file, bytes: segment.bytes, live: 0, keep: corrupt, rosterless });
            if scanned.stopped {
                break;
            }
        }

        // Corruption that needs no quarantine does not start a new segment, or every failed start with a hole would add
        // one.
        any_corruption &= segments[&end.segment].keep || !replay.is_complete();
        let tail = &found[&end.segment];
        let segment_bytes = tail.header.map_or(tail.bytes, |header| header.segment_bytes);
        // After corruption, no segment may be recycled until the quarantine is durable and confirmed.
        let confirmed_segment = match &last_batch {
            _ if any_corruption => 0,
            Some(batch) if batch.position > SEGMENT_START => end.segment,
            Some(_) | None => end.segment.saturating_sub(1),
        };
        let has_one_batch = last_batch.as_ref().is_some_and(|batch| batch.position == SEGMENT_START);
        let skips_witness = any_corruption && has_one_batch && !segments[&end.segment].keep;
        self.rewrite_tail(end, tail, segment_bytes, last_batch, any_corruption)?;

        let mut replayed = replay.finish(end);
        if !self.is_read_only {
            replayed.groups.values_mut().for_each(Group::drop_if_quarantined);
        }
        for (number, segment) in &mut segments {
            segment.keep |= replayed.kept.contains(number);
        }
        for slot in replayed.groups.values().flat_map(Group::slots) {
            segments.get_mut(&slot.place.segment).expect("a slot was read from a segment").live += 1;
        }

        // After corruption, the next frame starts a new segment, whose roster records the quarantine.
        let segment_bytes = if any_corruption { 0 } else { segment_bytes };
        Ok(Recovered {
            groups: replayed.groups,
            unknown: replayed.unknown,
            segments,
            spares,
            cursor: Cursor { segment_bytes, batch_start: end.position, batch_bytes: 0 },
            head: if self.planted_bugs().stops_at_corruption { end.segment } else { head },
            head_file: Some(Arc::clone(&tail.file)),
            next_batch: expected.unwrap_or(1),
            durable: end,
            confirmed_segment,
            skips_witness,
            salt,
        })
    }

    fn scan(
        &self,
        number: u64,
        found: &Found,
        salt: u64,
        end_ordinal: Option<u64>,
        expected: &mut Option<u64>,
        replay: &mut Replay,
    ) -> Result<(Scanned, Option<LastBatch>), OpenError> {
        let mut bytes = vec![0u8; found.bytes as usize];
        self.io("read", self.path(FileName::Segment(number)), found.file.read_at(0, &mut bytes))?;

        let checksummer = checksummer(self.options, salt, number);
        let first_batch = found.header.map(|header| header.first_batch);
        let is_cut = found.header.is_some_and(|header| found.bytes < header.segment_bytes);
        let planted_bugs = self.planted_bugs();
        let image = SegmentImage { bytes: &bytes, is_cut, number, checksummer, first_batch, end_ordinal, planted_bugs };
        let scanned = image.scan(expected, replay);

        // If a later segment exists, this one's batches were synced. A truncated segment is not rewritten, because its
        // length is the evidence of corruption until the quarantine is durable.
        let is_whole = !is_cut && scanned.end <= found.bytes;
        let last = scanned.last_batch.filter(|_| end_ordinal.is_none() && is_whole);
        let last = last.map(|at| LastBatch { position: at, bytes: bytes[at as usize..scanned.end as usize].to_vec() });
        Ok((scanned, last))
    }

    /// Makes the newest segment durable as it was read, since later batches will confirm it.
    ///
    /// After a failed sync, the kernel marks the unwritten pages clean. A restarted process can read them, but a sync
    /// does not write them and a power cut loses them. The last batch is therefore rewritten; all earlier batches were
    /// synced before it. The bytes are identical, so a torn write here is harmless.
    ///
    /// The rest of the segment is zeroed, unless corruption was found. In that case nothing more is written to the
    /// segment, and its tail may be the only evidence until the quarantine is durable.
    fn rewrite_tail(
        &self,
        end: Location,
        tail: &Found,
        segment_bytes: u64,
        last_batch: Option<LastBatch>,
        any_corruption: bool,
    ) -> Result<(), OpenError> {
        let path = self.path(FileName::Segment(end.segment));
        if let Some(LastBatch { position, bytes }) = last_batch.filter(|_| !self.trusts_what_is_read()) {
            let mut aligned = aligned_buffer(bytes.len());
            aligned.extend_from_slice(&bytes);
            self.io("write", path.clone(), tail.file.write_at(position, &aligned))?;
        }

        let mut position = end.position;
        let mut block = vec![0u8; BLOCK_BYTES as usize];
        let zeros = vec![0u8; BLOCK_BYTES as usize];
        while !any_corruption && position + BLOCK_BYTES <= segment_bytes {
            self.io("read", path.clone(), tail.file.read_at(position, &mut block))?;
            if block != zeros {
                self.io("write", path.clone(), tail.file.write_at(position, &zeros))?;
            }
            position += BLOCK_BYTES;
        }
        self.io("sync", path, tail.file.sync_data())
    }

    /// False unless the bug is planted.
    fn trusts_what_is_read(&self) -> bool {
        #[cfg(feature = "planted-bugs")]
        return self.options.planted == Some(crate::planted::Bug::TrustWhatIsRead);
        #[cfg(not(feature = "planted-bugs"))]
        false
    }

    fn planted_bugs(&self) -> PlantedBugs {
        #[cfg(feature = "planted-bugs")]
        return PlantedBugs {
            stops_at_corruption: self.options.planted == Some(crate::planted::Bug::StopAtCorruption),
            distrusts_torn_tail: self.options.planted == Some(crate::planted::Bug::DistrustTornTail),
            ignores_ordinals: self.options.planted == Some(crate::planted::Bug::AcceptRecycledFrames),
        };
        #[cfg(not(feature = "planted-bugs"))]
        PlantedBugs::default()
    }
}
