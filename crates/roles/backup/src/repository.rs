//! Reads and writes the checksummed objects at one location.

use crate::error::BackupError;
use crate::location::{self, S3Options};
use crate::manifest::{Manifest, ObjectRef, Summary, is_id};
use anabranch_cluster::{pack, unpack};
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutPayload};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// One manifest per backup, named by its id.
pub(crate) const MANIFESTS: &str = "manifests";
/// One folder per backup, with the objects that it uploaded.
pub(crate) const OBJECTS: &str = "objects";
/// One empty object per recovery generation that a restore or a backed-up cluster has used.
pub(crate) const GENERATIONS: &str = "generations";
/// The progress of an interrupted backup.
pub(crate) const UNFINISHED: &str = "unfinished-backup";

const MAGIC: [u8; 4] = *b"ANBK";
const VERSION: u8 = 1;
/// The magic, the version and the checksum.
const HEADER_BYTES: usize = 9;
/// An object is read into memory. No backup writes one of nearly this size.
const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// The backups in a directory or under a prefix of a bucket.
pub struct Repository {
    store: Box<dyn ObjectStore>,
    pub(crate) location: String,
}

impl Repository {
    /// Opens `location` without sending a request. `may_create` allows it to create a missing directory.
    ///
    /// # Errors
    /// [`BackupError::Settings`], or [`BackupError::Store`] for an unusable directory.
    pub fn open(location: &str, s3: &S3Options, may_create: bool) -> Result<Self, BackupError> {
        Ok(Repository { store: location::open(location, s3, may_create)?, location: location.to_owned() })
    }

    /// Describes the backups, oldest first. An unreadable manifest has an error in its place.
    ///
    /// # Errors
    /// [`BackupError::Store`] if they cannot be listed.
    pub async fn summaries(&self) -> Result<Vec<Result<Summary, BackupError>>, BackupError> {
        let mut summaries = Vec::new();
        for id in self.ids().await? {
            summaries.push(self.manifest(&id).await.map(|manifest| manifest.summary()));
        }
        Ok(summaries)
    }

    /// The ids of the backups, oldest first.
    pub(crate) async fn ids(&self) -> Result<Vec<String>, BackupError> {
        let names = self.sizes(MANIFESTS).await?;
        let ids = names.keys().filter_map(|name| name.strip_prefix(MANIFESTS)?.strip_prefix('/'));
        Ok(ids.filter(|id| is_id(id)).map(str::to_owned).collect())
    }

    pub(crate) async fn manifest(&self, id: &str) -> Result<Manifest, BackupError> {
        self.read_value(&format!("{MANIFESTS}/{id}")).await
    }

    pub(crate) async fn write_manifest(&self, manifest: &Manifest) -> Result<(), BackupError> {
        self.write(format!("{MANIFESTS}/{}", manifest.id), pack(manifest, &[])).await.map(drop)
    }

    /// Makes later restores choose a higher recovery generation.
    pub(crate) async fn record_generation(&self, generation: u8) -> Result<(), BackupError> {
        self.write(format!("{GENERATIONS}/{generation}"), Bytes::new()).await.map(drop)
    }

    /// The names and sizes of all objects below `folder`.
    pub(crate) async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, BackupError> {
        let entry = |object: ObjectMeta| (String::from(object.location), object.size);
        let listed = self.store.list(Some(&Path::from(folder))).map_ok(entry);
        listed.try_collect().await.map_err(|error| self.failed(&error))
    }

    /// Checks that every object of `manifest` exists and has its size.
    pub(crate) async fn check_objects(&self, manifest: &Manifest) -> Result<(), BackupError> {
        let sizes = self.sizes(OBJECTS).await?;
        manifest.objects().try_for_each(|object| match sizes.get(&object.name) {
            Some(bytes) if *bytes == object.bytes => Ok(()),
            Some(bytes) => Err(self.corrupt(&object.name, format!("it has {bytes} bytes, not {}", object.bytes))),
            None => Err(self.fault(&object.name, "is missing".to_owned())),
        })
    }

    /// Stores an object atomically and durably.
    pub(crate) async fn write(&self, name: String, body: Bytes) -> Result<ObjectRef, BackupError> {
        let (bytes, checksum) = ((HEADER_BYTES + body.len()) as u64, crc32c::crc32c(&body));
        let header = [&MAGIC[..], &[VERSION][..], &checksum.to_be_bytes()[..]].concat();
        let payload = PutPayload::from_iter([Bytes::from(header), body]);
        self.store.put(&Path::from(name.as_str()), payload).await.map_err(|error| self.failed(&error))?;
        Ok(ObjectRef { name, bytes, checksum })
    }

    /// Reads the body of an object that a manifest names.
    pub(crate) async fn read(&self, object: &ObjectRef) -> Result<Bytes, BackupError> {
        let (checksum, body) = self.read_any(&object.name).await?;
        if checksum == object.checksum { Ok(body) } else { Err(self.corrupt(&object.name, "it was replaced")) }
    }

    /// Reads an object that holds one value.
    pub(crate) async fn read_value<T: DeserializeOwned>(&self, name: &str) -> Result<T, BackupError> {
        let (_, body) = self.read_any(name).await?;
        unpack::<T>(&body).map(|(value, _)| value).map_err(|_| self.corrupt(name, "it cannot be decoded"))
    }

    async fn read_any(&self, name: &str) -> Result<(u32, Bytes), BackupError> {
        let object = match self.store.get(&Path::from(name)).await {
            Ok(found) if found.meta.size > OBJECT_BYTES_MAX => {
                return Err(self.corrupt(name, format!("it has more than {OBJECT_BYTES_MAX} bytes")));
            }
            Ok(found) => found.bytes().await.map_err(|error| self.failed(&error))?,
            Err(object_store::Error::NotFound { .. }) => return Err(self.fault(name, "is missing".to_owned())),
            Err(error) => return Err(self.failed(&error)),
        };
        if object.len() < HEADER_BYTES || !object.starts_with(&MAGIC) {
            return Err(self.corrupt(name, "it has no header"));
        }
        let version = object[MAGIC.len()];
        if version != VERSION {
            let fault = format!("is corrupt or too new: it has format version {version}, this build reads {VERSION}");
            return Err(self.fault(name, fault));
        }
        let body = object.slice(HEADER_BYTES..);
        let checksum = crc32c::crc32c(&body);
        if object[..HEADER_BYTES].ends_with(&checksum.to_be_bytes()) {
            Ok((checksum, body))
        } else {
            Err(self.corrupt(name, "its checksum does not match"))
        }
    }

    /// Deletes an object, if it exists.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), BackupError> {
        let path = Path::from(name);
        // In a directory, a concurrent delete can remove the folder before this one has synced it.
        if self.store.delete(&path).await.is_ok() {
            return Ok(());
        }
        match self.store.delete(&path).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(&error)),
        }
    }

    fn corrupt(&self, name: &str, reason: impl std::fmt::Display) -> BackupError {
        self.fault(name, format!("is corrupt ({reason})"))
    }

    fn fault(&self, name: &str, fault: String) -> BackupError {
        BackupError::Object { object: format!("{}/{name}", self.location.trim_end_matches('/')), fault }
    }

    fn failed(&self, error: &object_store::Error) -> BackupError {
        BackupError::Store { location: self.location.clone(), reason: error.to_string() }
    }
}
