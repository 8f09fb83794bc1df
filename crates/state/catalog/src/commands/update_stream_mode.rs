//! Changes a stream's capacity mode.

use crate::commands::checks::{Gated, check_stream_active, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::daily_quota::blocked_until;
use anabranch_types::limits::ON_DEMAND_SHARDS_MAX;
use anabranch_types::{ConsumerName, RecordDistribution, RequestId, StreamMode, StreamUid, Timestamp};

command! {
    /// Proposed for UpdateStreamMode. It changes no shards. The controllers scale the stream afterwards.
    #[derive(Copy)]
    pub struct UpdateStreamMode -> Result<Recorded, UpdateStreamModeError> {
        pub uid: StreamUid,
        /// The new mode. Requesting the current mode does not count as a change.
        pub mode: StreamMode,
        /// The warm throughput in MiB/s, or `None` to keep it. Ignored for a provisioned stream.
        pub warm_mibps: Option<u32>,
        /// The proposer's time.
        pub now: Timestamp,
        /// The account's limit of on-demand streams.
        pub stream_limit: u32,
        /// The daily limit of mode changes, at most [`crate::limits::MODE_CHANGES_PER_DAY`]. 0 means unlimited.
        pub changes_per_day: u32,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API reference, UpdateStreamMode.
    UpdateStreamModeError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The account's limit of on-demand streams is reached.
        #[error("the account has {current} on-demand streams of {limit}")]
        5 => StreamLimit {
            /// On-demand streams of the account.
            current: u32,
            limit: u32,
        },
        /// The warm throughput is too high.
        #[error("warm throughput is at most {max} MiB per second")]
        6 => WarmThroughput {
            max: u32,
        },
        /// The daily limit of mode changes is reached.
        #[error("the mode of the stream may be changed again at {until}")]
        7 => TooOften {
            /// When the next change is allowed.
            until: Timestamp,
        },
        #[error("the stream has the queue or channel {name}")]
        8 => Attached {
            name: ConsumerName,
        },
        /// Producers without partition keys would start to fail.
        #[error("stream {uid} has AUTO record distribution")]
        9 => Auto {
            uid: StreamUid,
        },
    }
}

impl Gated for UpdateStreamMode {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, UpdateStreamModeError> {
        let uid = self.uid;
        let mode = self.mode;
        let catalog = edit.catalog();
        let map = find_stream(catalog, uid)?;
        let mut capacity = map.capacity().cloned().unwrap_or_default();
        if capacity.calls.contains(&self.request) {
            return Ok(edit.recorded());
        }

        check_stream_active(&map.stream)?;
        if self.warm_mibps.is_some_and(|warm| warm > ON_DEMAND_SHARDS_MAX) {
            return Err(UpdateStreamModeError::WarmThroughput { max: ON_DEMAND_SHARDS_MAX });
        }

        if mode != capacity.mode {
            if let Some(attachment) = map.all_attachments().next() {
                return Err(UpdateStreamModeError::Attached { name: attachment.name.clone() });
            }
            let current = catalog.map.on_demand_count(map.stream.account);
            let limit = self.stream_limit;
            if mode == StreamMode::OnDemand && current >= limit {
                return Err(UpdateStreamModeError::StreamLimit { current, limit });
            }
            if capacity.distribution.strategy == RecordDistribution::Auto {
                return Err(UpdateStreamModeError::Auto { uid });
            }
            let level = catalog.feature_level();
            let per_day = usize::try_from(self.changes_per_day).expect("usize has 32 bits at least");
            if let Some(until) = blocked_until(&capacity.changed, per_day, self.now, level) {
                return Err(UpdateStreamModeError::TooOften { until });
            }

            capacity.mode = mode;
            capacity.remember_change(self.now, level);
        }

        capacity.warm_mibps = match mode {
            StreamMode::OnDemand => self.warm_mibps.unwrap_or(capacity.warm_mibps),
            StreamMode::Provisioned => 0,
        };
        // Record the call even if it changes nothing, so that a late retry cannot undo a newer call.
        capacity.remember_call(self.request);
        edit.replace_stream(&map, map.with_capacity(Some(capacity)));
        Ok(edit.recorded())
    }
}
