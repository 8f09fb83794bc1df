//! The store that holds the tier.

use crate::clients::Clients;
use crate::error::{StoreError, cause};
use crate::location::{Location, LocationError};
use crate::options::S3Options;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Error, ObjectStoreExt, PutOptions, RetryConfig};
use std::ops::Range;
use std::time::Duration;

const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Enough for a stale connection. The caller reports a longer failure, and tries again.
const RETRIES_MAX: usize = 2;
/// One page of S3's listing.
const LISTED_MAX: usize = 1_000;

pub type TierRequest<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

pub trait TierStore: Send + Sync + 'static {
    /// Creates or replaces an object, atomically.
    fn put<'a>(&'a self, key: &'a str, body: Bytes) -> TierRequest<'a, ()>;

    /// Reads the part of a nonempty `range` that the object has. `None` if it is missing.
    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> TierRequest<'a, Option<Bytes>>;

    /// Succeeds if the object is missing.
    fn delete<'a>(&'a self, key: &'a str) -> TierRequest<'a, ()>;

    /// The keys of some objects in `folder` and below it. It is empty only if there are none.
    fn list<'a>(&'a self, folder: &'a str) -> TierRequest<'a, Vec<String>>;

    /// The names of all folders directly in `folder`. Some may be empty.
    fn folders<'a>(&'a self, folder: &'a str) -> TierRequest<'a, Vec<String>>;

    /// The smallest range that covers the objects in `folder` whose names are numbers of 12 digits, from `from` on.
    fn numbers<'a>(&'a self, folder: &'a str, from: u64) -> TierRequest<'a, Option<Range<u64>>>;
}

/// Opens a directory, or `s3://BUCKET/PREFIX`. This reads the system's certificates.
///
/// # Errors
/// A message with the cause.
pub fn open_tier(text: &str, s3: &S3Options, may_create: bool) -> Result<impl TierStore + use<>, String> {
    let retry = RetryConfig { max_retries: RETRIES_MAX, retry_timeout: SILENCE_MAX, ..RetryConfig::default() };
    let opened = Location { text, s3, may_create, silence_max: SILENCE_MAX, retry }.open();
    opened.map_err(|(LocationError::Settings(reason) | LocationError::Directory(reason))| reason)
}

fn path(key: &str) -> Result<Path, StoreError> {
    Path::parse(key).map_err(|error| StoreError::Failed(cause(&error)))
}

impl TierStore for Clients {
    fn put<'a>(&'a self, key: &'a str, body: Bytes) -> TierRequest<'a, ()> {
        Box::pin(async move { Ok(Clients::put(self, &path(key)?, body.into(), PutOptions::default()).await?) })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> TierRequest<'a, Option<Bytes>> {
        Box::pin(async move {
            let path = path(key)?;
            let error = match self.others.get_range(&path, range.clone()).await {
                Ok(bytes) => return Ok(Some(bytes)),
                Err(Error::NotFound { .. }) => return Ok(None),
                Err(error) => error,
            };
            // A range after the end of a truncated object has no error type of its own.
            let may_be_short = error.to_string().to_ascii_lowercase().contains("range");
            if may_be_short && self.others.head(&path).await.is_ok_and(|object| object.size <= range.start) {
                return Ok(Some(Bytes::new()));
            }
            Err(error.into())
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> TierRequest<'a, ()> {
        Box::pin(async move {
            match self.others.delete(&path(key)?).await {
                Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(error.into()),
            }
        })
    }

    fn folders<'a>(&'a self, folder: &'a str) -> TierRequest<'a, Vec<String>> {
        Box::pin(async move {
            let listed = self.others.list_with_delimiter(Some(&path(folder)?)).await?;
            Ok(listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
        })
    }

    fn numbers<'a>(&'a self, folder: &'a str, from: u64) -> TierRequest<'a, Option<Range<u64>>> {
        Box::pin(async move {
            let prefix = path(folder)?;
            // SeaweedFS lists nothing after the folder's own name.
            let mut objects = match from.checked_sub(1) {
                Some(last) => self.others.list_with_offset(Some(&prefix), &path(&format!("{folder}/{last:012}"))?),
                None => self.others.list(Some(&prefix)),
            };
            let mut found: Option<Range<u64>> = None;
            while let Some(object) = objects.try_next().await? {
                let name = object.location.filename().filter(|name| name.len() == 12);
                if let Some(number) = name.and_then(|name| name.parse::<u64>().ok()).filter(|number| *number >= from) {
                    let known = found.unwrap_or(number..number);
                    found = Some(known.start.min(number)..known.end.max(number + 1));
                }
            }
            Ok(found)
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> TierRequest<'a, Vec<String>> {
        Box::pin(async move {
            let objects = self.others.list(Some(&path(folder)?)).take(LISTED_MAX);
            objects.map_ok(|object| object.location.to_string()).try_collect().await.map_err(StoreError::from)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_short_object_and_a_missing_one_are_results_and_not_errors() {
        let dir = tempfile::tempdir().unwrap();
        let store = open_tier(dir.path().to_str().unwrap(), &S3Options::default(), false).unwrap();
        store.put("1/2/object", Bytes::from_static(b"abc")).await.unwrap();
        store.put("1/23/object", Bytes::new()).await.unwrap();
        assert_eq!(store.get("1/2/object", 1..9).await, Ok(Some(Bytes::from_static(b"bc"))));
        assert_eq!(store.get("1/2/object", 3..9).await, Ok(Some(Bytes::new())));
        assert_eq!(store.list("1/2").await.unwrap(), ["1/2/object"], "a folder is not a prefix of names");
        for _ in 0..2 {
            store.delete("1/2/object").await.unwrap();
        }
        assert_eq!(store.get("1/2/object", 0..9).await, Ok(None));
        assert_eq!(store.list("1/2").await, Ok(Vec::new()));
    }
}
