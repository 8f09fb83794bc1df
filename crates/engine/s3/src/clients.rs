//! The HTTP clients of one bucket.

use crate::directory::Directory;
use crate::error::is_rejection;
use crate::options::S3Options;
use crate::platform::variable;
use crate::silence::SilenceLimit;
use http::HeaderValue;
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore, PutOptions, PutPayload};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const CHECKSUM_VARIABLE: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";

pub struct Clients {
    /// For all requests except puts.
    pub others: Arc<dyn ObjectStore>,
    /// Adds checksum headers, which S3 defines only for puts.
    with_checksums: Arc<dyn ObjectStore>,
    /// Some compatible stores reject those headers. The signature covers the body without them too.
    omits_checksums: AtomicBool,
    /// Serves the puts, if the location is a directory.
    directory: Option<Directory>,
}

impl Clients {
    pub fn of(store: Arc<dyn ObjectStore>) -> Self {
        Clients {
            with_checksums: Arc::clone(&store),
            others: store,
            omits_checksums: AtomicBool::new(false),
            directory: None,
        }
    }

    pub(crate) fn of_directory(directory: Directory) -> Self {
        let store: Arc<dyn ObjectStore> = Arc::<LocalFileSystem>::clone(&directory.store);
        Clients { directory: Some(directory), ..Clients::of(store) }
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

        let mut headers = client.get_default_headers().cloned().unwrap_or_default();
        headers.insert("x-amz-sdk-checksum-algorithm", HeaderValue::from_static("SHA256"));
        let for_puts = client.clone().with_default_headers(headers);
        let omits = variable(CHECKSUM_VARIABLE).is_some_and(|value| value.eq_ignore_ascii_case("when_required"));
        Ok(Clients {
            with_checksums: build(
                builder.clone().with_checksum_algorithm(Checksum::SHA256).with_client_options(for_puts),
            )?,
            others: build(builder.with_client_options(client))?,
            omits_checksums: AtomicBool::new(omits),
            directory: None,
        })
    }

    pub(crate) fn below(self, prefix: &Path) -> Self {
        let prefixed = |store| Arc::new(PrefixStore::new(store, prefix.clone()));
        Clients { others: prefixed(self.others), with_checksums: prefixed(self.with_checksums), ..self }
    }

    /// Creates or replaces an object. If the store accepts it only with a checksum, all later puts have one.
    ///
    /// # Errors
    /// The store's. If it rejects both forms, that of the form without a checksum.
    pub async fn put(&self, path: &Path, payload: PutPayload, options: PutOptions) -> object_store::Result<()> {
        if let Some(directory) = &self.directory {
            return directory.put(path, payload).await;
        }
        if !self.omits_checksums.load(Ordering::Relaxed) {
            return self.with_checksums.put_opts(path, payload, options).await.map(drop);
        }
        let rejection = match self.others.put_opts(path, payload.clone(), options.clone()).await {
            Err(error) if is_rejection(&error) => error,
            result => return result.map(drop),
        };

        // A bucket with Object Lock rejects a put without a checksum. Source: PutObject in the S3 API reference.
        self.with_checksums.put_opts(path, payload, options).await.map_err(|_| rejection)?;
        self.omits_checksums.store(false, Ordering::Relaxed);
        Ok(())
    }
}
