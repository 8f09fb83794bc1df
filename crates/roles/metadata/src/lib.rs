//! The metadata role: the replicated catalog, and the controllers that act on it.
//!
//! This crate proposes catalog commands, publishes the resulting view to gateways, and drives multi-step changes such
//! as creating, resharding and deleting streams. It does not define what a command means (the catalog crate does), and
//! it stores no records.
//!
//! Start with [`Metadata`]. `create_stream.rs` shows a typical multi-step change, and `controllers/` holds the
//! background tasks.

mod announce;
mod bootstrap;
mod controllers;
mod create_stream;
mod delete_stream;
mod error;
mod forming;
mod joining;
mod machine;
mod metadata;
mod metrics;
mod propose;
mod recovery;
mod set_retention;

pub use announce::{NotAMember, announce, announce_label, announce_limits};
pub use bootstrap::FirstNode;
pub use error::MetadataError;
pub use forming::ListedPeers;
pub use joining::Joining;
pub use machine::{CatalogMachine, CatalogStore, OpenError};
pub use metadata::{Metadata, MetadataService};
pub use metrics::describe;
pub use recovery::catalog::{CatalogPlan, CatalogRecoverer, CatalogRequest, latest_catalog};
pub use recovery::{RecoveryPlanner, RecoveryRejected};
