//! A bucket to which a channel writes.

use crate::clients::Clients;
use crate::error::{cause, code};
use crate::options::S3Options;
use anabranch_channel::{BucketCall, BucketClient, Presence};
use anabranch_types::{KmsKeyId, S3Bucket, StorageClass};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use object_store::path::Path;
use object_store::{Attribute, ClientOptions, Error, ObjectStoreExt, PutOptions, RetryConfig};
use parking_lot::Mutex;
use std::time::Duration;

const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Enough for a stale connection. The caller reports a longer failure, and tries again.
const RETRIES_MAX: usize = 2;

pub struct Bucket {
    clients: Clients,
    /// The code of the last failure that was logged.
    logged: Mutex<String>,
}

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
        Ok(Bucket { clients: Clients::open(builder, client, s3, SILENCE_MAX)?, logged: Mutex::default() })
    }

    /// Returns only the code. The channel's owner sees it, and the store's message can name the operator's role.
    fn failed(&self, error: &Error) -> String {
        let code = code(error);
        let reason = cause(error);
        if reason != code && std::mem::replace(&mut *self.logged.lock(), code.clone()) != code {
            tracing::warn!(reason, "the bucket of a channel has rejected a request");
        }
        code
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
            self.clients.put(&path, body.into(), options).await.map_err(|error| self.failed(&error))
        })
    }

    fn presence<'a>(&'a self, key: &'a str) -> BucketCall<'a, Presence> {
        Box::pin(async move {
            let path = Path::parse(key).map_err(|error| cause(&error))?;
            match self.clients.others.head(&path).await {
                Ok(object) => Ok(Presence::Stored { bytes: object.size }),
                Err(Error::NotFound { .. }) => Ok(Presence::Missing),
                Err(Error::PermissionDenied { .. }) => Ok(Presence::Unknown),
                Err(error) => Err(self.failed(&error)),
            }
        })
    }
}
