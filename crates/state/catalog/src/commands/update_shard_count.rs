//! Starts to scale a stream to a number of shards with equal ranges.

use crate::catalog::Catalog;
use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::commands::steps::{StepsError, check_kept};
use crate::edit::Edit;
use crate::feature_level::WHOLE_CALLS_LEVEL;
use crate::stream::daily_quota::blocked_until;
use crate::stream::reshard::{ReshardBegun, ReshardHistory, Scaling};
use crate::stream::scaling::scaling_children;
use crate::stream::scaling_rules::ScalingRules;
use crate::stream::{Stream, StreamMap, StreamStatus};
use anabranch_types::{RequestId, StreamUid, Timestamp};
use std::num::NonZeroU32;

command! {
    /// Proposed for UpdateShardCount. It only records the target. The stream is `Updating` while the reshard controller
    /// runs rounds of splits and merges ([`crate::ContinueScaling`]), until [`crate::FinishScaling`].
    pub struct UpdateShardCount -> Result<ReshardBegun, UpdateShardCountError> {
        pub uid: StreamUid,
        /// The target number of open shards.
        pub target: NonZeroU32,
        /// The proposer's time.
        pub now: Timestamp,
        /// The account's limit of open shards. Intermediate shards may exceed it.
        pub shard_limit: u32,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API reference, UpdateShardCount.
    UpdateShardCountError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The target equals the current count.
        #[error("the stream has {current} open shards")]
        5 => Same {
            /// Open shards of the stream.
            current: u32,
        },
        /// The target is too large a multiple of the current count. AWS allows double.
        #[error("cannot scale up from {current} to {target} shards in one call")]
        6 => Growth {
            /// Open shards of the stream.
            current: u32,
            /// The target number of open shards.
            target: u32,
        },
        /// The target is too small a fraction of the current count. AWS allows half.
        #[error("cannot scale down from {current} to {target} shards in one call")]
        7 => Shrinking {
            /// Open shards of the stream.
            current: u32,
            /// The target number of open shards.
            target: u32,
        },
        /// The target exceeds the absolute limit.
        #[error("the target of {target} shards exceeds the limit of {limit}")]
        8 => TargetLimit {
            /// The target number of open shards.
            target: u32,
            /// The highest allowed target.
            limit: u32,
        },
        /// The account would have too many shards.
        #[error("{requested} more shards requested, but the account already has {current} of {limit}")]
        9 => ShardLimit {
            /// Open shards of the account.
            current: u32,
            limit: u32,
            /// Additional shards requested.
            requested: u32,
        },
        /// The daily limit of scaling calls is reached.
        #[error("the stream may be scaled again at {until}")]
        10 => TooOften {
            /// When the next change is allowed.
            until: Timestamp,
        },
        /// One of the rounds would be rejected.
        #[error("{reason}")]
        11 => Steps {
            reason: StepsError,
        },
    }
}

impl UpdateShardCount {
    fn validate(
        &self,
        catalog: &Catalog,
        stream: &StreamMap,
        history: &ReshardHistory,
        rules: ScalingRules,
    ) -> Result<(), UpdateShardCountError> {
        check_stream_active(&stream.stream)?;

        let current = stream.open_count();
        let target = self.target.get();
        if target == current {
            return Err(UpdateShardCountError::Same { current });
        }
        if target > rules.highest_target() {
            return Err(UpdateShardCountError::TargetLimit { target, limit: rules.highest_target() });
        }
        if !rules.may_grow(current, target) {
            return Err(UpdateShardCountError::Growth { current, target });
        }
        if !rules.may_shrink(current, target) {
            return Err(UpdateShardCountError::Shrinking { current, target });
        }

        let of_account = catalog.open_shard_count(stream.stream.account);
        let limit = self.shard_limit;
        let requested = target.saturating_sub(current);
        if requested > 0 && of_account.saturating_add(requested) > limit {
            return Err(UpdateShardCountError::ShardLimit { current: of_account, limit, requested });
        }

        if catalog.feature_level() >= WHOLE_CALLS_LEVEL {
            let children = scaling_children(stream.open_shards(), self.target);
            check_kept(stream, children).map_err(|reason| UpdateShardCountError::Steps { reason })?;
        }

        let per_day = usize::try_from(rules.calls_per_day).expect("usize has 32 bits at least");
        match blocked_until(&history.scaled, per_day, self.now, catalog.feature_level()) {
            Some(until) => Err(UpdateShardCountError::TooOften { until }),
            None => Ok(()),
        }
    }

    /// Starts the scaling if `rules` allow it.
    pub(super) fn begin(self, edit: &mut Edit<'_>, rules: ScalingRules) -> Result<ReshardBegun, UpdateShardCountError> {
        let catalog = edit.catalog();
        let stream = find_stream(catalog, self.uid)?;
        let mut history = stream.history().cloned().unwrap_or_default();
        if let Some(begun) = history.previous_outcome(self.request) {
            return Ok(begun);
        }

        self.validate(catalog, &stream, &history, rules)?;
        let before = stream.open_count();
        let after = self.target.get();
        let begun = ReshardBegun { version: edit.next_version(), before, after };
        history.scaling = Some(Scaling { request: self.request, target: after });
        history.record(self.request, begun);
        history.record_scaling(self.now, catalog.feature_level());

        let updating = stream.with_stream(Stream { status: StreamStatus::Updating, ..stream.stream.clone() });
        edit.replace_stream(&stream, updating.with_history(Some(history)));
        Ok(begun)
    }
}

impl Gated for UpdateShardCount {
    fn change(self, edit: &mut Edit<'_>) -> Result<ReshardBegun, UpdateShardCountError> {
        self.begin(edit, ScalingRules::AWS)
    }
}

/// The scaling that `call` started, unless it has finished or the stream is being deleted.
pub(crate) fn scaling_in_progress(stream: &StreamMap, call: RequestId) -> Option<Scaling> {
    let scaling = stream.scaling().filter(|scaling| scaling.request == call);
    scaling.filter(|_| stream.stream.status == StreamStatus::Updating)
}
