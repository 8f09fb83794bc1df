//! Creates a stream in on-demand mode.

use crate::apply::Apply;
use crate::commands::checks::Gated;
use crate::commands::create_stream::{CreateStream, CreateStreamError, StreamCreated};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::stream::capacity::Capacity;
use anabranch_types::limits::ON_DEMAND_SHARDS_MAX;
use anabranch_types::{RecordDistribution, StreamMode};

command! {
    /// Proposed for CreateStream with `StreamMode` `ON_DEMAND`. The rest proceeds as for [`CreateStream`], which treats
    /// a later command with the same request id as a retry.
    pub struct CreateOnDemandStream -> Result<StreamCreated, CreateOnDemandStreamError> {
        /// The stream and its initial shard count.
        pub stream: CreateStream,
        /// The warm throughput in MiB/s, or 0 for none.
        pub warm_mibps: u32,
        pub stream_limit: u32,
    }
}

command_errors! {
    CreateOnDemandStreamError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// [`CreateStream`] rejects the stream.
        #[error("{reason}")]
        3 => Stream {
            reason: CreateStreamError,
        },
        /// The account's limit of on-demand streams is reached.
        #[error("the account has {current} on-demand streams of {limit}")]
        4 => StreamLimit {
            /// On-demand streams of the account.
            current: u32,
            limit: u32,
        },
        /// The warm throughput is too high.
        #[error("warm throughput is at most {max} MiB per second")]
        5 => WarmThroughput {
            max: u32,
        },
    }
}

impl Gated for CreateOnDemandStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<StreamCreated, CreateOnDemandStreamError> {
        self.create(edit, RecordDistribution::UserPartitionKey)
    }
}

command! {
    /// [`CreateOnDemandStream`] with `AUTO` record distribution.
    pub struct CreateAutoStream -> Result<StreamCreated, CreateOnDemandStreamError> {
        pub stream: CreateOnDemandStream,
    }
}

impl Gated for CreateAutoStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<StreamCreated, CreateOnDemandStreamError> {
        self.stream.create(edit, RecordDistribution::Auto)
    }
}

impl CreateOnDemandStream {
    pub(super) fn create(
        self,
        edit: &mut Edit<'_>,
        strategy: RecordDistribution,
    ) -> Result<StreamCreated, CreateOnDemandStreamError> {
        let CreateOnDemandStream { stream, warm_mibps, stream_limit: limit } = self;
        if warm_mibps > ON_DEMAND_SHARDS_MAX {
            return Err(CreateOnDemandStreamError::WarmThroughput { max: ON_DEMAND_SHARDS_MAX });
        }
        if let Some(outcome) = stream.previous_outcome(edit.catalog()) {
            return Ok(outcome);
        }

        let map = &edit.catalog().map;
        // Skip the limit for an existing name, because a name conflict is reported first.
        let is_new = map.stream_named(stream.account, &stream.name).is_none();
        let current = map.on_demand_count(stream.account);
        if is_new && current >= limit {
            return Err(CreateOnDemandStreamError::StreamLimit { current, limit });
        }

        let request = stream.request;
        let created = stream.apply(edit).map_err(|reason| CreateOnDemandStreamError::Stream { reason })?;

        let map = edit.catalog().map.stream(created.uid).cloned().expect("just created");
        let mut capacity = Capacity { mode: StreamMode::OnDemand, warm_mibps, ..Capacity::default() };
        capacity.distribution.strategy = strategy;
        capacity.remember_call(request);
        edit.replace_stream(&map, map.with_capacity(Some(capacity)));
        Ok(created)
    }
}
