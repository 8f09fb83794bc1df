//! The services of `anabranch.v1`. A handler parses its request, calls the backend and encodes the result.
//!
//! `build.rs` implements each service's trait for [`Call`]. The method `Streams/SplitShard` calls the handler
//! `streams::split_shard`. A unary handler takes the message, and returns a message or a [`Response`] with metadata. A
//! streaming handler takes the whole [`Request`], and returns a [`StreamResult`].

mod account;
mod channels;
mod consumer_groups;
mod consumers;
mod queue_records;
mod queues;
mod records;
mod resources;
mod stream_settings;
mod stream_storage;
mod streams;
mod tier;
mod trim;

use crate::call::Call;
use crate::streaming::{ResponseStream, StreamResult};
use anabranch_proto::v1;
use tonic::{Request, Response, Status};

include!(concat!(env!("OUT_DIR"), "/services.rs"));
