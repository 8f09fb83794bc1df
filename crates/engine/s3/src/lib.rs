//! Clients of S3-compatible stores. Opening one sends no request.

mod bucket;
mod clients;
mod options;
mod silence;

pub use bucket::Bucket;
pub use clients::Clients;
pub use object_store::aws::AwsCredentialProvider;
pub use options::{S3Credentials, S3Options, instance_credentials};
