//! Backup and restore (docs/internals/design/backup.md).
//!
//! A command runs a [`Job`], which moves data between a [`Repository`] and one node. That node's [`BackupService`]
//! forwards each call to the leader of the group concerned. Nodes never connect to the repository.
//!
//! The public functions return boxed futures, because every crate that awaits an unboxed one compiles it again.
//!
//! Start with `create.rs` and `restore.rs`. The objects are described in docs/internals/formats/backup.md.

mod bounds;
mod budget;
mod call;
mod continuous;
mod create;
mod divergence;
mod error;
mod expiring;
mod forerunner;
mod gap;
mod history;
mod import;
mod inventory;
mod job;
mod last_backup;
mod lock;
mod manifest;
mod node;
mod outage;
mod ownership;
mod prune;
mod queues;
mod references;
mod refill;
mod repository;
mod restore;
mod restored_mark;
mod salvage;
mod segment;
mod service;
mod upload;
mod verify;

#[cfg(test)]
mod tests;

pub use anabranch_s3::{S3Credentials, S3Options};
pub use create::{CreateOptions, Created};
pub use error::{BackupError, Fault};
pub use gap::{Gap, ShardGap};
pub use job::Job;
pub use manifest::{MissingRange, Summary};
pub use node::Node;
pub use prune::{Keep, PruneOptions, Pruned};
pub use references::{Adopted, Losses, TierReferences, adopt_tier, lost_borrowed_records};
pub use repository::Repository;
pub use restore::{Cancelled, RestoreOptions, Restored, cancel_restore};
pub use restored_mark::{REMOVED_FILE, RestoredMark};
pub use salvage::{Salvaged, ShardEnd, Source, Survivors};
pub use service::{BackupService, CallFailed};
pub use verify::{CorruptObject, Verified};
