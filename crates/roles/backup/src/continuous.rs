//! `backup create --every`: a backup every few seconds, with a bounded number of objects and requests.
//!
//! Each backup replaces the one before it. One per hour is kept instead, and so is the last one that has something which
//! the next one lacks. Each backup adds a small segment per active stream. Those are merged by exporting their records
//! again, which needs no reads from the location.

mod succession;

use crate::create::{CreateOptions, Created};
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::job::Job;
use crate::lock::Lock;
use crate::manifest::{Records, Streams, uploader_of};
use crate::node::Node;
use crate::outage::Exports;
use crate::prune::{Garbage, is_pinned};
use crate::repository::MANIFESTS;
use crate::upload::Upload;
use anabranch_types::{Monotonic, StreamUid};
use futures::future::LocalBoxFuture;
use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;
use succession::{Backup, New, Old};

/// The time between the backups that are kept. Their segments are all merged, so they hold on to no small ones.
const KEPT_INTERVAL: Duration = Duration::from_secs(3_600);

/// After so many interleaved backups, a series ends. The other one then finds none, and continues.
const INTERLEAVED_MAX: u32 = 3;

/// So many small segments of a stream are merged early, because each one slows down every manifest, listing and restore.
const EARLY_MERGE_SEGMENTS: u64 = 32;
/// An early merge uploads at most this much again for each segment that it replaces.
const EARLY_MERGE_BYTES_PER_SEGMENT: u64 = 32 << 10;

/// The segments that each stream has got since its last merge.
#[derive(Default)]
pub(crate) struct Merges {
    /// Each stream's records after that merge.
    settled: RefCell<Streams>,
    /// Whether to merge them whatever their size.
    is_forced: bool,
}

impl Merges {
    /// Notes the records that an upload starts from. After a repair, the earlier ones name a corrupt segment.
    pub fn begin(&self, uid: StreamUid, records: &Records, is_repaired: bool) {
        if is_repaired || !self.settled.borrow().contains_key(&uid) {
            self.settle(uid, records);
        }
    }

    pub fn settle(&self, uid: StreamUid, records: &Records) {
        self.settled.borrow_mut().insert(uid, records.clone());
    }

    /// If the stream's new segments should be merged, returns its records without them, and whether the merge is
    /// final. The result of an early merge is merged again, so that it does not add to the objects that stay.
    pub fn due(&self, uid: StreamUid, records: &Records, segment_bytes: u64) -> Option<(Records, bool)> {
        let mut all = self.settled.borrow_mut();
        let settled = all.get_mut(&uid)?;
        let newest = settled.segments.iter().filter_map(|segment| uploader_of(&segment.object.name)).max();
        let new = records.segments.iter().rev().take_while(|segment| uploader_of(&segment.object.name) > newest);
        let count = new.clone().count() as u64;
        let bytes: u64 = new.map(|segment| segment.object.bytes).sum();
        if bytes < segment_bytes && !self.is_forced {
            let is_due = count >= EARLY_MERGE_SEGMENTS.max(bytes / EARLY_MERGE_BYTES_PER_SEGMENT);
            return is_due.then(|| (settled.clone(), false));
        }
        if count > (bytes / segment_bytes).max(1) {
            return Some((settled.clone(), true));
        }
        settled.clone_from(records);
        None
    }
}

/// The newest backup of the series, as the next one needs it.
struct Previous {
    backup: Backup,
    merges: Merges,
    /// See [`Old::kept`].
    kept: String,
    garbage: Garbage,
}

/// What outlasts a failed backup.
#[derive(Default)]
struct Series {
    interval: Duration,
    /// The time of the next hourly backup. Only those prune, so that failures do not push out the history.
    prune_at: Monotonic,
    /// How many backups in a row have found one of another command before them.
    interleaved: u32,
    inventory: Inventory,
}

