//! The calls to a bucket. They are injected, so that channels run in the simulator.

use anabranch_types::StorageClass;
use bytes::Bytes;
use std::pin::Pin;

/// Its error is a short text that clients may see.
pub type BucketCall<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send + 'a>>;

/// A call must fail if it stalls.
pub trait BucketClient: Send + Sync {
    /// After an error, the object may exist all the same.
    fn put<'a>(&'a self, key: &'a str, body: Bytes, class: StorageClass) -> BucketCall<'a, ()>;
    fn presence<'a>(&'a self, key: &'a str) -> BucketCall<'a, Presence>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    Stored {
        bytes: u64,
    },
    Missing,
    /// The credentials may not read the bucket.
    Unknown,
}
