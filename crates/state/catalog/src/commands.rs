//! The table of commands. Each command has a file with its fields, its errors and its effect.
//!
//! To add a command, write its file with the macros of `declare`. Then add its module, its export and its row here.
//! `checks` has the checks that commands share.

mod abort_reshard;
mod activate_stream;
mod add_replica;
mod begin_delete_stream;
mod begin_delete_stream_by_uid;
mod begin_reshard;
mod bootstrap;
mod cancel_restore;
mod checks;
mod commit_reshard;
mod continue_scaling;
mod create_attachment;
mod create_coordination_group;
mod create_group;
mod create_on_demand_stream;
mod create_stream;
mod create_stream_with_settings;
mod declare;
mod delete_attachment;
mod demote_replica;
mod deregister_consumer;
mod describe_node;
mod finish_delete_stream;
mod finish_retention;
mod finish_scaling;
mod forget_replica;
mod label_node;
mod mark_aged_group;
mod move_replica;
mod pending_drop;
mod promote_replica;
mod rebalance_stream;
mod record_backup;
mod recover;
mod recover_catalog;
mod register_consumer;
mod register_node;
mod register_node_with_roles;
mod register_tagged_consumer;
mod remove_node;
mod remove_policy;
mod remove_replica;
mod remove_shards;
mod replica_joined;
mod replica_left;
mod restore;
mod retire_group;
mod rotate_data_key;
mod rotate_token_key;
mod scale_stream;
mod seal_parents;
mod set_balancing;
mod set_busy_groups;
mod set_distribution;
mod set_node_limits;
mod set_node_state;
mod set_policy;
mod set_retention;
mod set_shard_metrics;
mod set_stream_limits;
mod set_unavailable_groups;
mod split_group;
mod start_stream_encryption;
mod steps;
mod stop_stream_encryption;
mod tag_consumer;
mod tag_stream;
mod tier;
mod trim_stream;
mod untag_stream;
mod update_account_settings;
mod update_attachment;
mod update_max_record_size;
mod update_node;
mod update_shard_count;
mod update_stream_mode;
mod update_warm_throughput;

pub use abort_reshard::*;
pub use activate_stream::*;
pub use add_replica::*;
pub use begin_delete_stream::*;
pub use begin_delete_stream_by_uid::*;
pub use begin_reshard::*;
pub use bootstrap::*;
pub use cancel_restore::*;
pub use commit_reshard::*;
pub use continue_scaling::*;
pub use create_attachment::*;
pub use create_coordination_group::*;
pub use create_group::*;
pub use create_on_demand_stream::*;
pub use create_stream::*;
pub use create_stream_with_settings::*;
pub use delete_attachment::*;
pub use demote_replica::*;
pub use deregister_consumer::*;
pub use describe_node::*;
pub use finish_delete_stream::*;
pub use finish_retention::*;
pub use finish_scaling::*;
pub use forget_replica::*;
pub use label_node::*;
pub use mark_aged_group::*;
pub use move_replica::*;
pub use pending_drop::*;
pub use promote_replica::*;
pub use rebalance_stream::*;
pub use record_backup::*;
pub use recover::*;
pub use recover_catalog::*;
pub use register_consumer::*;
pub use register_node::*;
pub use register_node_with_roles::*;
pub use register_tagged_consumer::*;
pub use remove_node::*;
pub use remove_policy::*;
pub use remove_replica::*;
pub use remove_shards::*;
pub use replica_joined::*;
pub use replica_left::*;
pub use restore::*;
pub use retire_group::*;
pub use rotate_data_key::*;
pub use rotate_token_key::*;
pub use scale_stream::*;
pub use seal_parents::*;
pub use set_balancing::*;
pub use set_busy_groups::*;
pub use set_distribution::*;
pub use set_node_limits::*;
pub use set_node_state::*;
pub use set_policy::*;
pub use set_retention::*;
pub use set_shard_metrics::*;
pub use set_stream_limits::*;
pub use set_unavailable_groups::*;
pub use split_group::*;
pub use start_stream_encryption::*;
pub use steps::StepsError;
pub use stop_stream_encryption::*;
pub use tag_consumer::*;
pub use tag_stream::*;
pub use tier::*;
pub use trim_stream::*;
pub use untag_stream::*;
pub use update_account_settings::*;
pub use update_attachment::*;
pub use update_max_record_size::*;
pub use update_node::*;
pub use update_shard_count::*;
pub use update_stream_mode::*;
pub use update_warm_throughput::*;

