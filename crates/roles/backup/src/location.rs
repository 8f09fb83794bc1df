//! Opens the store that a location names: a directory, or `s3://BUCKET/PREFIX`.

use crate::error::BackupError;
use anabranch_s3::{Clients, S3Options};
use object_store::ClientOptions;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use std::time::Duration;

/// How long a request may stall.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// Sends no request. `may_create` allows it to create a missing directory.
pub(crate) fn open(location: &str, s3: &S3Options, may_create: bool) -> Result<Clients, BackupError> {
    match location.split_once("://") {
        Some(("s3", rest)) => open_bucket(rest, s3).map_err(BackupError::Settings),
        None if !location.is_empty() && !location.to_ascii_lowercase().starts_with("s3:") => {
            let failed = |reason: String| BackupError::Store { location: location.to_owned(), reason };
            if may_create {
                // A backup holds the records of all streams.
                let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(location);
                created.map_err(|error| failed(error.to_string()))?;
            }
            if !std::fs::metadata(location).map_err(|error| failed(error.to_string()))?.is_dir() {
                return Err(failed("it is not a directory".to_owned()));
            }
            let store = LocalFileSystem::new_with_prefix(location).map_err(|error| failed(error.to_string()))?;
            Ok(Clients::of(Arc::new(store.with_fsync(true).with_automatic_cleanup(true))))
        }
        _ => Err(BackupError::Settings(format!("a location is a directory or s3://BUCKET/PREFIX (got {location:?})"))),
    }
}

fn open_bucket(bucket_and_prefix: &str, s3: &S3Options) -> Result<Clients, String> {
    let (bucket, prefix) = bucket_and_prefix.split_once('/').unwrap_or((bucket_and_prefix, ""));
    let prefix = Path::parse(prefix).map_err(|error| format!("{prefix:?} is not a valid prefix: {error}"))?;
    let Clients { puts, others } = Clients::open(s3.builder(bucket)?, ClientOptions::new(), s3, SILENCE_MAX)?;
    let prefixed = |store| Arc::new(PrefixStore::new(store, prefix.clone()));
    Ok(Clients { puts: prefixed(puts), others: prefixed(others) })
}