impl Job<'_> {
    /// Starts a backup every `interval`, and passes each to `done`. Reports a failure and continues, unless it is the
    /// first backup's.
    ///
    /// # Errors
    /// [`BackupError`] of the first backup, or [`BackupError::NotOwner`].
    pub fn create_every<'a>(
        &'a self,
        node: &'a dyn Node,
        interval: Duration,
        mut options: CreateOptions,
        done: &'a dyn Fn(&Created),
    ) -> LocalBoxFuture<'a, Result<Infallible, BackupError>> {
        Box::pin(async move {
            let mut previous = None;
            let mut has_succeeded = false;
            let mut series = Series { interval, ..Series::default() };
            loop {
                let started = self.env.clock.monotonic();
                self.postpone_progress();
                let round = async |lock: &Lock<'_>| {
                    let (created, mut newest) = self.round(node, lock, previous.take(), &mut series, options).await?;
                    done(&created);
                    // The rest can wait, so that a merge does not delay the next backup.
                    self.delete_objects(lock, &mut newest.garbage, started + interval / 2).await?;
                    Ok(newest)
                };
                match self.locked(round).await {
                    Ok(newest) => {
                        previous = Some(newest);
                        has_succeeded = true;
                        options.take_over = false;
                    }
                    Err(error @ BackupError::NotOwner(_)) => return Err(error),
                    Err(error) if !has_succeeded => return Err(error),
                    Err(error) => (self.report)(&format!("ERROR: backup failed, and will be tried again: {error}")),
                }
                // Always pause, so that other commands can get the lock.
                let left = (started + interval).saturating_sub(self.env.clock.monotonic());
                self.env.sleep(left.max(interval / 5)).await;
            }
        })
    }

    async fn round(
        &self,
        node: &dyn Node,
        lock: &Lock<'_>,
        previous: Option<Previous>,
        series: &mut Series,
        options: CreateOptions,
    ) -> Result<(Created, Previous), BackupError> {
        let now = self.env.clock.monotonic();
        let exports = Exports::new(self, node, Duration::ZERO);
        let start = self.start(&exports, lock).await?;
        let is_interleaved =
            previous.as_ref().is_some_and(|previous| start.ids.last() > Some(&previous.backup.manifest.id));
        series.interleaved = if is_interleaved { series.interleaved + 1 } else { 0 };
        if series.interleaved == INTERLEAVED_MAX {
            let location = &self.repository.location;
            return Err(BackupError::NotOwner(format!("another command keeps backing up to {location}: run only one")));
        }
        // Another command may have added or deleted backups, and the endpoint may lead to another cluster.
        let mut previous = previous.filter(|previous| {
            let manifest = &previous.backup.manifest;
            start.ids.last() == Some(&manifest.id)
                && (manifest.cluster, manifest.generation) == (start.cluster.id, start.cluster.generation)
        });
        let has_pinned = previous.is_none() && self.pin_before_recovery(&start).await?;
        let is_kept = previous.is_none() || now >= series.prune_at;
        let base = match &previous {
            Some(previous) => previous.backup.manifest.streams.clone(),
            None => self.base(&start, options).await?,
        };
        let settled = previous.as_mut().map(|previous| std::mem::take(&mut previous.merges.settled));
        let mut merges = Merges { settled: settled.unwrap_or_default(), is_forced: is_kept };
        let mut upload = Upload::new(self, &exports, &start, base);
        upload.merges = Some(&merges);
        upload.refers_to_tier = options.refers_to_tier;
        let manifest = upload.all(&exports).await?;
        if is_kept {
            self.repository.check_objects(&manifest).await?;
        }
        self.commit(lock, &manifest, previous.is_none() || upload.shared.saved_at.get() > 0).await?;
        self.record_backup(node, &manifest, series.interval).await;

        let mut created = upload.created(&manifest);
        let objects = upload.shared.objects.take();
        let Upload { retentions, has_diverged, .. } = upload;
        if has_diverged {
            self.pin_lost_records(&start).await?;
        }
        let backup = Backup { manifest, retentions };
        let old = previous.as_ref().map(|previous| previous.as_old(lock));
        let new = New { backup: &backup, uploaded: &objects, has_diverged, is_kept };
        let succession = succession::decide(old.as_ref(), &new);
        if let Some(id) = succession.replaced {
            self.repository.delete(&format!("{MANIFESTS}/{id}")).await?;
        }
        let mut garbage = previous.map(|previous| previous.garbage).unwrap_or_default();
        garbage.extend(succession.garbage);
        if now >= series.prune_at && !has_diverged && !has_pinned {
            let (deleted, unused) =
                self.prune_own(lock, &mut series.inventory, backup.manifest.cluster, options.keep).await?;
            garbage.extend(unused);
            created.deleted = deleted;
            series.prune_at = now + KEPT_INTERVAL;
        }
        merges.settled.get_mut().retain(|uid, _| backup.manifest.streams.contains_key(uid));
        Ok((created, Previous { backup, merges, kept: succession.kept, garbage }))
    }
}

impl Previous {
    fn as_old(&self, lock: &Lock<'_>) -> Old<'_> {
        Old { backup: &self.backup, kept: &self.kept, is_pinned: is_pinned(lock, &self.backup.manifest.id) }
    }
}
