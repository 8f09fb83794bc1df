//! Reads and writes the checksummed objects at one location.

use crate::error::{BackupError, Fault, failed, survivable, unreadable};
use crate::manifest::{Claim, Manifest, ObjectRef, State, Streams, Summary, Unread, is_id};
use crate::ownership::Owner;
use crate::salvage::Origin;
use anabranch_cluster::{pack, unpack};
use anabranch_runtime::blocking;
use anabranch_s3::{Clients, Location, LocationError, S3Options};
use anabranch_types::{StreamUid, Timestamp, expand_frames, write_frame};
use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::{LocalBoxFuture, try_join_all};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutOptions, PutPayload};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One manifest per backup, named by its id.
pub(crate) const MANIFESTS: &str = "manifests";
/// One folder per backup, with the objects that it uploaded.
pub(crate) const OBJECTS: &str = "objects";
/// One object per recovery generation that a restore or a backed-up cluster has used.
const GENERATIONS: &str = "generations";
/// The progress of an interrupted backup.
pub(crate) const UNFINISHED: &str = "unfinished-backup";
/// The objects that `backup verify` has found corrupt.
pub(crate) const CORRUPT: &str = "corrupt-objects";
/// The cluster that has last passed `--take-over`, and the clusters that it has replaced.
pub(crate) const OWNER: &str = "owner";
/// Starts the name of the list of the segments that an unfinished restore has skipped.
pub(crate) const SKIPPED: &str = "skipped-";
/// Starts the name of an empty object that keeps a backup from being pruned.
pub(crate) const PIN: &str = "pin-";

/// How long a request may stall.
const SILENCE_MAX: Duration = Duration::from_secs(120);

const MAGIC: [u8; 4] = *b"ANBK";
const VERSION: u8 = 1;
/// The version of a manifest with gaps or problems. A build that would ignore them rejects it.
const VERSION_WITH_GAPS: u8 = 2;
/// The version of a manifest that refers to the tier.
const VERSION_WITH_REFERENCES: u8 = 3;
/// The version of a compressed segment, and of a manifest that has one.
const VERSION_COMPRESSED: u8 = 4;
/// The magic, the version and the checksum.
const HEADER_BYTES: usize = 9;
/// An object is read into memory. No backup writes one of nearly this size.
const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// The time at which each object was last written, by the store's clock.
pub(crate) type Listing = BTreeMap<String, Timestamp>;

/// The backups in a directory or under a prefix of a bucket.
pub struct Repository {
    pub(crate) store: Clients,
    pub(crate) location: String,
}

impl Repository {
    /// Opens `location` without sending a request. `may_create` allows it to create a missing directory.
    ///
    /// # Errors
    /// [`BackupError::Settings`], or [`BackupError::Store`] for an unusable directory.
    pub fn open(location: &str, s3: &S3Options, may_create: bool) -> Result<Self, BackupError> {
        let opened = Location { text: location, s3, may_create, silence_max: SILENCE_MAX, retry: Default::default() };
        let store = opened.open().map_err(|error| match error {
            LocationError::Settings(reason) => BackupError::Settings(reason),
            LocationError::Directory(reason) => BackupError::Store { location: location.to_owned(), reason },
        })?;
        Ok(Repository { store, location: location.to_owned() })
    }

