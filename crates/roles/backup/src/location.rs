//! Opens the store that a location names: a directory, or `s3://BUCKET/PREFIX`.

use crate::error::BackupError;
use http::{HeaderName, HeaderValue};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore};
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use std::time::Duration;

/// How long one request may take. An object has tens of megabytes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a response may stall.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// The settings by which a platform supplies credentials. Each is read from its name in upper case. The variables of
/// static keys are not among them, because they hold the cluster's credentials.
const PLATFORM_SETTINGS: [AmazonS3ConfigKey; 7] = [
    AmazonS3ConfigKey::WebIdentityTokenFile,
    AmazonS3ConfigKey::RoleArn,
    AmazonS3ConfigKey::RoleSessionName,
    AmazonS3ConfigKey::StsEndpoint,
    AmazonS3ConfigKey::ContainerCredentialsRelativeUri,
    AmazonS3ConfigKey::ContainerCredentialsFullUri,
    AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
];

/// The settings of an S3-compatible store. A directory ignores them.
#[derive(Default)]
pub struct S3Options {
    /// The store's URL. `None` is Amazon S3.
    pub endpoint: Option<String>,
    /// The signing region.
    pub region: String,
    /// How requests are signed.
    pub credentials: S3Credentials,
}

/// The credentials for an S3-compatible store. It has no `Debug`, which keeps the secret out of logs.
#[derive(Default)]
pub enum S3Credentials {
    /// Opening the store fails.
    #[default]
    Missing,
    /// Static keys.
    Keys {
        id: String,
        secret: String,
        /// The session token of temporary keys.
        token: Option<String>,
    },
    /// From web identity, the container's credential service or the instance metadata service.
    Instance,
}

/// The clients of one store.
pub(crate) struct Clients {
    /// Adds headers that S3 defines only for puts.
    pub puts: Arc<dyn ObjectStore>,
    pub others: Arc<dyn ObjectStore>,
}

impl Clients {
    pub fn of(store: Arc<dyn ObjectStore>) -> Self {
        Clients { puts: Arc::clone(&store), others: store }
    }
}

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
    for (what, name) in [("bucket name", bucket), ("S3 region", s3.region.as_str())] {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)) {
            return Err(format!("{name:?} is not a valid {what}"));
        }
    }
    let prefix = Path::parse(prefix).map_err(|error| format!("{prefix:?} is not a valid prefix: {error}"))?;
    let mut client = ClientOptions::new().with_timeout(REQUEST_TIMEOUT).with_read_timeout(READ_TIMEOUT);
    // Not every compatible store has bulk deletes.
    let mut builder = AmazonS3Builder::new().with_bucket_name(bucket).with_disable_bulk_delete(true);
    if let Some(endpoint) = &s3.endpoint {
        let uri = endpoint.parse::<http::Uri>().ok().filter(|uri| uri.host().is_some_and(|host| !host.is_empty()));
        let scheme = uri.as_ref().and_then(http::Uri::scheme_str).filter(|scheme| ["http", "https"].contains(scheme));
        let scheme =
            scheme.ok_or_else(|| format!("--s3-endpoint must be an http:// or https:// URL (got {endpoint:?})"))?;
        (client, builder) = (client.with_allow_http(scheme == "http"), builder.with_endpoint(endpoint));
    }
    let builder = with_credentials(builder.with_region(&s3.region), &s3.credentials)?;
    let build = |builder: AmazonS3Builder| match builder.build() {
        Ok(store) => Ok(Arc::new(PrefixStore::new(store, prefix.clone()))),
        Err(error) => Err(format!("cannot create the S3 client: {error}")),
    };
    // A bucket with Object Lock rejects a put without a checksum. Source: PutObject in the S3 API reference.
    let algorithm = (HeaderName::from_static("x-amz-sdk-checksum-algorithm"), HeaderValue::from_static("SHA256"));
    let for_puts = client.clone().with_default_headers([algorithm].into_iter().collect());
    let puts = build(builder.clone().with_checksum_algorithm(Checksum::SHA256).with_client_options(for_puts))?;
    Ok(Clients { puts, others: build(builder.with_client_options(client))? })
}

/// A builder without keys queries the instance metadata service, so only [`S3Credentials::Instance`] may return one.
fn with_credentials(builder: AmazonS3Builder, credentials: &S3Credentials) -> Result<AmazonS3Builder, String> {
    match credentials {
        S3Credentials::Missing => Err("the S3 store needs credentials: set ANABRANCH_S3_ACCESS_KEY_ID and \
                                       ANABRANCH_S3_SECRET_ACCESS_KEY, or pass --s3-instance-credentials"
            .to_owned()),
        S3Credentials::Keys { id, secret, token } => {
            if !token.iter().chain([id]).all(|text| text.bytes().all(|byte| byte.is_ascii_graphic())) {
                return Err("the S3 access key ID or session token has a space or an invalid character".to_owned());
            }
            let builder = builder.with_access_key_id(id).with_secret_access_key(secret);
            Ok(token.iter().fold(builder, |builder, token| builder.with_token(token)))
        }
        S3Credentials::Instance => Ok(PLATFORM_SETTINGS.into_iter().fold(builder, |builder, key| {
            let name: &str = key.as_ref();
            match std::env::var(name.to_ascii_uppercase()) {
                Ok(value) if !value.is_empty() => builder.with_config(key, value),
                _ => builder,
            }
        })),
    }
}
