//! Backup and restore (docs/internals/adr/0019-backup.md).
//!
//! A command runs a [`Job`], which moves data between a [`Repository`] and one node. That node's [`BackupService`]
//! forwards each call to the leader of the group concerned. Nodes never connect to the repository.
//!
//! Start with `create.rs` and `restore.rs`. The objects are described in docs/internals/formats/backup.md.

mod call;
mod create;
mod error;
mod job;
mod location;
mod manifest;
mod prune;
mod repository;
mod restore;
mod service;

#[cfg(test)]
mod tests;

pub use create::Created;
pub use error::BackupError;
pub use job::{Job, Node};
pub use location::{S3Credentials, S3Options};
pub use manifest::Summary;
pub use repository::Repository;
pub use restore::{RestoreOptions, Restored};
pub use service::{BackupService, CallFailed};
