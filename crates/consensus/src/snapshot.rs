//! Snapshots on their way from a leader to replicas that lack purged entries (D3, D4).
//!
//! The leader makes one copy for all of them (`outgoing`, `checkpoint`) and offers it (`sending`);
//! a receiver pulls it (`incoming`, `pull`), checks every byte (`manifest`), keeps what it has over
//! breaks and restarts (`staging`), and hands it to openraft and the machine when it is complete.

mod checkpoint;
mod cleanup;
mod config;
mod incoming;
mod manifest;
mod message;
mod outgoing;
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
#[cfg(feature = "fuzzing")]
pub(crate) use reencode::{reencode_fetch, reencode_offer, reencode_offer_response};
pub(crate) use sending::SendError;
pub use space::ReservedSpace;
