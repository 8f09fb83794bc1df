//! Snapshot transfer from a leader to replicas that need purged entries (D3, D4).
//!
//! The leader creates one copy for all receivers (`outgoing`, `checkpoint`) and offers it (`sending`). A receiver pulls
//! it (`incoming`, `pull`), verifies every byte (`manifest`) and keeps its progress across interruptions and restarts
//! (`staging`). It passes the complete snapshot to openraft and the machine.
//!
//! A machine with [`crate::Pages`] pulls only the pages that it lacks (`page_pull`). Other machines, and replicas of
//! builds without pages, pull all files of a checkpoint.

mod catch_up;
mod checkpoint;
mod cleanup;
mod config;
mod incoming;
mod manifest;
mod message;
mod outgoing;
mod page_message;
mod page_pull;
mod pull;
mod rate_limit;
#[cfg(feature = "fuzzing")]
mod reencode;
mod sending;
mod space;
mod staging;

pub(crate) use cleanup::clear;
pub use config::{SnapshotOptions, Snapshots};
pub(crate) use incoming::Incoming;
#[cfg(feature = "fuzzing")]
pub(crate) use manifest::reencode as reencode_manifest;
pub(crate) use message::{decode_fetch, decode_offer, fetch_response, offer_response};
pub(crate) use outgoing::Outgoing;
pub(crate) use page_message::{decode_page_fetch, is_page_fetch, page_response};
#[cfg(feature = "fuzzing")]
pub(crate) use reencode::{reencode_fetch, reencode_offer, reencode_offer_response, reencode_page_fetch};
pub(crate) use sending::SendError;
pub use space::ReservedSpace;
