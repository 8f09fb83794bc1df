//! Master keys in a file that the node reads.
//!
//! The file is read whenever it is asked, which is seldom, so that a key that is added, disabled or taken
//! away needs no restart, and no master key stays in memory. It may lie on a mount that hangs, which nobody
//! waits for.

use crate::data_key::DataKey;
use crate::kms::{Kms, KmsError};
use crate::master_key::MasterKeys;
use anabranch_runtime::{Random, blocking};
use anabranch_types::{KmsKeyId, StreamUid, WrappedKey};
use futures::future::BoxFuture;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The most that is read of a file: tens of thousands of keys.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// How long it may take until the file is read.
const READ_WITHIN: Duration = Duration::from_secs(1);
/// Reads at a time. One of a mount that hangs keeps its thread, and everything else that may block needs threads, too.
const READS_MAX: usize = 8;

/// The keys of a file. Clones read the same one.
#[derive(Debug, Clone)]
pub struct KeyFile {
    path: PathBuf,
    random: Arc<dyn Random>,
    reads: Arc<Semaphore>,
}

/// The file holds no keys that can be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The disk does not give it.
    #[error("{}: {source}", path.display())]
    Unreadable {
        /// Where it should be.
        path: PathBuf,
        /// What the disk says.
        source: io::Error,
    },
    /// A line does not follow the rules.
    #[error("line {line}: {rule}")]
    Line {
        /// Its number, from 1.
        line: usize,
        /// What holds for every good line.
        rule: &'static str,
    },
}

impl KeyFile {
    /// The file at `path`, whether it is there or not. New data keys are drawn from `random`.
    pub fn new(path: PathBuf, random: Arc<dyn Random>) -> Self {
        KeyFile { path, random, reads: Arc::new(Semaphore::new(READS_MAX)) }
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads it.
    ///
    /// # Errors
    /// [`KeyFileError`].
    pub fn read(&self) -> Result<MasterKeys, KeyFileError> {
        let mut text = String::new();
        let read = File::open(&self.path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
        read.map_err(|source| KeyFileError::Unreadable { path: self.path.clone(), source })?;
        MasterKeys::parse(&text)
    }

    /// Makes it with one new key where there is none, for its owner only. Of several who do so at once,
    /// one makes it and the others find it.
    ///
    /// # Errors
    /// [`KeyFileError::Unreadable`] when the disk refuses.
    pub fn create_if_missing(&self) -> Result<(), KeyFileError> {
        let temporary = self.path.with_extension(format!("{:032x}", self.random.u128()));
        let created = write_new(&temporary, MasterKeys::new_text(&*self.random).as_bytes()).and_then(|()| {
            // Unlike a rename, a link replaces nothing.
            match fs::hard_link(&temporary, &self.path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
                linked => linked,
            }
        });
        let removed = fs::remove_file(&temporary);
        let directory = self.path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let created = created.and(removed).and_then(|()| File::open(directory)?.sync_all());
        created.map_err(|source| KeyFileError::Unreadable { path: self.path.clone(), source })
    }

    /// Reads the file off the threads that serve others, and asks there what is to be made of it.
    async fn with_keys<T: Send + 'static>(
        &self,
        action: impl FnOnce(Result<MasterKeys, KeyFileError>) -> Result<T, KmsError> + Send + 'static,
    ) -> Result<T, KmsError> {
        let file = self.clone();
        let call = async {
            let turn = Arc::clone(&self.reads).acquire_owned().await.expect("the semaphore is never closed");
            // The read goes on, and has its turn, also when nobody waits for it any more.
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

/// The mode is set when the file is made: there is no moment in which others can read it.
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
        let (name, random) = (key.clone(), Arc::clone(&self.random));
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
        let (own, path) = (wrapped.clone(), self.path.clone());
        Box::pin(self.with_keys(move |keys| match keys {
            Ok(keys) => keys.unwrap_data_key(&own, stream),
            // A file that is there and cannot be read, or has a line that is wrong, may be right in a moment.
            Err(error) if path.exists() => Err(KmsError::Unavailable { reason: error.to_string() }),
            Err(error) => Err(KmsError::AccessDenied { key: own.master, reason: error.to_string() }),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SeededRandom;
    use std::os::unix::fs::PermissionsExt;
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
    async fn a_made_file_is_its_owners_only_and_stays_as_it_is() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let (first, second) = (key_file(scratch.path(), 1), key_file(scratch.path(), 2));
        first.create_if_missing().expect("made");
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
    async fn a_file_that_is_gone_is_missed_and_one_that_is_back_is_found() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let file = key_file(scratch.path(), 1);
        let missing = file.generate_data_key(&service_key(), STREAM).await;
        assert!(matches!(missing, Err(KmsError::NotFound { .. })), "{missing:?}");
        file.create_if_missing().expect("made");
        let wrapped = file.generate_data_key(&service_key(), STREAM).await.expect("a key of this name");
        let away = scratch.path().join("away");
        fs::rename(file.path(), &away).expect("moved");
        let denied = file.unwrap_data_key(&wrapped, STREAM).await;
        assert!(matches!(denied, Err(KmsError::AccessDenied { .. })), "{denied:?}");
        fs::rename(&away, file.path()).expect("moved back");
        assert!(file.unwrap_data_key(&wrapped, STREAM).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_mount_that_hangs_is_waited_for_for_a_moment_and_keeps_few_threads() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let (file, begun) = (key_file(scratch.path(), 1), Arc::new(AtomicUsize::new(0)));
        let mut mounts = Vec::new();
        for _ in 0..2 * READS_MAX {
            let (mount, hangs) = mpsc::channel::<()>();
            mounts.push(mount);
            let begins = Arc::clone(&begun);
            let call = file.with_keys(move |_| {
                begins.fetch_add(1, Ordering::Relaxed);
                // Until the test ends.
                let _ = hangs.recv();
                Ok(())
            });
            // Time does not pass by itself while a thread is blocked.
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
    async fn a_file_with_a_wrong_line_is_a_reason_to_ask_again() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let file = key_file(scratch.path(), 1);
        file.create_if_missing().expect("made");
        let wrapped = file.generate_data_key(&service_key(), STREAM).await.expect("a key of this name");
        fs::write(file.path(), "half a li").expect("written");
        let unavailable = file.unwrap_data_key(&wrapped, STREAM).await;
        assert!(matches!(unavailable, Err(KmsError::Unavailable { .. })), "{unavailable:?}");
    }
}
