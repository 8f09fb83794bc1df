//! A bucket to which a channel writes.

use crate::clients::Clients;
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
const CAUSE_CHARS_MAX: usize = 200;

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
            self.0.puts.put_opts(&path, body.into(), options).await.map(drop).map_err(|error| cause(&error))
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

/// The innermost error. Of an XML response it keeps only the code, because the rest can repeat the signed request.
pub(crate) fn cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let text = error.to_string();
    let text = text.split_once("<Code>").map_or(text.as_str(), |(_, code)| code);
    let text: String = text.chars().take_while(|c| *c != '<' && !c.is_control()).take(CAUSE_CHARS_MAX).collect();
    text.trim_end_matches([':', ' ']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause_of(text: &str) -> String {
        cause(&Error::Generic { store: "S3", source: text.into() })
    }

    #[test]
    fn an_xml_error_shows_its_code_but_not_the_signed_request() {
        let response = "403 Forbidden: <?xml version=\"1.0\"?>\n<Error><Code>SignatureDoesNotMatch</Code>\
                        <CanonicalRequest>x-amz-security-token:secret</CanonicalRequest></Error>";
        assert_eq!(cause_of(response), "SignatureDoesNotMatch");
    }

    #[test]
    fn any_other_error_shows_one_short_line_without_markup() {
        assert_eq!(cause_of("502 Bad Gateway: <html>the proxy's page</html>"), "502 Bad Gateway");
        assert_eq!(cause_of("connection refused\nsecond line"), "connection refused");
        assert_eq!(cause_of(&"é".repeat(1000)), "é".repeat(CAUSE_CHARS_MAX));
    }
}
