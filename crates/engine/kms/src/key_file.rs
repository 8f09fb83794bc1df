//! Master keys stored in a local file.
//!
//! The file is read on every call, which is rare. Adding, disabling or removing a key therefore needs no restart, and
//! no master key stays in memory. Reads time out, because the file may be on a mount that hangs.

use crate::data_key::DataKey;
use crate::kms::{Kms, KmsError};
use crate::master_key::MasterKeys;
use anabranch_runtime::{Random, blocking, durable};
use anabranch_types::{KmsKeyId, StreamUid, WrappedKey, read_small};
use futures::future::BoxFuture;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The read limit, enough for tens of thousands of keys.
const FILE_BYTES_MAX: usize = 4 << 20;
const READ_WITHIN: Duration = Duration::from_secs(1);
/// The limit on concurrent reads. A read from a hung mount occupies a thread of the shared blocking pool.
const READS_MAX: usize = 8;

/// A [`Kms`] backed by a key file.
#[derive(Debug, Clone)]
pub struct KeyFile {
    path: PathBuf,
    random: Arc<dyn Random>,
    reads: Arc<Semaphore>,
}

#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be read or created.
    #[error("{}: {cause}", path.display())]
    Unreadable { path: PathBuf, cause: io::Error },
    #[error("line {line}: {rule}")]
    Line {
        /// Its number, from 1.
        line: usize,
        rule: &'static str,
    },
    /// The ID or an alias of a new key is invalid or in use.
    #[error("cannot name a key {name:?}: {rule}")]
    Name {
        /// The ID or alias.
        name: String,
        rule: &'static str,
    },
}

impl MasterKeys {
    /// Reads and parses the key file at `path`.
    ///
    /// # Errors
    /// [`KeyFileError`].
    pub fn read(path: &Path) -> Result<Self, KeyFileError> {
        let text = File::open(path).and_then(|file| read_text(&file));
        MasterKeys::parse(&text.map_err(|cause| KeyFileError::Unreadable { path: path.to_owned(), cause })?)
    }
}

impl KeyFile {
    /// Uses the file at `path`, which need not exist. `random` generates new data keys.
    pub fn new(path: PathBuf, random: Arc<dyn Random>) -> Self {
        KeyFile { path, random, reads: Arc::new(Semaphore::new(READS_MAX)) }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads and parses the file.
    ///
    /// # Errors
    /// [`KeyFileError`].
    pub fn read(&self) -> Result<MasterKeys, KeyFileError> {
        MasterKeys::read(&self.path)
    }

    /// Appends a new key, and returns its ID, which is random unless `id` is set. A missing or empty file gets mode
    /// 0600. Appending keeps the existing keys, the owner and the mode, and concurrent callers take turns.
    ///
    /// # Errors
    /// [`KeyFileError`]. The file has the same keys as before.
    pub fn add_key(&self, id: Option<&str>, aliases: &[String]) -> Result<String, KeyFileError> {
        let failed = |cause| KeyFileError::Unreadable { path: self.path.clone(), cause };
        // Check the names before a file is created.
        MasterKeys::addition("", id, aliases, &*self.random)?;
        let file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(&self.path);
        let mut file = file.map_err(failed)?;
        let text = file.lock().and_then(|()| read_text(&file)).map_err(failed)?;
        let (id, addition) = MasterKeys::addition(&text, id, aliases, &*self.random)?;
        if text.is_empty() {
            file.set_permissions(fs::Permissions::from_mode(0o600)).map_err(failed)?;
        }
        if let Err(error) = file.write_all(addition.as_bytes()) {
            // Part of a line would make the whole file invalid.
            file.set_len(text.len() as u64).map_err(failed)?;
            return Err(failed(error));
        }
        file.sync_all().and_then(|()| durable::sync_parent(&self.path)).map_err(failed)?;
        Ok(id)
    }

    /// Creates the file with one new key and mode 0600, unless it exists. If several callers race, exactly one creates
    /// it.
    ///
    /// # Errors
    /// [`KeyFileError::Unreadable`] on an I/O error.
    pub fn create_if_missing(&self) -> Result<(), KeyFileError> {
        let temporary = self.path.with_extension(format!("{:032x}", self.random.u128()));
        let created = write_new(&temporary, MasterKeys::new_text(&*self.random).as_bytes()).and_then(|()| {
            // Unlike a rename, a link never replaces an existing file.
            match fs::hard_link(&temporary, &self.path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
                linked => linked,
            }
        });
        let removed = fs::remove_file(&temporary);
        let created = created.and(removed).and_then(|()| durable::sync_parent(&self.path));
        created.map_err(|cause| KeyFileError::Unreadable { path: self.path.clone(), cause })
    }

    /// Reads the file and runs `action` on the result, on the blocking pool and with a timeout.
    async fn with_keys<T: Send + 'static>(
        &self,
        action: impl FnOnce(Result<MasterKeys, KeyFileError>) -> Result<T, KmsError> + Send + 'static,
    ) -> Result<T, KmsError> {
        let file = self.clone();
        let call = async {
            let turn = Arc::clone(&self.reads).acquire_owned().await.expect("the semaphore is never closed");
            // The read keeps its permit until it finishes, even after the caller has timed out.
            let read = blocking(move || {
                let _turn = turn;
                action(file.read())
            });
            read.await
        };
        let unavailable = |reason: String| Err(KmsError::Unavailable { reason });
        match tokio::time::timeout(READ_WITHIN, call).await {
            Ok(result) => result.unwrap_or_else(|error| unavailable(error.to_string())),
            Err(_) => unavailable(format!("reading {} timed out after {READ_WITHIN:?}", self.path.display())),
        }
    }
}

