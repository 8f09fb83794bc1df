//! Reads every object of the backups, and records the corrupt segments for the next backup to replace.

use crate::budget::{Budget, SHARES};
use crate::error::{BackupError, Fault, failed, survivable, unreadable};
use crate::gap::{Hole, Spans, holes, holes_around, spans};
use crate::job::{Job, mebibytes};
use crate::manifest::{Manifest, MissingRange, ObjectRef, Records, State, Streams, stream_of};
use crate::repository::{CORRUPT, MANIFESTS};
use crate::segment::pages;
use anabranch_cluster::pack;
use anabranch_shard::StoredChunk;
use anabranch_types::StreamUid;
use futures::StreamExt;
use futures::future::LocalBoxFuture;
use serde::Serialize;
use std::collections::BTreeMap;

/// Each holds a segment in memory.
const READS_AT_ONCE: usize = 4;

/// The holes of each corrupt segment, by its name. `None` means that its whole stream must be uploaded again.
/// A corrupt state is listed too, with `None`.
pub(crate) type CorruptObjects = BTreeMap<String, Option<Vec<Hole>>>;

/// The result of reading the backups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Verified {
    /// The ids of the backups whose objects are all intact.
    pub intact: Vec<String>,
    /// How many different objects were read.
    pub objects: u64,
    pub bytes: u64,
    pub corrupt: Vec<CorruptObject>,
    /// The gaps of each backup that has any, by its id.
    pub missing: BTreeMap<String, Vec<MissingRange>>,
    /// The problems of each backup that has any, by its id.
    pub problems: BTreeMap<String, Vec<String>>,
    /// The ids of the backups that refer to the tier, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub referring: Vec<String>,
}

/// An object that is missing or is not what was written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CorruptObject {
    /// Relative to the location.
    pub object: String,
    pub fault: String,
    /// `None` unless it is a segment.
    pub stream: Option<String>,
    pub records: u64,
    /// The ids of the backups that need it.
    pub backups: Vec<String>,
}

/// The findings so far.
struct Verification<'a> {
    job: &'a Job<'a>,
    verified: Verified,
    /// Backups share segments, and each is read once.
    segments: BTreeMap<String, Result<Spans, Fault>>,
    names: BTreeMap<StreamUid, String>,
    corrupt: BTreeMap<String, CorruptObject>,
    holes: CorruptObjects,
}

