//! `backup create --every`: a backup every few seconds, with a bounded number of objects and requests.
//!
//! Each backup replaces the one before it. One per hour is kept instead, and so is the last one that has something which
//! the next one lacks. Each backup adds a small segment per active stream. Those are merged by exporting their records
//! again, which needs no reads from the location.

mod succession;

use crate::create::{CreateOptions, Created, Start};
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::job::Job;
use crate::lock::Lock;
use crate::manifest::{Manifest, Records, Streams, uploader_of};
use crate::node::Node;
use crate::outage::Exports;
use crate::prune::{Garbage, is_pinned};
use crate::repository::MANIFESTS;
use crate::upload::Upload;
use anabranch_types::{Monotonic, StreamUid};
use futures::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;
use succession::{Backup, New, Old};

/// The time between the backups that are kept. Every stream is merged first, so they hold on to few small segments.
const KEPT_INTERVAL: Duration = Duration::from_secs(3_600);
/// How long those merges may be spread over backups. The next backup does all that remain.
const KEPT_DELAY_MAX: Duration = Duration::from_secs(900);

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
    /// The streams to merge whatever their size, before the next backup that is kept.
    forced: RefCell<BTreeSet<StreamUid>>,
    /// The bytes that this backup may still merge. Streams with equal traffic all become due at once.
    budget: Cell<i128>,
}

impl Merges {
    /// Notes the records that an upload starts from. The earlier ones are replaced after a repair or a divergence.
    pub fn begin(&self, uid: StreamUid, records: &Records, is_replaced: bool) {
        if is_replaced || !self.settled.borrow().contains_key(&uid) {
            self.settle(uid, records);
        }
    }

    pub fn settle(&self, uid: StreamUid, records: &Records) {
        self.settled.borrow_mut().insert(uid, records.clone());
    }

