//! Implements the Kinesis service by routing: names to streams, hash keys to shards, and shards to replication groups.
//! It also authorizes calls and encrypts records.
//!
//! The gateway keeps no durable state. Storage nodes enforce the rules of a shard, and the catalog those of streams.
//!
//! Start with `service.rs`, which maps operations to handlers, then `records/put_records.rs` for the write path.
//!
//! A label such as I12 names an invariant in docs/guarantees.md. One such as D5 names a design principle in
//! docs/internals/README.md.

mod account;
mod attachments;
mod audit;
mod authorization;
mod browse;
mod call_rates;
mod consumers;
mod convert;
mod coordination;
mod delivery;
mod dry_run;
mod encryption;
mod gateway;
mod groups;
mod monitoring;
mod policies;
mod queue_records;
mod records;
mod refresh;
mod resolve;
mod service;
mod shard_calls;
mod streams;
mod tags;
mod target;
mod tier;
mod tokens;
mod top_keys;
mod trim;

#[cfg(test)]
mod tests;

pub use authorization::{AllowAll, AuthorizedGateway, Identities, Identity, served_actions};
pub use call_rates::{CallsPerSecond, NoCallRate};
pub use delivery::{ChannelHandle, ChannelRead};
pub use encryption::record_format::data_key_of;
pub use gateway::{Gateway, GatewayOptions};
pub use records::merging::MergeOptions;
pub use tags::rules::is_valid_tag;
