//! The metadata state machine: who belongs to the cluster, which groups exist, which streams
//! and shards there are and which group holds each (D5, D11).
//!
//! Pure: no I/O, clock or randomness. The metadata group replicates commands; every replica
//! applies them with [`Catalog::apply`], stores the [`RowMutation`]s that come back, and finds
//! the same state again with [`Catalog::load`]. Gateways route by a [`ShardMap`] snapshot.
//! Walking a stream through its life (making shards known to groups, splitting and merging them,
//! dropping them) is the controllers' work, which [`Catalog::unfinished`] tells them; so is walking a replica in or
//! out of its group, which its [`ReplicaState`] tells them.

mod account;
mod apply;
mod catalog;
mod check;
mod cluster;
mod codec;
mod command;
mod commands;
mod edit;
mod feature_level;
pub mod limits;
mod placement;
mod recent;
mod recorded;
mod rows;
mod shard_map;
mod stream;

#[cfg(test)]
mod tests;

pub use account::{Account, COMMITMENT_DURATION_MIN, Commitment};
pub use catalog::{Catalog, Unfinished};
pub use check::Violation;
pub use cluster::Cluster;
pub use cluster::group::{Group, Replacement, Replica, ReplicaState};
pub use cluster::node::{InvalidAddress, InvalidZone, Node, NodeAddresses, NodeState, Zone};
pub use cluster::token_key::{KeyLookup, TokenKey, TokenKeys, TokenSecret};
pub use codec::DecodeError;
pub use command::{COMMAND_VERSION, Command, UnknownCommand, check_level, kind_of};
pub use commands::*;
pub use feature_level::FEATURE_LEVEL;
pub use placement::{LeaderMove, PlacementOptions, ReplicaFault, Step, leader_moves, plan};
pub use recorded::Recorded;
pub use rows::RowMutation;
pub use rows::load::LoadError;
pub use shard_map::{ShardMap, StreamPage};
pub use stream::consumer::{Consumer, ConsumerChanged};
pub use stream::encryption::{ActiveKey, StreamKey};
pub use stream::listing::{FutureTimestamp, ShardFilter, ShardList};
pub use stream::policy::ResourcePolicy;
pub use stream::reshard::{ReshardBegun, ReshardStep, Round, RoundStage, Scaling};
pub use stream::retention::RetentionChanges;
pub use stream::scaling::scaling_steps;
pub use stream::scaling_rules::ScalingRules;
pub use stream::shard::{Closed, Parents, Shard};
pub use stream::{Stream, StreamLimits, StreamMap, StreamStatus};
