//! Manages the log's files: spares, the head segment and retired segments.
//!
//! Only one thread uses this at a time, and it holds no other lock.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_runtime::fs::{File, Fs, is_full};

use crate::config::Options;
use crate::format::batch::BatchHeader;
use crate::format::layout::whole_blocks;
use crate::format::segment_header::{FileName, SegmentHeader};
use crate::stall::SyncCount;
use crate::state::{Batch, checksummer};
use crate::zero_ahead::ZeroAhead;

/// An I/O error with its action and path.
#[derive(Debug)]
pub(crate) struct DiskError {
    pub action: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

impl std::fmt::Display for DiskError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "cannot {} {}: {}", self.action, self.path.display(), self.source)
    }
}

/// The limits on creating a spare.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    /// The maximum size of the log, including the new spare.
    pub quota_bytes: u64,
    /// The disk space to leave free.
    pub keep_free_bytes: u64,
}

/// What to do with a segment that is no longer needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disposal {
    /// Keep it as a spare if one is wanted, otherwise remove it.
    Reuse,
    /// Remove it, because the log is being erased or exceeds its quota, or the disk is low on space.
    Remove,
    /// Keep its bytes under a `quarantined-` name.
    Quarantine,
}

#[derive(Debug)]
pub(crate) enum Prepared {
    Ready,
    /// The disk is full or the quota is reached. No partial file remains.
    Full(String),
}

struct Head {
    number: u64,
    file: Arc<dyn File>,
}

pub(crate) struct Disk {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    options: Arc<Options>,
    salt: u64,
    spares: BTreeSet<u64>,
    /// The spares that were segments since the log was opened. Their blocks have been written.
    recycled: BTreeSet<u64>,
    next_spare: u64,
    head: Option<Head>,
    /// `None` if the head segment was recycled, or was found by recovery.
    zero_ahead: Option<ZeroAhead>,
    /// Every batch up to this ordinal is synced.
    synced: u64,
    syncs: SyncCount,
}

