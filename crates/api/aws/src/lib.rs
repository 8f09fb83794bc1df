//! The Kinesis Data Streams wire protocol: JSON, CBOR and event streams.
//!
//! [`KinesisService`] parses and validates an authenticated request, calls one method of
//! [`anabranch_service::Kinesis`] and encodes the result. Connections, limits and signatures belong to
//! `anabranch-http`, and the rules about streams belong to the gateway.
//!
//! Start with `service.rs`, then read `checks.rs` and one subject in `kinesis/`.

mod cbor;
mod checks;
mod encoding;
mod errors;
mod event_stream;
mod invocation;
pub mod kinesis;
mod model;
mod service;
#[cfg(test)]
mod tests;

pub use encoding::{Encoded, Encoding};
pub use event_stream::KCL_EVENT_INTERVAL_DEFAULT;
pub use service::KinesisService;
