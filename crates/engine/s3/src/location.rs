//! Opens the store that a location names: a directory, or `s3://BUCKET/PREFIX`.

use crate::clients::Clients;
use crate::directory::Directory;
use crate::options::S3Options;
use anabranch_runtime::durable::Private;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientOptions, RetryConfig};
use std::sync::Arc;
use std::time::Duration;

/// Each variant has a message with the cause.
#[derive(Debug)]
pub enum LocationError {
    Settings(String),
    Directory(String),
}

pub struct Location<'a> {
    pub text: &'a str,
    pub s3: &'a S3Options,
    /// Allows it to create a missing directory.
    pub may_create: bool,
    /// How long a request may stall.
    pub silence_max: Duration,
    pub retry: RetryConfig,
}

impl Location<'_> {
    /// Sends no request.
    ///
    /// # Errors
    /// [`LocationError`] for an invalid setting or an unusable directory.
    pub fn open(self) -> Result<Clients, LocationError> {
        let location = self.text;
        match location.split_once("://") {
            Some(("s3", rest)) => self.open_bucket(rest).map_err(LocationError::Settings),
            None if !location.is_empty() && !location.to_ascii_lowercase().starts_with("s3:") => {
                self.open_directory().map_err(LocationError::Directory)
            }
            _ => Err(LocationError::Settings(format!(
                "a location is a directory or s3://BUCKET/PREFIX (got {location:?})"
            ))),
        }
    }

    fn open_directory(&self) -> Result<Clients, String> {
        let root = std::path::absolute(self.text).map_err(|error| error.to_string())?;
        if self.may_create {
            Private::below(&root).create_dir(&root).map_err(|error| error.to_string())?;
        }
        if !std::fs::metadata(self.text).map_err(|error| error.to_string())?.is_dir() {
            return Err("it is not a directory".to_owned());
        }
        let store = LocalFileSystem::new_with_prefix(self.text).map_err(|error| error.to_string())?;
        let store = Arc::new(store.with_fsync(true).with_automatic_cleanup(true));
        Ok(Clients::of_directory(Directory { store, root }))
    }

    fn open_bucket(self, bucket_and_prefix: &str) -> Result<Clients, String> {
        let (bucket, prefix) = bucket_and_prefix.split_once('/').unwrap_or((bucket_and_prefix, ""));
        let prefix = Path::parse(prefix).map_err(|error| format!("{prefix:?} is not a valid prefix: {error}"))?;
        let builder = self.s3.builder(bucket)?.with_retry(self.retry);
        Ok(Clients::open(builder, ClientOptions::new(), self.s3, self.silence_max)?.below(&prefix))
    }
}