impl Disk {
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: &Path, options: Arc<Options>, salt: u64, spares: BTreeSet<u64>) -> Self {
        let next_spare = spares.last().map_or(1, |last| last + 1);
        let dir = dir.to_owned();
        let recycled = BTreeSet::new();
        let syncs = SyncCount::default();
        Self { fs, dir, options, salt, spares, recycled, next_spare, head: None, zero_ahead: None, synced: 0, syncs }
    }

    pub(crate) fn syncs(&self) -> SyncCount {
        self.syncs.clone()
    }

    /// Continues at the end that recovery found.
    pub(crate) fn resume(&mut self, number: u64, file: Option<Arc<dyn File>>, synced: u64) {
        self.head = file.map(|file| Head { number, file });
        self.synced = synced;
    }

    pub(crate) fn spares(&self) -> usize {
        self.spares.len()
    }

    pub(crate) fn oldest_spare(&self) -> Option<u64> {
        self.spares.first().copied()
    }

    pub(crate) fn next_spare(&self) -> u64 {
        self.next_spare
    }

    fn path(&self, name: FileName) -> PathBuf {
        self.dir.join(name.to_string())
    }

    fn at<T>(&self, action: &'static str, name: FileName, result: io::Result<T>) -> Result<T, DiskError> {
        result.map_err(|source| DiskError { action, path: self.path(name), source })
    }

    fn sync_file(&self, name: FileName, file: &dyn File) -> Result<(), DiskError> {
        self.at("sync", name, file.sync_data().inspect(|()| self.syncs.increment()))
    }

    fn sync_dir(&self) -> Result<(), DiskError> {
        let synced = self.fs.sync_dir(&self.dir).inspect(|()| self.syncs.increment());
        synced.map_err(|source| DiskError { action: "sync", path: self.dir.clone(), source })
    }

    /// Writes the batch and returns its file. [`Disk::sync`] makes it durable.
    pub(crate) fn write(&mut self, batch: &mut Batch) -> Result<Arc<dyn File>, DiskError> {
        assert_eq!(self.synced + 1, batch.ordinal, "batches are synced in order, one at a time");
        let file = match &self.head {
            Some(head) if head.number == batch.place.segment => Arc::clone(&head.file),
            Some(_) | None => self.roll(batch.place.segment, batch.ordinal)?,
        };

        let position = batch.place.position;
        let bytes = batch.buffer.len() as u32;
        let header = BatchHeader { bytes, frames: batch.frames, ordinal: batch.ordinal, synced: self.synced };
        header.write_to(&mut batch.buffer, checksummer(&self.options, self.salt, batch.place.segment), position);

        let padded = whole_blocks(u64::from(bytes));
        let capacity = batch.buffer.capacity() as u64;
        let write_bytes = self.zero_ahead.as_mut().map_or(padded, |it| it.write_bytes(position, padded, capacity));
        batch.buffer.resize(write_bytes as usize, 0);
        let written = file.write_at(position, &batch.buffer);
        batch.buffer.truncate(padded as usize);
        self.at("write", FileName::Segment(batch.place.segment), written)?;
        Ok(file)
    }

    /// Makes the batch that was just written durable.
    pub(crate) fn sync(&mut self, batch: &Batch, file: &dyn File) -> Result<(), DiskError> {
        let name = FileName::Segment(batch.place.segment);
        let synced = self.sync_file(name, file);
        #[cfg(feature = "planted-bugs")]
        let synced = match self.options.planted {
            Some(crate::planted::Bug::RetryFailedSync) => synced.or_else(|_| self.sync_file(name, file)),
            Some(_) | None => synced,
        };
        synced?;
        self.synced = batch.ordinal;
        Ok(())
    }

    /// Turns a spare into segment `number`, whose first batch will be `first_batch`.
    fn roll(&mut self, number: u64, first_batch: u64) -> Result<Arc<dyn File>, DiskError> {
        let spare = self.spares.pop_first().expect("a segment is started only when a spare is ready");
        let from = FileName::Spare(spare);
        let to = FileName::Segment(number);
        let file = self.at("open", from, self.fs.open(&self.path(from)))?;

        let segment_bytes = self.options.segment_bytes;
        let header = SegmentHeader { number, salt: self.salt, segment_bytes, first_batch };
        self.at("write", from, file.write_at(0, &header.encode()))?;
        self.sync_file(from, &*file)?;
        self.at("rename", from, self.fs.rename(&self.path(from), &self.path(to)))?;
        self.sync_dir()?;

        let file = self.at("open", to, self.fs.open(&self.path(to)))?;
        self.head = Some(Head { number, file: Arc::clone(&file) });
        self.zero_ahead = (!self.recycled.remove(&spare)).then(|| ZeroAhead::new(segment_bytes));
        Ok(file)
    }

    /// Takes an old segment out of the log.
    pub(crate) fn retire(&mut self, number: u64, bytes: u64, disposal: Disposal) -> Result<(), DiskError> {
        let from = FileName::Segment(number);
        let reusable = disposal == Disposal::Reuse && bytes == self.options.segment_bytes;

        if disposal == Disposal::Quarantine {
            let to = self.path(FileName::Quarantined(number));
            self.at("rename", from, self.fs.rename(&self.path(from), &to))?;
        } else if reusable && self.wants_another_spare() {
            let spare = self.next_spare;
            self.next_spare += 1;
            let to = self.path(FileName::Spare(spare));
            self.at("rename", from, self.fs.rename(&self.path(from), &to))?;
            self.spares.insert(spare);
            self.recycled.insert(spare);
        } else {
            self.at("remove", from, self.fs.remove_file(&self.path(from)))?;
        }
        self.sync_dir()
    }

    fn wants_another_spare(&self) -> bool {
        let kept_bytes = (self.spares.len() as u64 + 1) * self.options.segment_bytes;
        self.spares.len() < self.options.spares_wanted() || kept_bytes <= self.options.spare_bytes_max
    }

    /// Deletes a spare. The caller has already removed it from the state's count.
    pub(crate) fn remove_spare(&mut self) -> Result<(), DiskError> {
        let spare = self.spares.pop_last().expect("only a surplus spare is removed");
        self.delete_spare(spare)
    }

    /// Like [`Disk::remove_spare`].
    pub(crate) fn remove_oldest_spare(&mut self) -> Result<(), DiskError> {
        let spare = self.spares.pop_first().expect("the caller has counted a spare");
        self.delete_spare(spare)
    }

    fn delete_spare(&mut self, spare: u64) -> Result<(), DiskError> {
        self.recycled.remove(&spare);
        let name = FileName::Spare(spare);
        self.at("remove", name, self.fs.remove_file(&self.path(name)))?;
        self.sync_dir()
    }

    /// Prepares a spare. `used_bytes` is the current size of the log.
    pub(crate) fn prepare(&mut self, used_bytes: u64, bounds: Bounds) -> Result<Prepared, DiskError> {
        let total = self.options.segment_bytes;
        let quota = bounds.quota_bytes;
        if used_bytes + total > quota {
            return Ok(Prepared::Full(format!("{used_bytes} bytes are in use and the quota is {quota} bytes")));
        }
        if let Some(reason) = self.shortage(total, bounds.keep_free_bytes) {
            return Ok(Prepared::Full(reason));
        }

        let name = FileName::Preparing;
        let file = match self.at("create", name, self.fs.create(&self.path(name))) {
            // The file was not created, so there is nothing to remove.
            Err(error) if is_full(&error.source) => return Ok(Prepared::Full(error.to_string())),
            created => created?,
        };

        match self.reserve(name, &*file, total) {
            Ok(()) => Ok(Prepared::Ready),
            Err(error) if is_full(&error.source) => {
                self.at("remove", name, self.fs.remove_file(&self.path(name)))?;
                self.sync_dir()?;
                Ok(Prepared::Full(error.to_string()))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the reason if the disk lacks space for a segment.
    fn shortage(&self, total: u64, keep_free: u64) -> Option<String> {
        if keep_free == 0 {
            return None;
        }
        let available = self.fs.available_bytes(&self.dir).ok()?;
        let short = available < total + keep_free;
        short.then(|| {
            format!(
                "the disk has {available} bytes available, but a segment needs {total} and {keep_free} must stay \
         free"
            )
        })
    }

    /// Turns a new file into a spare of `total` bytes. The space is allocated but not zeroed, which would write a fresh
    /// log twice. The file is renamed only after its length is durable, because a crash could leave it short.
    fn reserve(&mut self, name: FileName, file: &dyn File, total: u64) -> Result<(), DiskError> {
        self.at("allocate", name, file.allocate(total))?;
        self.sync_file(name, file)?;
        let spare = self.next_spare;
        self.next_spare += 1;
        self.at("rename", name, self.fs.rename(&self.path(name), &self.path(FileName::Spare(spare))))?;
        self.sync_dir()?;
        self.spares.insert(spare);
        Ok(())
    }
}
