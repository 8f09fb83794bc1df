//! A bucket to which a channel writes.

use crate::clients::Clients;
use crate::error::cause;
use crate::options::S3Options;
use anabranch_channel::{BucketCall, BucketClient, Presence};
use anabranch_types::{KmsKeyId, S3Bucket, StorageClass};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use object_store::path::Path;
use object_store::{Attribute, ClientOptions, Error, ObjectStoreExt, PutOptions, RetryConfig};
use std::time::Duration;

const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Enough for a stale connection. The caller reports a longer failure, and tries again.
const RETRIES_MAX: usize = 2;

pub struct Bucket(Clients);

impl Bucket {
    /// The store encrypts the objects with `kms_key`. This reads the system's certificates.
    ///
    /// # Errors
    /// If a setting is invalid.
    pub fn open(s3: &S3Options, bucket: &S3Bucket, kms_key: Option<&KmsKeyId>) -> Result<Self, String> {
        let retry = RetryConfig { max_retries: RETRIES_MAX, retry_timeout: SILENCE_MAX, ..RetryConfig::default() };
        let mut builder = s3.builder(&bucket.name)?.with_retry(retry);
        if let Some(key) = kms_key {
            builder = builder.with_sse_kms_encryption(key.as_str());
        }
        let mut headers = HeaderMap::new();
        // Other stores have no AWS accounts, and no AWS account has the default id.
        if s3.endpoint.is_none() && bucket.owner != anabranch_types::AccountId::DEFAULT {
            let owner = HeaderValue::try_from(bucket.owner.to_string()).expect("digits are a valid header");
            headers.insert("x-amz-expected-bucket-owner", owner);
        }
        let client = ClientOptions::new().with_default_headers(headers);
        Clients::open(builder, client, s3, SILENCE_MAX).map(Bucket)
    }
}

impl BucketClient for Bucket {
    fn put<'a>(&'a self, key: &'a str, body: Bytes, class: StorageClass) -> BucketCall<'a, ()> {
        let mut options = PutOptions::default();
        if class != StorageClass::Standard {
            options.attributes.insert(Attribute::StorageClass, class.as_str().into());
        }
        Box::pin(async move {
            let path = Path::parse(key).map_err(|error| cause(&error))?;
            self.0.put(&path, body.into(), options).await.map_err(|error| cause(&error))
        })
    }

    fn presence<'a>(&'a self, key: &'a str) -> BucketCall<'a, Presence> {
        Box::pin(async move {
            let path = Path::parse(key).map_err(|error| cause(&error))?;
            match self.0.others.head(&path).await {
                Ok(object) => Ok(Presence::Stored { bytes: object.size }),
                Err(Error::NotFound { .. }) => Ok(Presence::Missing),
                Err(Error::PermissionDenied { .. }) => Ok(Presence::Unknown),
                Err(error) => Err(cause(&error)),
            }
        })
    }
}