    /// Describes the backups, oldest first. An unreadable manifest has an error in its place.
    ///
    /// # Errors
    /// [`BackupError::Store`] if they cannot be listed.
    pub fn summaries(&self) -> LocalBoxFuture<'_, Result<Vec<Result<Summary, BackupError>>, BackupError>> {
        Box::pin(async move {
            let mut summaries = Vec::new();
            for id in self.ids().await? {
                match self.manifest(&id).await {
                    // It was pruned after the listing.
                    Err(BackupError::Object { fault: Fault::Missing, .. }) => {}
                    Err(error) => summaries.push(Err(error)),
                    Ok(manifest) => summaries
                        .push(Ok(Summary { salvaged: self.is_salvage(&manifest).await?, ..manifest.summary() })),
                }
            }
            Ok(summaries)
        })
    }

    /// Only the state has the answer, and it can be large. A salvage stores no histories, which rules out most backups.
    async fn is_salvage(&self, manifest: &Manifest) -> Result<bool, BackupError> {
        if !manifest.streams.is_empty() && manifest.streams.values().all(|records| records.history.is_some()) {
            return Ok(false);
        }
        Ok(survivable(self.state_and_origin(manifest).await)?.is_ok_and(|(_, origin)| origin.is_salvage()))
    }

    /// The ids of the backups, oldest first.
    pub(crate) async fn ids(&self) -> Result<Vec<String>, BackupError> {
        let names = self.sizes(MANIFESTS).await?;
        let ids = names.keys().filter_map(|name| name.strip_prefix(MANIFESTS)?.strip_prefix('/'));
        Ok(ids.filter(|id| is_id(id)).map(str::to_owned).collect())
    }

    /// Finds the backup `wanted`, or else the newest, among `ids`.
    pub(crate) fn find<'i>(&self, ids: &'i [String], wanted: Option<&str>) -> Result<&'i String, BackupError> {
        let location = &self.location;
        match (ids.iter().rfind(|id| wanted.is_none_or(|wanted| *id == wanted)), wanted) {
            (Some(id), _) => Ok(id),
            (None, None) => failed(format!("{location} has no backups")),
            (None, Some(id)) => {
                failed(format!("{location} has no backup {id}: `anabranch backup ls` lists its backups"))
            }
        }
    }

    pub(crate) async fn manifest(&self, id: &str) -> Result<Manifest, BackupError> {
        let name = format!("{MANIFESTS}/{id}");
        let (manifest, problems) = self.read_with_gaps(&name, |manifest: &mut Manifest| &mut manifest.streams).await?;
        Ok(Manifest { problems, ..manifest })
    }

    pub(crate) async fn write_manifest(&self, manifest: &Manifest) -> Result<(), BackupError> {
        self.write_with_gaps(format!("{MANIFESTS}/{}", manifest.id), manifest, &manifest.streams, &manifest.problems)
            .await
    }

    /// Writes a value that holds `streams`, and then their gaps, `problems`, references, histories, ages and expanded sizes.
    pub(crate) async fn write_with_gaps(
        &self,
        name: String,
        value: &impl Serialize,
        streams: &Streams,
        problems: &[String],
    ) -> Result<(), BackupError> {
        let gaps = streams.iter().map(|(uid, records)| (uid, &records.unread)).filter(|(_, gaps)| !gaps.is_empty());
        let gaps: BTreeMap<_, _> = gaps.collect();
        let references = streams.iter().map(|(uid, records)| (uid, &records.tier));
        let references: BTreeMap<_, _> = references.filter(|(_, shards)| !shards.is_empty()).collect();
        let histories = streams.iter().filter_map(|(uid, records)| Some((uid, records.history.as_ref()?)));
        let histories: BTreeMap<_, _> = histories.collect();
        let ages: BTreeMap<_, _> = streams.iter().filter_map(|(uid, records)| Some((uid, records.aged_to?))).collect();
        let objects = streams.values().flat_map(|records| &records.segments).map(|segment| &segment.object);
        let sizes: Vec<_> = objects.map(|object| object.expanded_bytes).collect();
        let is_compressed = sizes.iter().any(Option::is_some);
        // A restore can do without the histories and the ages, so they raise no version.
        let version = if is_compressed {
            VERSION_COMPRESSED
        } else if !references.is_empty() {
            VERSION_WITH_REFERENCES
        } else if gaps.is_empty() && problems.is_empty() {
            VERSION
        } else {
            VERSION_WITH_GAPS
        };
        let sizes = if is_compressed { pack(&sizes, &[]) } else { Bytes::new() };
        let rest = pack(&(gaps, problems, references, histories, ages), &sizes);
        self.write_as(version, name, pack(value, &rest)).await.map(drop)
    }

    /// Reads a value, and the parts that later versions append to it: gaps and problems, references to the tier,
    /// histories, ages and expanded sizes. Returns the problems, and adds the rest to the value's `streams`.
    async fn read_with_gaps<T: DeserializeOwned>(
        &self,
        name: &str,
        streams: fn(&mut T) -> &mut Streams,
    ) -> Result<(T, Vec<String>), BackupError> {
        let (version, _, body) = self.read_any(name, VERSION_COMPRESSED).await?;
        let (mut value, rest) = unpack::<T>(&body).map_err(|_| self.corrupt(name, "it cannot be decoded"))?;
        // The checksum does not cover the version. A part that is present is therefore read, whatever the version is.
        if version == VERSION && rest.is_empty() {
            return Ok((value, Vec::new()));
        }

        let ((gaps, problems), rest) = unpack::<(BTreeMap<StreamUid, Vec<Unread>>, _)>(&rest)
            .map_err(|_| self.corrupt(name, "it cannot be decoded"))?;
        for (uid, gaps) in gaps {
            streams(&mut value).entry(uid).or_default().unread = gaps;
        }
        if version < VERSION_WITH_REFERENCES && rest.is_empty() {
            return Ok((value, problems));
        }

        let (references, rest) =
            unpack::<BTreeMap<StreamUid, _>>(&rest).map_err(|_| self.corrupt(name, "it cannot be decoded"))?;
        for (uid, references) in references {
            streams(&mut value).entry(uid).or_default().tier = references;
        }
        if rest.is_empty() {
            return Ok((value, problems));
        }

        let (histories, rest) =
            unpack::<BTreeMap<StreamUid, _>>(&rest).map_err(|_| self.corrupt(name, "it cannot be decoded"))?;
        for (uid, history) in histories {
            streams(&mut value).entry(uid).or_default().history = Some(history);
        }
        if rest.is_empty() {
            return Ok((value, problems));
        }

        let (ages, rest) =
            unpack::<BTreeMap<StreamUid, _>>(&rest).map_err(|_| self.corrupt(name, "it cannot be decoded"))?;
        for (uid, aged_to) in ages {
            streams(&mut value).entry(uid).or_default().aged_to = Some(aged_to);
        }
        if !rest.is_empty() {
            let segments = streams(&mut value).values_mut().flat_map(|records| &mut records.segments);
            for (segment, bytes) in segments.zip(self.decode::<Vec<_>>(name, &rest)?) {
                segment.object.expanded_bytes = bytes;
            }
        }
        Ok((value, problems))
    }

    pub(crate) async fn state(&self, manifest: &Manifest) -> Result<State, BackupError> {
        self.state_and_origin(manifest).await.map(|(state, _)| state)
    }

    pub(crate) async fn state_and_origin(&self, manifest: &Manifest) -> Result<(State, Origin), BackupError> {
        let decoded = State::decode(&self.read(&manifest.state).await?, manifest.created);
        decoded.map_err(|_| self.corrupt(&manifest.state.name, "it cannot be decoded"))
    }

    /// The cluster of an interrupted backup, and the records that it has uploaded.
    pub(crate) async fn unfinished(&self) -> Result<Option<(u128, Streams)>, BackupError> {
        let read = self.read_with_gaps(UNFINISHED, |value: &mut (u128, Streams)| &mut value.1).await;
        Ok(survivable(read)?.ok().map(|(value, _)| value))
    }

    /// Makes later restores choose a higher recovery generation. `ids` are the current backups.
    pub(crate) async fn record_generation(
        &self,
        generation: u8,
        cluster: u128,
        ids: &[String],
    ) -> Result<(), BackupError> {
        let claim = Claim { cluster, newest: ids.last().cloned().unwrap_or_default() };
        self.write(format!("{GENERATIONS}/{generation}"), pack(&claim, &[])).await.map(drop)
    }

    /// `None` if the generation is not recorded, and `Some(None)` if its record has no details.
    pub(crate) async fn generation(&self, generation: u8) -> Result<Option<Option<Claim>>, BackupError> {
        Ok(match survivable(self.read_value(&format!("{GENERATIONS}/{generation}")).await)? {
            Err(Fault::Missing) => None,
            claim => Some(claim.ok()),
        })
    }

    /// The generations that are recorded.
    async fn generations(&self) -> Result<BTreeSet<u8>, BackupError> {
        let names = self.sizes(GENERATIONS).await?;
        Ok(names.keys().filter_map(|name| name.rsplit('/').next()?.parse().ok()).collect())
    }

    pub(crate) async fn highest_generation(&self) -> Result<u8, BackupError> {
        Ok(self.generations().await?.pop_last().unwrap_or(0))
    }

    /// The readable records of the generations, oldest first.
    pub(crate) async fn claims(&self) -> Result<Vec<Claim>, BackupError> {
        let reads = self.generations().await?.into_iter().map(|generation| self.generation(generation));
        Ok(try_join_all(reads).await?.into_iter().flatten().flatten().collect())
    }

    /// `None` if no cluster has passed `--take-over`, or if its record is unreadable.
    pub(crate) async fn owner(&self) -> Result<Option<Owner>, BackupError> {
        let Ok((_, _, body)) = survivable(self.read_any(OWNER, VERSION).await)? else { return Ok(None) };
        let Ok((cluster, rest)) = unpack::<u128>(&body) else { return Ok(None) };
        Ok(Some(Owner { cluster, replaced: self.decode(OWNER, &rest).ok() }))
    }

    /// The objects that are in no folder.
    pub(crate) async fn top(&self) -> Result<Listing, BackupError> {
        let listed = self.store.others.list_with_delimiter(None).await.map_err(|error| self.failed("", error))?;
        let modified = |object: &ObjectMeta| u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
        let entry = |object: &ObjectMeta| (object.location.to_string(), Timestamp::from_millis(modified(object)));
        Ok(listed.objects.iter().map(entry).collect())
    }

    /// Writes an object of no bytes, which needs no free block.
    pub(crate) async fn touch(&self, name: &str) -> Result<(), BackupError> {
        self.put(name, PutPayload::new()).await
    }

    async fn put(&self, name: &str, payload: PutPayload) -> Result<(), BackupError> {
        self.store
            .put(&Path::from(name), payload, PutOptions::default())
            .await
            .map_err(|error| self.failed(name, error))
    }

    pub(crate) async fn exists(&self, name: &str) -> Result<bool, BackupError> {
        match self.store.others.head(&Path::from(name)).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(error) => Err(self.failed(name, error)),
        }
    }

    /// The names and sizes of all objects below `folder`.
    pub(crate) async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, BackupError> {
        let entry = |object: ObjectMeta| (String::from(object.location), object.size);
        let listed = self.store.others.list(Some(&Path::from(folder))).map_ok(entry);
        listed.try_collect().await.map_err(|error| self.failed(folder, error))
    }

    /// Checks that every object of `manifest` exists and has its size.
    pub(crate) async fn check_objects(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let sizes = self.sizes(OBJECTS).await?;
        manifest.objects().try_for_each(|object| match sizes.get(&object.name) {
            Some(bytes) if *bytes == object.bytes => Ok(()),
            Some(bytes) => Err(self.corrupt(&object.name, format!("it has {bytes} bytes, not {}", object.bytes))),
            None => Err(self.fault(&object.name, Fault::Missing)),
        })
    }

    /// Stores an object atomically and durably.
    pub(crate) async fn write(&self, name: String, body: Bytes) -> Result<ObjectRef, BackupError> {
        self.write_as(VERSION, name, body).await
    }

    /// As [`Repository::write`], and compresses `body` if that saves space.
    pub(crate) async fn write_compressed(&self, name: String, body: Bytes) -> Result<ObjectRef, BackupError> {
        let plain = body.clone();
        let compress = move || {
            let mut frame = Vec::new();
            write_frame(&plain, &mut frame).then_some(frame)
        };
        let (Some(frame), Ok(bytes)) = (blocking(compress).await.map_err(unreadable)?, u32::try_from(body.len()))
        else {
            return self.write(name, body).await;
        };
        drop(body);
        Ok(ObjectRef { expanded_bytes: Some(bytes), ..self.write_as(VERSION_COMPRESSED, name, frame.into()).await? })
    }

    async fn write_as(&self, version: u8, name: String, body: Bytes) -> Result<ObjectRef, BackupError> {
        let bytes = (HEADER_BYTES + body.len()) as u64;
        let checksum = crc_fast::crc32_iscsi(&body);
        let header = [&MAGIC[..], &[version][..], &checksum.to_be_bytes()[..]].concat();
        let payload = PutPayload::from_iter([Bytes::from(header), body]);
        self.put(&name, payload).await?;
        Ok(ObjectRef { name, bytes, checksum, expanded_bytes: None })
    }

    /// Reads the body of an object that a manifest names.
    pub(crate) async fn read(&self, object: &ObjectRef) -> Result<Bytes, BackupError> {
        let expected = if object.expanded_bytes.is_some() { VERSION_COMPRESSED } else { VERSION };
        let (version, checksum, body) = self.read_any(&object.name, expected).await?;
        if (version, checksum) != (expected, object.checksum) {
            return Err(self.corrupt(&object.name, "it was replaced"));
        }

        let Some(bytes) = object.expanded_bytes else { return Ok(body) };
        let expand = move || {
            let mut plain = Vec::new();
            expand_frames(&body, bytes as usize, &mut plain).map(|()| plain.into())
        };
        blocking(expand).await.map_err(unreadable)?.map_err(|_| self.corrupt(&object.name, "it cannot be expanded"))
    }

    /// Reads an object that holds one value.
    pub(crate) async fn read_value<T: DeserializeOwned>(&self, name: &str) -> Result<T, BackupError> {
        self.decode(name, &self.read_any(name, VERSION).await?.2)
    }

    fn decode<T: DeserializeOwned>(&self, name: &str, body: &Bytes) -> Result<T, BackupError> {
        unpack::<T>(body).map(|(value, _)| value).map_err(|_| self.corrupt(name, "it cannot be decoded"))
    }

    /// Returns the version, which is at most `newest`, the checksum and the body.
    async fn read_any(&self, name: &str, newest: u8) -> Result<(u8, u32, Bytes), BackupError> {
        let object = match self.store.others.get(&Path::from(name)).await {
            Ok(found) if found.meta.size > OBJECT_BYTES_MAX => {
                return Err(self.corrupt(name, format!("it has more than {OBJECT_BYTES_MAX} bytes")));
            }
            Ok(found) => found.bytes().await.map_err(|error| self.failed(name, error))?,
            Err(object_store::Error::NotFound { .. }) => return Err(self.fault(name, Fault::Missing)),
            Err(error) => return Err(self.failed(name, error)),
        };
        if object.len() < HEADER_BYTES || !object.starts_with(&MAGIC) {
            return Err(self.corrupt(name, "it has no header"));
        }
        let version = object[MAGIC.len()];
        if !(VERSION..=newest).contains(&version) {
            return Err(self.fault(name, Fault::Version(version)));
        }
        let body = object.slice(HEADER_BYTES..);
        let checksum = crc_fast::crc32_iscsi(&body);
        if object[..HEADER_BYTES].ends_with(&checksum.to_be_bytes()) {
            Ok((version, checksum, body))
        } else {
            Err(self.corrupt(name, "its checksum does not match"))
        }
    }

    /// Deletes an object, if it exists.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), BackupError> {
        let path = Path::from(name);
        // In a directory, a concurrent delete can remove the folder before this one has synced it.
        if self.store.others.delete(&path).await.is_ok() {
            return Ok(());
        }
        match self.store.others.delete(&path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(name, error)),
        }
    }

    fn corrupt(&self, name: &str, reason: impl std::fmt::Display) -> BackupError {
        self.fault(name, Fault::Corrupt(reason.to_string()))
    }

    fn fault(&self, name: &str, fault: Fault) -> BackupError {
        BackupError::Object { object: self.path_of(name), fault }
    }

    pub(crate) fn path_of(&self, name: &str) -> String {
        format!("{}/{name}", self.location.trim_end_matches('/'))
    }

    fn failed(&self, name: &str, error: object_store::Error) -> BackupError {
        let mut reason = anabranch_s3::StoreError::from(error).to_string();
        if reason.contains("UnknownIssuer") {
            reason += "; set SSL_CERT_FILE to a PEM file with the store's certificate authority";
        }
        let location = if name.is_empty() { self.location.clone() } else { self.path_of(name) };
        BackupError::Store { location, reason }
    }
}
