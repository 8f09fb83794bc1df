//! Tests of the storage role through its public interface.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod compression;
mod corruption;
mod doubles;
mod expired_shards;
mod feeds;
mod follower_reads;
mod idempotence;
mod limits;
mod maintenance;
mod overlap;
mod plaintext;
mod puts;
mod reads;
mod retention;
mod routing;
mod running_time;
mod seals;
mod space;
mod splits;
mod transport;
mod world;