impl Job<'_> {
    /// Reads the backup `id`, or all backups.
    ///
    /// # Errors
    /// [`BackupError`] if the store fails or has no such backup. Corruption is not an error.
    pub fn verify<'a>(&'a self, id: Option<&'a str>) -> LocalBoxFuture<'a, Result<Verified, BackupError>> {
        Box::pin(async move {
            let mut ids = self.repository.ids().await?;
            self.repository.find(&ids, id)?;
            ids.retain(|known| id.is_none_or(|id| id == known));

            let mut all = Verification {
                job: self,
                verified: Verified::default(),
                segments: BTreeMap::new(),
                names: BTreeMap::new(),
                corrupt: BTreeMap::new(),
                holes: CorruptObjects::default(),
            };
            // Newest first: the holes must fit the backup that the next one builds on.
            for id in ids.iter().rev() {
                all.backup(id).await?;
            }
            let Verification { mut verified, segments, corrupt, holes, .. } = all;
            verified.intact.reverse();
            verified.corrupt = corrupt.into_values().collect();
            if verified.objects == 0 && verified.corrupt.is_empty() {
                return failed("the backup was deleted before it could be read: run the command again");
            }
            if let Err(error) = self.record_corrupt(holes, |name| segments.get(name).is_some_and(Result::is_ok)).await {
                self.warn(format!("cannot record the result: {error}; the next backup replaces only missing objects"));
            }
            Ok(verified)
        })
    }

    /// Reads every segment of `streams`, and returns the corrupt ones. The holes fit only `streams`, and are never `None`.
    pub(crate) async fn locate_corruption(&self, streams: &Streams) -> Result<CorruptObjects, BackupError> {
        let objects = streams.values().flat_map(|records| &records.segments).map(|segment| &segment.object);
        let mut left: u64 = objects.clone().map(|object| object.bytes).sum();
        let budget = &Budget::new(READS_AT_ONCE as u64 * self.segment_bytes);
        let reads = objects.map(|object| async move {
            let _memory = budget.take(object.plain_bytes()).await;
            self.read_segment(object).await
        });
        let mut reads = futures::stream::iter(reads).buffered(SHARES);

        let mut corrupt = CorruptObjects::new();
        for records in streams.values() {
            let mut results = Vec::new();
            for segment in &records.segments {
                results.push(reads.next().await.expect("each segment has a read")?);
                left -= segment.object.bytes;
                self.progress(|| format!("verifying the records of the last backup: {} left", mebibytes(left)));
            }
            let spans: Vec<_> = results.iter().map(|result| result.as_ref().ok()).collect();
            for (place, (segment, result)) in records.segments.iter().zip(&results).enumerate() {
                let Err(fault) = result else { continue };
                self.warn(format!("{} {fault}", self.repository.path_of(&segment.object.name)));
                let is_first = spans[..place].last().is_none_or(Option::is_some);
                let holes = if is_first { holes_around(records, &spans, place) } else { Vec::new() };
                corrupt.insert(segment.object.name.clone(), Some(holes));
            }
        }
        Ok(corrupt)
    }

    pub(crate) async fn corrupt_objects(&self) -> Result<CorruptObjects, BackupError> {
        Ok(survivable(self.repository.read_value(CORRUPT).await)?.unwrap_or_else(|fault| {
            if fault != Fault::Missing {
                self.warn(format!("the result of the last `anabranch backup verify` {fault}: run it again"));
            }
            CorruptObjects::new()
        }))
    }

    /// Adds `found` to the location's list, and removes the segments that are intact again.
    async fn record_corrupt(&self, found: CorruptObjects, is_intact: impl Fn(&str) -> bool) -> Result<(), BackupError> {
        let is_current = match survivable(self.repository.read_value::<CorruptObjects>(CORRUPT).await)? {
            Ok(known) => !known.keys().any(|name| is_intact(name)),
            Err(fault) => fault == Fault::Missing,
        };
        if found.is_empty() && is_current {
            return Ok(());
        }
        self.locked(async |lock| {
            let mut all: CorruptObjects = survivable(self.repository.read_value(CORRUPT).await)?.unwrap_or_default();
            all.retain(|name, _| !is_intact(name));
            all.extend(found);
            lock.confirm().await?;
            self.write_corrupt_objects(&all).await
        })
        .await
    }

    pub(crate) async fn write_corrupt_objects(&self, all: &CorruptObjects) -> Result<(), BackupError> {
        if all.is_empty() {
            return self.repository.delete(CORRUPT).await;
        }
        self.repository.write(CORRUPT.to_owned(), pack(all, &[])).await.map(drop)
    }

    /// An object with a valid checksum fails here if it was corrupted before it was written.
    async fn read_segment(&self, object: &ObjectRef) -> Result<Result<Spans, Fault>, BackupError> {
        let parse = |body| {
            let pages = pages(body)?;
            pages.iter().flat_map(|(_, chunks)| chunks).try_for_each(StoredChunk::verify).map_err(unreadable)?;
            Ok(spans(&pages))
        };
        let body = survivable(self.repository.read(object).await)?;
        Ok(body.and_then(|body| parse(body).map_err(|error: BackupError| Fault::Corrupt(error.to_string()))))
    }
}

