//! Serves the service trait by routing: names to streams, hash keys to shards, shards to the
//! groups that hold them. It keeps no state of its own.
//!
//! Rules of single shards are the storage role's; rules of the catalog the metadata role's.

mod account;
mod authorization;
mod call_rates;
mod consumers;
mod convert;
mod encryption;
mod gateway;
mod monitoring;
mod policies;
mod records;
mod refresh;
mod resolve;
mod service;
mod streams;
mod tags;
mod target;
mod tokens;

#[cfg(test)]
mod tests;

pub use authorization::{AllowAll, AuthorizedGateway, Identities, Identity};
pub use call_rates::{CallsPerSecond, NoCallRate};
pub use consumers::Subscription;
pub use gateway::{Gateway, GatewayOptions};
