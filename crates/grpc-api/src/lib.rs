//! The gRPC door: `anabranch.v1` on the port of the AWS door, with health and reflection.
//!
//! Parses, authenticates, calls methods of [`anabranch_api::Kinesis`] and prints. No rule about
//! streams lives here, but for one: a produce stream keeps the order of each key. Connections, TLS,
//! pages and the drain are the AWS door's (`other_calls.rs` there).

mod auth;
mod call;
mod charged_body;
mod errors;
mod follow;
mod health;
mod message_lengths;
mod metrics;
mod observed_body;
mod options;
mod produce;
mod reflection;
mod router;
mod services;
mod streaming;
mod subscribe;
mod wire;

pub use options::{GrpcLimits, GrpcOptions, GrpcTimeouts};
pub use router::GrpcApi;
