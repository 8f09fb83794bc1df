//! The Kinesis service, independent of any wire format: its operations, requests, responses and errors.
//!
//! The API frontends (`aws-api`, `grpc-api`) decode a request, call one method of [`Kinesis`] and encode the result.
//! The gateway implements the trait. This crate has no rules about streams and does no I/O.
//!
//! Start with the table of operations in `operations.rs`.

mod account;
mod attachments;
pub mod audit;
mod browse;
mod cloudwatch;
mod consumer_groups;
mod consumers;
mod context;
mod delivery;
mod dry_run;
mod encryption;
mod error;
pub mod messages;
mod monitoring;
mod operations;
mod policies;
mod queue_records;
mod records;
mod resource_arn;
mod routes;
mod secret_key;
mod service;
mod sessions;
mod stream_selector;
mod stream_storage;
mod streams;
mod tables;
mod tags;
#[cfg(feature = "testing")]
pub mod testing;
mod tier;
mod top_keys;
mod trim;

pub use account::*;
pub use attachments::*;
pub use browse::*;
pub use cloudwatch::*;
pub use consumer_groups::*;
pub use consumers::*;
pub use context::{AuthMethod, Numbering, Origin, Principal, RequestContext, user_name};
pub use delivery::{ChannelDelivery, ChannelDescription};
pub use dry_run::DryRun;
pub use encryption::*;
pub use error::{ApiError, ErrorCode};
pub use monitoring::*;
pub use operations::Operation;
pub use policies::*;
pub use queue_records::*;
pub use records::*;
pub use resource_arn::ResourceArn;
pub use routes::{Route, Routes};
pub use secret_key::SecretKey;
pub use service::{Call, Kinesis, Subscription};
pub use sessions::{AssumeError, AssumeRole, Grant, RoleService, Session, expired_token};
pub use stream_selector::StreamSelector;
pub use stream_storage::*;
pub use streams::*;
pub use tables::*;
pub use tags::*;
pub use tier::*;
pub use top_keys::*;
pub use trim::*;
