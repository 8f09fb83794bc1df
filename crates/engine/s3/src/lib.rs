//! Clients of S3-compatible stores. Opening one sends no request.

mod bucket;
mod clients;
mod directory;
mod error;
mod location;
mod options;
mod platform;
mod silence;
mod tier;

pub use bucket::Bucket;
pub use clients::Clients;
pub use error::StoreError;
pub use location::{Location, LocationError};
pub use object_store::aws::AwsCredentialProvider;
pub use options::{S3Credentials, S3Options, instance_credentials};
pub use tier::{TierRequest, TierStore, open_tier};
