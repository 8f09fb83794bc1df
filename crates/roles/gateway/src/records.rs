//! Operations on records.

mod arrival;
pub(crate) mod cap;
mod compression;
mod distribution;
pub(crate) mod failure_log;
pub(crate) mod get_records;
pub(crate) mod get_shard_iterator;
mod identities;
pub(crate) mod merging;
pub(crate) mod pacing;
pub(crate) mod parking;
mod plaintext;
pub(crate) mod put_record;
pub(crate) mod put_records;
pub(crate) mod resume;
pub(crate) mod route;
pub(crate) mod routes;
pub(crate) mod send;

pub(crate) use get_records::get_records;
pub(crate) use get_shard_iterator::get_shard_iterator;
pub(crate) use put_record::put_record;
pub(crate) use put_records::put_records;