impl Verification<'_> {
    async fn backup(&mut self, id: &str) -> Result<(), BackupError> {
        let repository = self.job.repository;
        let name = format!("{MANIFESTS}/{id}");
        let manifest = match survivable(repository.manifest(id).await)? {
            Ok(manifest) => manifest,
            Err(Fault::Missing) => return Ok(()),
            Err(fault) => {
                self.found(&name, &fault, id);
                return Ok(());
            }
        };

        self.verified.missing.extend(manifest.has_gaps().then(|| (id.to_owned(), manifest.summary().missing)));
        if !manifest.problems.is_empty() {
            self.verified.problems.insert(id.to_owned(), manifest.problems.clone());
        }
        self.verified.referring.extend(manifest.references().next().map(|_| id.to_owned()));

        let state = self.state(&manifest).await?;
        self.read_segments(&manifest).await?;

        // A backup that was pruned meanwhile loses its objects, which is no fault.
        let exists = repository.exists(&name).await?;
        let counts = |fault: &&Fault| exists || **fault != Fault::Missing;
        let mut is_intact = exists;
        if let Some(fault) = state.as_ref().err().filter(counts) {
            self.found(&manifest.state.name, fault, id);
            self.holes.insert(manifest.state.name.clone(), None);
            is_intact = false;
        }
        for (uid, records) in &manifest.streams {
            is_intact &= self.note_faulty_segments(id, *uid, records, counts);
        }
        self.verified.intact.extend(is_intact.then(|| id.to_owned()));
        Ok(())
    }

    /// Reports each of a stream's segments whose fault `counts`, with the holes that it leaves. Returns whether the
    /// stream is intact.
    fn note_faulty_segments(
        &mut self,
        id: &str,
        uid: StreamUid,
        records: &Records,
        counts: impl Fn(&&Fault) -> bool,
    ) -> bool {
        let results: Vec<_> = records.segments.iter().map(|segment| &self.segments[&segment.object.name]).collect();
        let spans: Vec<_> = results.iter().map(|result| result.as_ref().ok()).collect();
        let faults = results.iter().enumerate();
        let faults = faults.filter_map(|(place, result)| Some((place, result.as_ref().err().filter(&counts)?)));
        let faults: Vec<_> = faults.map(|(at, fault)| (at, fault.clone(), holes(records, &spans, at))).collect();

        let is_intact = faults.is_empty();
        for (place, fault, holes) in faults {
            let segment = &records.segments[place];
            let stream = self.names.get(&uid).cloned().unwrap_or_else(|| uid.to_string());
            self.holes.entry(segment.object.name.clone()).or_insert(holes);
            let corrupt = self.found(&segment.object.name, &fault, id);
            corrupt.stream = Some(stream);
            corrupt.records = segment.records;
        }
        is_intact
    }

    /// Reads a backup's state, and learns the names of its streams.
    async fn state(&mut self, manifest: &Manifest) -> Result<Result<(), Fault>, BackupError> {
        let state: State = match survivable(self.job.repository.state(manifest).await)? {
            Ok(state) => state,
            Err(fault) => return Ok(Err(fault)),
        };
        self.count(&manifest.state);
        self.segments.insert(manifest.state.name.clone(), Ok(Spans::new()));
        for (uid, image) in &state.streams {
            self.names.insert(*uid, stream_of(*uid, image)?.stream.name.to_string());
        }
        Ok(Ok(()))
    }

    async fn read_segments(&mut self, manifest: &Manifest) -> Result<(), BackupError> {
        let job = self.job;
        let objects = manifest.segments().map(|segment| &segment.object);
        let unread: Vec<&ObjectRef> = objects.filter(|object| !self.segments.contains_key(&object.name)).collect();
        let mut left: u64 = unread.iter().map(|object| object.bytes).sum();
        let reads = futures::stream::iter(unread).map(|object| async move { (object, job.read_segment(object).await) });
        let mut reads = reads.buffered(READS_AT_ONCE);
        while let Some((object, result)) = reads.next().await {
            self.segments.insert(object.name.clone(), result?);
            self.count(object);
            left -= object.bytes;
            job.progress(|| format!("backup {}: {} left to read", manifest.id, mebibytes(left)));
        }
        Ok(())
    }

    fn count(&mut self, object: &ObjectRef) {
        self.verified.objects += 1;
        self.verified.bytes += object.bytes;
    }

    fn found(&mut self, name: &str, fault: &Fault, backup: &str) -> &mut CorruptObject {
        let object = name.to_owned();
        let fault = fault.to_string();
        let new = CorruptObject { object, fault, stream: None, records: 0, backups: Vec::new() };
        let corrupt = self.corrupt.entry(name.to_owned()).or_insert(new);
        corrupt.backups.insert(0, backup.to_owned());
        corrupt
    }
}
