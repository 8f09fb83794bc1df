//! One file for each area of the broker.

pub mod aws;
pub mod catalog;
pub mod cloudwatch;
pub mod consensus;
pub mod dynamodb;
pub mod gateway;
pub mod grpc;
pub mod master_keys;
pub mod peer;
pub mod policies;
pub mod shard;
pub mod tools;
pub mod values;
pub mod walog;
