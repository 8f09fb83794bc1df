//! The gRPC API: `anabranch.v1`, health and reflection.
//!
//! It authenticates and parses calls, passes them to [`anabranch_service::Kinesis`] and converts the results. Its only
//! rule about streams is that Produce keeps the order of each partition key. Connections, TLS and draining belong to
//! `anabranch-http`.
//!
//! Start with `router.rs`, then read a service in `services/`. `streaming.rs` runs the streaming methods. Produce and
//! Follow have files of their own.

mod admission;
mod auth;
mod backpressure;
mod call;
mod charged_body;
mod element_count;
mod errors;
mod follow;
mod framing;
mod health;
mod metrics;
mod observed_body;
mod options;
mod produce;
mod reflection;
mod request_messages;
mod router;
mod services;
mod streaming;
mod wire;

pub use metrics::describe as describe_metrics;
pub use options::{GrpcLimits, GrpcOptions, GrpcTimeouts};
pub use router::GrpcApi;
