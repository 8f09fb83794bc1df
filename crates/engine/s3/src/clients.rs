//! The HTTP clients of one bucket.

use crate::options::S3Options;
use crate::silence::SilenceLimit;
use http::HeaderValue;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::{ClientOptions, ObjectStore};
use std::sync::Arc;
use std::time::Duration;

const CHECKSUM_VARIABLE: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";

pub struct Clients {
    /// Adds headers that S3 defines only for puts.
    pub puts: Arc<dyn ObjectStore>,
    pub others: Arc<dyn ObjectStore>,
}

impl Clients {
    pub fn of(store: Arc<dyn ObjectStore>) -> Self {
        Clients { puts: Arc::clone(&store), others: store }
    }

    /// Completes a builder of `s3`. A request fails after `silence_max` without progress.
    /// This reads the system's certificates.
    ///
    /// # Errors
    /// A message with the cause.
    pub fn open(
        builder: AmazonS3Builder,
        client: ClientOptions,
        s3: &S3Options,
        silence_max: Duration,
    ) -> Result<Self, String> {
        let builder = builder.with_http_connector(SilenceLimit(silence_max));
        let client = client.with_timeout_disabled().with_allow_http(s3.has_scheme("http"));
        let build = |builder: AmazonS3Builder| match builder.build() {
            Ok(store) => Ok(Arc::new(store)),
            Err(error) => Err(format!("cannot create the S3 client: {error}")),
        };
        if !sends_checksums()? {
            return Ok(Clients::of(build(builder.with_client_options(client))?));
        }

        // A bucket with Object Lock rejects a put without a checksum. Source: PutObject in the S3 API reference.
        let mut headers = client.get_default_headers().cloned().unwrap_or_default();
        headers.insert("x-amz-sdk-checksum-algorithm", HeaderValue::from_static("SHA256"));
        let for_puts = client.clone().with_default_headers(headers);
        let puts = build(builder.clone().with_checksum_algorithm(Checksum::SHA256).with_client_options(for_puts))?;
        Ok(Clients { puts, others: build(builder.with_client_options(client))? })
    }
}

/// Some compatible stores reject the checksum headers. The signature covers the body without them too.
fn sends_checksums() -> Result<bool, String> {
    let value = std::env::var_os(CHECKSUM_VARIABLE).unwrap_or_default();
    match value.to_ascii_lowercase().to_str() {
        Some("" | "when_supported") => Ok(true),
        Some("when_required") => Ok(false),
        _ => Err(format!("{CHECKSUM_VARIABLE} must be when_supported or when_required (got {value:?})")),
    }
}