    /// If the stream's new segments should be merged, returns its records without them, and whether the merge is
    /// final. The result of an early merge is merged again, so that it does not add to the objects that stay.
    pub fn due(&self, id: &str, uid: StreamUid, records: &Records, segment_bytes: u64) -> Option<(Records, bool)> {
        let mut all = self.settled.borrow_mut();
        let settled = all.get_mut(&uid)?;
        let newest = settled.segments.iter().filter_map(|segment| uploader_of(&segment.object.name)).max();
        let new = records.segments.iter().rev().take_while(|segment| uploader_of(&segment.object.name) > newest);
        let count = new.clone().count() as u64;
        let bytes: u64 = new.clone().map(|segment| segment.object.plain_bytes()).sum();
        // The new records of backup `id` add to its budget, so that the merges keep up with any traffic.
        let own = new.filter(|segment| uploader_of(&segment.object.name) == Some(id));
        self.budget.set(self.budget.get() + own.map(|segment| i128::from(segment.object.plain_bytes())).sum::<i128>());

        let is_final = bytes >= segment_bytes || self.forced.borrow().contains(&uid);
        let is_due = if is_final {
            count > (bytes / segment_bytes).max(1)
        } else {
            count >= EARLY_MERGE_SEGMENTS.max(bytes / EARLY_MERGE_BYTES_PER_SEGMENT)
        };
        if is_due && self.budget.get() <= 0 {
            return None;
        }
        self.forced.borrow_mut().remove(&uid);
        if is_due {
            self.budget.set(self.budget.get() - i128::from(bytes));
        } else if is_final {
            settled.clone_from(records);
        }
        is_due.then(|| (settled.clone(), is_final))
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
                    // A merge leaves much garbage. Later rounds delete the rest, so that the next backup starts on
                    // time.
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
        let is_last = match &previous {
            Some(previous) => self.is_last(&previous.backup.manifest, &start).await?,
            None => false,
        };
        let is_interleaved =
            !is_last && previous.as_ref().is_some_and(|previous| start.ids.last() > Some(&previous.backup.manifest.id));
        series.interleaved = if is_interleaved { series.interleaved + 1 } else { 0 };
        if series.interleaved == INTERLEAVED_MAX {
            let location = &self.repository.location;
            return Err(BackupError::NotOwner(format!("another command keeps backing up to {location}: run only one")));
        }
        // Another command may have added or deleted backups, and the endpoint may lead to another cluster.
        let mut previous = previous.filter(|previous| {
            let manifest = &previous.backup.manifest;
            is_last && (manifest.cluster, manifest.generation) == (start.cluster.id, start.cluster.generation)
        });
        let has_pinned = previous.is_none() && self.pin_before_recovery(&start, options.take_over).await?;
        let is_hourly = previous.is_none() || now >= series.prune_at;
        let base = match &previous {
            Some(previous) => previous.backup.manifest.streams.clone(),
            None => self.base(node, &start, options).await?,
        };
        let mut merges = previous.as_mut().map(|previous| std::mem::take(&mut previous.merges)).unwrap_or_default();
        if is_hourly && merges.forced.get_mut().is_empty() {
            merges.forced.get_mut().extend(&start.cluster.streams);
        }
        let may_postpone = previous.is_some() && now < series.prune_at + KEPT_DELAY_MAX;
        let budget = self.segment_bytes.saturating_mul(series.interval.as_secs().max(1));
        merges.budget.set(i128::from(if may_postpone { budget } else { u64::MAX }));
        let mut upload = Upload::new(self, &exports, &start, base);
        upload.merges = Some(&merges);
        upload.refers_to_tier = options.refers_to_tier;
        let manifest = upload.all(&exports).await?;
        merges.forced.borrow_mut().retain(|uid| manifest.streams.contains_key(uid));
        let is_kept = is_hourly && merges.forced.borrow().is_empty();
        if is_kept {
            self.repository.check_objects(&manifest).await?;
        }
        self.commit(lock, &manifest, previous.is_none() || upload.shared.saved_at.get() > 0).await?;
        self.record_backup(node, &manifest, series.interval).await;

        let mut created = upload.created(&manifest);
        let objects = upload.shared.objects.take();
        let has_diverged = upload.shared.has_diverged.get();
        let Upload { bounds, .. } = upload;
        let backup = Backup { manifest, bounds, identities: start.coordination.identities() };
        let old = previous.as_ref().map(|previous| previous.as_old(lock));
        let new = New { backup: &backup, uploaded: &objects, has_diverged, is_kept };
        let succession = succession::decide(old.as_ref(), &new);
        if let Some(id) = succession.replaced {
            self.repository.delete(&format!("{MANIFESTS}/{id}")).await?;
        }
        let mut garbage = previous.map(|previous| previous.garbage).unwrap_or_default();
        garbage.extend(succession.garbage);
        if is_kept && now >= series.prune_at && !has_diverged && !has_pinned {
            let (deleted, unused) =
                self.prune_own(lock, &mut series.inventory, backup.manifest.cluster, options.keep).await?;
            garbage.extend(unused);
            created.deleted = deleted;
            series.prune_at = now + KEPT_INTERVAL;
        }
        merges.settled.get_mut().retain(|uid, _| backup.manifest.streams.contains_key(uid));
        Ok((created, Previous { backup, merges, kept: succession.kept, garbage }))
    }

    /// Whether `manifest` is still the newest backup of its cluster. A rival's backups share no object with it, so the
    /// series continues past them, unless that cluster has taken the location over.
    async fn is_last(&self, manifest: &Manifest, start: &Start) -> Result<bool, BackupError> {
        let is_newest = start.ids.last() == Some(&manifest.id);
        if is_newest || start.cluster.id != manifest.cluster {
            return Ok(is_newest);
        }
        Ok(self.admit(&start.cluster, &start.ids, false).await?.own.is_some_and(|own| own.id == manifest.id))
    }
}

impl Previous {
    fn as_old(&self, lock: &Lock<'_>) -> Old<'_> {
        Old { backup: &self.backup, kept: &self.kept, is_pinned: is_pinned(lock, &self.backup.manifest.id) }
    }
}
