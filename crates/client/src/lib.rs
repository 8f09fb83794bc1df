//! An async client for the gRPC API of Anabranch. It needs a Tokio runtime.
//!
//! | type | use |
//! |---|---|
//! | [`Client`] | Connects, signs, fails over, and manages streams |
//! | [`Producer`] | Writes records in batches, in order per partition key |
//! | [`Consumer`] | Reads as a worker of a consumer group, with one [`Lease`] per shard |
//! | [`Reader`] | Reads all shards without a group |
//!
//! The directory `examples` has a complete program for each. Nothing connects until it is needed:
//!
//! ```
//! use anabranch_client::{Client, ClientConfig, Credentials};
//!
//! let mut config = ClientConfig::new(["http://127.0.0.1:4567", "http://127.0.0.1:4569"]);
//! config.credentials = Some(Credentials::new("my-access-key", "my-secret-key"));
//! let client = Client::new(config)?;
//! # Ok::<(), anabranch_client::Error>(())
//! ```
//!
//! # Waiting, cancelling and errors
//!
//! No call takes a deadline. To cancel one, drop its future, for example with [`tokio::time::timeout`].
//!
//! | call | waits | if it is cancelled |
//! |---|---|---|
//! | The methods of [`Client`] | For a response, with retries for 15 s | A change may have been made |
//! | [`Producer::put`] | While the buffer is full | The record is not written |
//! | [`Receipt`], [`Producer::try_flush`] | For the results, with retries for 90 s | The records are still sent |
//! | [`Consumer::next_lease`], [`Lease::next`], [`Reader::next`] | Without a limit | Nothing is lost |
//! | [`Lease::checkpoint`] | Until it is durable, with retries for 15 s | It may have been stored |
//!
//! The times are the defaults. Every failure is an [`Error`], whose [`ErrorKind`] shows what to do. The library has
//! already made the retries that are safe when it returns one.

#![warn(missing_docs)]
#![allow(clippy::disallowed_methods, reason = "a client never runs in the simulator, so it uses Tokio directly")]

mod aggregation;
mod chunks;
mod client;
mod config;
mod connection;
mod consumer;
mod credentials;
mod error;
mod expiry;
mod follower;
mod gaps;
mod kcl;
mod patience;
mod poller;
mod producer;
mod read_metrics;
mod reader;
mod record;
mod role;
mod storage;
mod streams;
mod sts;
mod tier;
mod trim;
mod verify;

/// For the web console and channels. It is not part of the stable API.
#[doc(hidden)]
pub use aggregation::{Ancestry, decode as unpack_aggregate, visit as visit_aggregate};
/// The generated messages and stubs, for [`Client::call`]. They may gain fields, variants and methods in any release, so
/// build a message with `..Default::default()`, and match with `..` or a `_` arm.
pub use anabranch_proto::v1 as proto;
pub use anabranch_types::{Reason, StreamCap};
pub use client::Client;
pub use config::{ClientConfig, node_url};
pub use connection::Connection;
pub use consumer::{Consumer, ConsumerConfig, Event, Lease};
pub use credentials::Credentials;
pub use error::{Error, ErrorKind};
pub use gaps::ExpiryGap;
pub use producer::{Producer, ProducerConfig, ProducerMetrics, Receipt, Receipts, Retry, Stored, UserRecord, Writer};
pub use read_metrics::ReadMetrics;
pub use reader::{Reader, ReaderConfig};
pub use record::{Batch, Position, Record, Start};
pub use role::Role;
pub use storage::StreamStorage;
pub use streams::{group_ref, stream_ref};
pub use tier::{StreamTier, TierRange, TierVerified};
/// The body of a response from [`Connection::send`].
pub use tonic::body::Body;
pub use trim::{ErasingNode, Trim, TrimGap, TrimPoint};