fn read_text(file: &File) -> io::Result<String> {
    let bytes = read_small(file, FILE_BYTES_MAX)?;
    String::from_utf8(bytes).map_err(|_| io::Error::other("the file has another encoding: save it as UTF-8"))
}

/// Sets the mode at creation, so that other users can never read the file.
fn write_new(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text)?;
    file.sync_all()
}

impl Kms for KeyFile {
    fn generate_data_key<'a>(
        &'a self,
        key: &'a KmsKeyId,
        stream: StreamUid,
    ) -> BoxFuture<'a, Result<WrappedKey, KmsError>> {
        let name = key.clone();
        let random = Arc::clone(&self.random);
        Box::pin(self.with_keys(move |keys| match keys {
            Ok(keys) => keys.generate_data_key(&name, stream, &*random),
            Err(error) => Err(KmsError::NotFound { key: name, reason: error.to_string() }),
        }))
    }

    fn unwrap_data_key<'a>(
        &'a self,
        wrapped: &'a WrappedKey,
        stream: StreamUid,
    ) -> BoxFuture<'a, Result<DataKey, KmsError>> {
        let own = wrapped.clone();
        let path = self.path.clone();
        Box::pin(self.with_keys(move |keys| match keys {
            Ok(keys) => keys.unwrap_data_key(&own, stream),
            // An existing file that is unreadable or invalid may be fixed shortly, so the error is retryable.
            Err(error) if path.exists() => Err(KmsError::Unavailable { reason: error.to_string() }),
            Err(error) => Err(KmsError::AccessDenied { key: own.master, reason: error.to_string() }),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SeededRandom;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    const STREAM: StreamUid = StreamUid(7);

    fn key_file(directory: &Path, seed: u64) -> KeyFile {
        KeyFile::new(directory.join("master-keys"), Arc::new(SeededRandom::new(seed)))
    }

    fn service_key() -> KmsKeyId {
        KmsKeyId::new("alias/aws/kinesis").expect("valid")
    }

    #[tokio::test]
    async fn a_created_file_is_private_and_never_replaced() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let (first, second) = (key_file(scratch.path(), 1), key_file(scratch.path(), 2));
        first.create_if_missing().expect("created");
        let text = fs::read_to_string(first.path()).expect("there");
        assert_eq!(fs::metadata(first.path()).expect("there").permissions().mode() & 0o777, 0o600);
        second.create_if_missing().expect("found");
        assert_eq!(fs::read_to_string(second.path()).expect("there"), text);
        assert_eq!(fs::read_dir(scratch.path()).expect("listed").count(), 1, "no temporary file is left");
        let wrapped = first.generate_data_key(&service_key(), STREAM).await.expect("a key of this name");
        assert_eq!(
            first.unwrap_data_key(&wrapped, STREAM).await.expect("its own"),
            second.unwrap_data_key(&wrapped, STREAM).await.expect("the same file")
        );
    }

    #[tokio::test]
    async fn removing_and_restoring_the_file_takes_effect_immediately() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let file = key_file(scratch.path(), 1);
        let missing = file.generate_data_key(&service_key(), STREAM).await;
        assert!(matches!(missing, Err(KmsError::NotFound { .. })), "{missing:?}");
        file.create_if_missing().expect("created");
        let wrapped = file.generate_data_key(&service_key(), STREAM).await.expect("a key of this name");
        let away = scratch.path().join("away");
        fs::rename(file.path(), &away).expect("moved");
        let denied = file.unwrap_data_key(&wrapped, STREAM).await;
        assert!(matches!(denied, Err(KmsError::AccessDenied { .. })), "{denied:?}");
        fs::rename(&away, file.path()).expect("moved back");
        assert!(file.unwrap_data_key(&wrapped, STREAM).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn reads_from_a_hung_mount_time_out_and_occupy_few_threads() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let (file, begun) = (key_file(scratch.path(), 1), Arc::new(AtomicUsize::new(0)));
        let mut mounts = Vec::new();
        for _ in 0..2 * READS_MAX {
            let (mount, hangs) = mpsc::channel::<()>();
            mounts.push(mount);
            let begins = Arc::clone(&begun);
            let call = file.with_keys(move |_| {
                begins.fetch_add(1, Ordering::Relaxed);
                // Blocks until the test ends.
                let _ = hangs.recv();
                Ok(())
            });
            // Paused time does not auto-advance while a blocking task runs.
            let deadline = async {
                for _ in 0..10 {
                    tokio::time::advance(READ_WITHIN).await;
                }
            };
            let outcome = tokio::select! {
                outcome = call => outcome,
                () = deadline => panic!("the read did not time out"),
            };
            assert!(matches!(outcome, Err(KmsError::Unavailable { .. })), "{outcome:?}");
        }
        assert!(begun.load(Ordering::Relaxed) <= READS_MAX);
    }

    #[tokio::test]
    async fn an_invalid_line_is_a_retryable_error() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let file = key_file(scratch.path(), 1);
        file.create_if_missing().expect("created");
        let wrapped = file.generate_data_key(&service_key(), STREAM).await.expect("a key of this name");
        fs::write(file.path(), "half a li").expect("written");
        let unavailable = file.unwrap_data_key(&wrapped, STREAM).await;
        assert!(matches!(unavailable, Err(KmsError::Unavailable { .. })), "{unavailable:?}");
    }
}