use crate::feature_level::{
    AGED_GROUPS_LEVEL, BACKUP_INTERVAL_LEVEL, BACKUP_LEVEL, CATALOG_RECOVERY_LEVEL, CHECKED_TIER_LEVEL,
    CONSUMERS_LEVEL, CONTROL_PLANE_LEVEL, COORDINATION_LEVEL, DECLARED_STREAMS_LEVEL, DELETED_STREAMS_LEVEL,
    DISTRIBUTION_LEVEL, GROUPS_LEVEL, MEMBERSHIP_LEVEL, NODE_LIMITS_LEVEL, OUTAGE_LEVEL, PLACEMENT_LEVEL, QUEUES_LEVEL,
    REBALANCE_LEVEL, RECOVERY_LEVEL, RESHARD_LEVEL, ROLES_LEVEL, SETTINGS_LEVEL, SPLITS_LEVEL, STORAGE_LIMITS_LEVEL,
    STREAM_LIMITS_LEVEL, STREAM_RESTORE_LEVEL, TAGS_LEVEL, TIERING_LEVEL, WHOLE_CALLS_LEVEL,
};

/// How a command is treated when a node runs out of space.
#[derive(PartialEq, Eq)]
enum Priority {
    /// Waits while the disk is full, as puts do. Most client commands have this priority.
    Low,
    /// Proceeds while the disk is full. These commands keep the cluster running, free space or revoke access.
    Normal,
    /// Also uses the reserve of a full log. These commands free space, are needed to start a node and so to flush, or
    /// end a reshard or a split that puts wait for.
    High,
}

/// Derives [`CommandKind`] from the table. A row has the command, its kind byte, its feature level and its priority.
macro_rules! commands {
    ($($kind:ident = $byte:literal, $level:expr, $priority:ident;)*) => {
        /// The second byte of an encoded command.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum CommandKind {
            $(#[doc = concat!("[`", stringify!($kind), "`]")] $kind = $byte,)*
        }

        impl CommandKind {
            /// Every kind, ordered by its byte.
            pub const ALL: [CommandKind; [$($byte),*].len()] = [$(CommandKind::$kind),*];

            /// The lowest feature level at which the command may be in the log (D15).
            pub fn level(self) -> u16 {
                match self {
                    $(CommandKind::$kind => $level,)*
                }
            }

            fn priority(self) -> Priority {
                match self {
                    $(CommandKind::$kind => Priority::$priority,)*
                }
            }

            /// Returns the function that decodes and applies a command of this kind.
            pub(crate) fn handler(self) -> crate::apply::Handler {
                match self {
                    $(CommandKind::$kind => crate::Catalog::run::<$kind>,)*
                }
            }
        }
    };
}

