//! Invokes a Lambda handler with the records of a stream, like an event source mapping (docs/reference/trigger.md).
//!
//! The [`Trigger`] is a worker of a consumer group. For each lease, `shard` reads records into a `backlog`, which
//! decides the batches and the checkpoint. `delivery` passes each batch to the `handler`, or to `discards`.

#![allow(clippy::disallowed_methods, reason = "a trigger never runs in the simulator, so it uses Tokio directly")]

mod backlog;
mod config;
mod delivery;
mod discards;
mod event;
mod expiry;
mod filter;
mod handler;
mod invoke_api;
mod metrics;
mod response;
mod shard;
mod trigger;

pub use config::{Batching, Config, Target};
pub use filter::Filter;
pub use trigger::{StartError, Trigger};
