//! A TCP proxy that injects network faults between nodes: delay, limited bandwidth, stalls, one-way and two-way cuts,
//! and resets.
//!
//! It preserves TCP semantics: bytes arrive complete and in order, or the connection is reset. It does not parse any
//! protocol. Start reading at [`command`].
#![allow(clippy::disallowed_methods, reason = "a standalone tool that uses real time and spawns its own tasks")]

pub mod command;
mod connection;
pub mod link;
mod links;
mod pacing;
mod proxy;
mod pump;
mod source;

pub use proxy::{CommandResult, Proxy};