// Kind bytes are stored in the log. Never change or reuse one.
commands! {
    Bootstrap = 1, 1, Normal;
    RegisterNode = 2, 1, Normal;
    UpdateNode = 3, 1, High;
    CreateStream = 4, 1, Normal;
    ActivateStream = 5, 1, Normal;
    BeginDeleteStream = 6, 1, High;
    FinishDeleteStream = 7, 1, High;
    RotateTokenKey = 8, 1, Normal;
    AddReplica = 9, MEMBERSHIP_LEVEL, Normal;
    PromoteReplica = 10, MEMBERSHIP_LEVEL, Normal;
    ReplicaJoined = 11, MEMBERSHIP_LEVEL, Normal;
    RemoveReplica = 12, MEMBERSHIP_LEVEL, Normal;
    ReplicaLeft = 13, MEMBERSHIP_LEVEL, Normal;
    ForgetReplica = 14, MEMBERSHIP_LEVEL, Normal;
    SetNodeState = 15, MEMBERSHIP_LEVEL, Normal;
    DescribeNode = 16, MEMBERSHIP_LEVEL, High;
    RemoveNode = 17, MEMBERSHIP_LEVEL, Normal;
    CreateGroup = 18, GROUPS_LEVEL, Normal;
    BeginReshard = 19, RESHARD_LEVEL, Low;
    UpdateShardCount = 20, RESHARD_LEVEL, Low;
    ContinueScaling = 21, RESHARD_LEVEL, Normal;
    SealParents = 22, RESHARD_LEVEL, Normal;
    CommitReshard = 23, RESHARD_LEVEL, High;
    AbortReshard = 24, RESHARD_LEVEL, High;
    FinishScaling = 25, RESHARD_LEVEL, Normal;
    RemoveShards = 26, RESHARD_LEVEL, Normal;
    TagStream = 27, TAGS_LEVEL, Low;
    UntagStream = 28, TAGS_LEVEL, Low;
    SetRetention = 29, SETTINGS_LEVEL, High;
    FinishRetention = 30, SETTINGS_LEVEL, High;
    UpdateMaxRecordSize = 31, SETTINGS_LEVEL, Low;
    RegisterConsumer = 32, CONSUMERS_LEVEL, Low;
    DeregisterConsumer = 33, CONSUMERS_LEVEL, Normal;
    SetPolicy = 34, CONTROL_PLANE_LEVEL, Low;
    RemovePolicy = 35, CONTROL_PLANE_LEVEL, Normal;
    StartStreamEncryption = 38, CONTROL_PLANE_LEVEL, Low;
    StopStreamEncryption = 39, CONTROL_PLANE_LEVEL, Low;
    RotateDataKey = 40, CONTROL_PLANE_LEVEL, Low;
    CreateOnDemandStream = 42, CONTROL_PLANE_LEVEL, Low;
    UpdateStreamMode = 43, CONTROL_PLANE_LEVEL, Low;
    UpdateWarmThroughput = 44, CONTROL_PLANE_LEVEL, Low;
    SetShardMetrics = 47, CONTROL_PLANE_LEVEL, Low;
    UpdateAccountSettings = 48, CONTROL_PLANE_LEVEL, Low;
    ScaleStream = 49, CONTROL_PLANE_LEVEL, Low;
    RegisterTaggedConsumer = 50, CONTROL_PLANE_LEVEL, Low;
    TagConsumer = 51, CONTROL_PLANE_LEVEL, Low;
    MoveReplica = 52, PLACEMENT_LEVEL, Normal;
    CreateCoordinationGroup = 53, COORDINATION_LEVEL, Normal;
    RegisterNodeWithRoles = 54, ROLES_LEVEL, Normal;
    LabelNode = 55, ROLES_LEVEL, Normal;
    DemoteReplica = 56, ROLES_LEVEL, Normal;
    BeginDeleteStreamByUid = 57, DELETED_STREAMS_LEVEL, High;
    RebalanceStream = 60, REBALANCE_LEVEL, Low;
    SetBusyGroups = 61, REBALANCE_LEVEL, Normal;
    BeginRestore = 63, BACKUP_LEVEL, Low;
    RestoreStream = 64, BACKUP_LEVEL, Low;
    FinishRestore = 65, BACKUP_LEVEL, Normal;
    BeginStreamRestore = 70, STREAM_RESTORE_LEVEL, Low;
    AdoptStream = 71, STREAM_RESTORE_LEVEL, Low;
    CancelRestore = 72, STREAM_RESTORE_LEVEL, High;
    RecordBackup = 73, STREAM_RESTORE_LEVEL, Normal;
    SetUnavailableGroups = 80, OUTAGE_LEVEL, High;
    ActivatePlacedStream = 81, OUTAGE_LEVEL, Normal;
    DeferDrop = 82, OUTAGE_LEVEL, High;
    FinishDrop = 83, OUTAGE_LEVEL, Normal;
    SetNodeLimits = 90, NODE_LIMITS_LEVEL, High;
    SetStreamLimits = 91, STREAM_LIMITS_LEVEL, Normal;
    SetDistribution = 92, DISTRIBUTION_LEVEL, Low;
    CreateAutoStream = 93, DISTRIBUTION_LEVEL, Low;
    CreateAttachment = 95, QUEUES_LEVEL, Low;
    UpdateAttachment = 96, QUEUES_LEVEL, Low;
    DeleteAttachment = 97, QUEUES_LEVEL, High;
    CreateStreamWithSettings = 98, WHOLE_CALLS_LEVEL, Low;
    BeginRecovery = 100, RECOVERY_LEVEL, High;
    SurvivorStopped = 101, RECOVERY_LEVEL, High;
    ResumeGroup = 102, RECOVERY_LEVEL, High;
    BeginSplit = 110, SPLITS_LEVEL, Low;
    CommitSplit = 111, SPLITS_LEVEL, High;
    CancelSplit = 112, SPLITS_LEVEL, High;
    RetireGroup = 113, SPLITS_LEVEL, Normal;
    SetBalancing = 114, SPLITS_LEVEL, Normal;
    SetStreamCap = 120, STORAGE_LIMITS_LEVEL, Normal;
    SetStreamProtection = 121, STORAGE_LIMITS_LEVEL, High;
    TrimStream = 122, STORAGE_LIMITS_LEVEL, High;
    ReportErasure = 123, STORAGE_LIMITS_LEVEL, Normal;
    SetTier = 130, TIERING_LEVEL, High;
    SetLocalRetention = 131, TIERING_LEVEL, High;
    SweepTier = 132, TIERING_LEVEL, Normal;
    BorrowTier = 133, TIERING_LEVEL, Normal;
    MarkAgedGroup = 135, AGED_GROUPS_LEVEL, Normal;
    LeaveTier = 136, CHECKED_TIER_LEVEL, Normal;
    TakeGeneration = 137, CHECKED_TIER_LEVEL, Normal;
    NoteTierFolders = 138, CHECKED_TIER_LEVEL, Normal;
    RecoverCatalog = 139, CATALOG_RECOVERY_LEVEL, High;
    SetBackupInterval = 147, BACKUP_INTERVAL_LEVEL, Normal;
    BeginDeleteUnchangedStream = 148, DECLARED_STREAMS_LEVEL, High;
}

impl CommandKind {
    /// Whether the command waits while the disk is full.
    pub fn waits_for_disk_space(self) -> bool {
        self.priority() == Priority::Low
    }

    /// Whether the command may use the reserve of a full log.
    pub fn uses_log_reserve(self) -> bool {
        self.priority() == Priority::High
    }

    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == byte)
    }
}
