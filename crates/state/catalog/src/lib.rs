//! The metadata state machine: the cluster's nodes, groups, streams and shards, and their placement (D5, D11).
//!
//! The metadata group replicates commands. Each replica applies them with [`Catalog::apply`], stores the resulting
//! [`RowMutation`]s, and restores its state with [`Catalog::load`]. Gateways route by a [`ShardMap`] snapshot.
//!
//! The crate is pure: it has no I/O, clock or randomness. It only records pending work, in [`Catalog::unfinished`] and
//! [`ReplicaState`]. The controllers in `anabranch-metadata` perform that work.
//!
//! Start with the table in `commands.rs`, then `commands/create_stream.rs`.
//!
//! A label such as I12 names an invariant in docs/guarantees.md. One such as D5 names a design principle in
//! docs/internals/README.md.

mod account;
mod apply;
mod catalog;
mod check;
mod cluster;
mod codec;
mod command;
mod commands;
mod edit;
mod erasure;
mod feature_level;
mod group_changes;
mod image;
pub mod limits;
mod outage;
mod placement;
mod recent;
mod recorded;
mod recovery;
mod restore;
mod rows;
mod salvage;
mod shard_map;
mod stream;

#[cfg(test)]
mod tests;
mod tier;

pub use account::{Account, COMMITMENT_DURATION_MIN, Commitment};
pub use catalog::{Catalog, Unfinished};
pub use check::Violation;
pub use cluster::Cluster;
pub use cluster::group::{Group, Replacement, Replica, ReplicaState};
pub use cluster::node::{InvalidAddress, InvalidNodeName, InvalidZone, Node, NodeAddresses, NodeName, NodeState, Zone};
pub use cluster::roles::{NodeRole, NodeRoles, UnknownRole};
pub use cluster::token_key::{KeyLookup, TokenKey, TokenKeys, TokenSecret};
pub use codec::DecodeError;
pub use command::{COMMAND_VERSION, Command, UnknownCommand, check_level, kind_of};
pub use commands::*;
pub use erasure::{Erasure, PendingErasure};
pub use feature_level::{
    BACKLOG_LEVEL, BACKUP_LEVEL, CATALOG_RECOVERY_LEVEL, CHECKED_TIER_LEVEL, COMPRESSED_BACKUP_LEVEL,
    DISTRIBUTION_LEVEL, EXPLICIT_OPERATORS_LEVEL, FEATURE_LEVEL, FORGET_SHARDS_LEVEL, GROUP_PER_NODE_LEVEL, LEVEL_MIN,
    MACHINES_LEVEL, PEER_ENCRYPTION_LEVEL, QUEUES_LEVEL, REPAIR_LEVEL, RESTORE_GAP_LEVEL, SCALE_IN_LEVEL, SPLITS_LEVEL,
    STORAGE_LIMITS_LEVEL, STREAM_RESTORE_LEVEL, TIERING_LEVEL, UPGRADE_ADVICE,
};
pub use group_changes::{CancelledSplits, GroupSplit};
pub use image::Image;
pub use placement::{Balancer, Lasting, LeaderBalancer, REPLICAS_PER_NODE_MAX, ShardUsage, Thresholds};
pub use placement::{Diagnosis, ReplicaCondition, avoidable_zone_majorities};
pub use placement::{GroupUsage, Usage, busy_groups, pending_groups, plan_with, rebalance_moves};
pub use placement::{
    LeaderMove, PlacementOptions, ReplicaFault, Step, has_pairs, members_needed, members_possible, members_wanted, plan,
};
pub use placement::{PlanTime, coordination_step, remaining_moves, shards_to_split};
pub use recorded::Recorded;
pub use recovery::{CatalogRecovery, GroupRecovery, IssuedIds, LogEnd, RecoveryStage};
pub use restore::{RESTORE_REMEDY, Restore, RestoreStage};
pub use rows::RowMutation;
pub use rows::load::LoadError;
pub use shard_map::{COPIES, ShardMap, StreamPage};
pub use stream::attachment::{Attachment, AttachmentSettings};
pub use stream::capacity::Distribution;
pub use stream::consumer::{Consumer, ConsumerChanged};
pub use stream::encryption::{ActiveKey, StreamKey};
pub use stream::listing::{FutureTimestamp, ShardFilter, ShardList};
pub use stream::policy::ResourcePolicy;
pub use stream::rebalance::ShardMove;
pub use stream::reshard::{ReshardBegun, ReshardStep, Round, RoundStage, Scaling};
pub use stream::retention::RetentionChanges;
pub use stream::scaling::scaling_steps;
pub use stream::scaling_rules::ScalingRules;
pub use stream::shard::{Closed, Parents, Shard};
pub use stream::{Stream, StreamMap, StreamStatus};
pub use tier::{TierFolder, TierGarbage, TierSettings, Tiering};
