//! Records a new stream that is on demand from its beginning.

use crate::apply::Apply;
use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::Gated;
use crate::commands::create_stream::{CreateStream, CreateStreamError, StreamCreated};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::stream::capacity::Capacity;
use anabranch_types::StreamMode;
use anabranch_types::limits::ON_DEMAND_SHARDS_MAX;

/// Proposed for a client's CreateStream with `StreamMode` `ON_DEMAND`. Everything else is as after
/// [`CreateStream`], which finds the stream as its own when it comes with the same request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateOnDemandStream {
    /// The stream, with the shards that it has at first.
    pub stream: CreateStream,
    /// What it takes without having to grow first, MiB per second; 0 for nothing of the kind.
    pub warm_mibps: u32,
    /// On-demand streams that the account may have.
    pub stream_limit: u32,
}

fields!(CreateOnDemandStream { stream, warm_mibps, stream_limit });

command_errors! {
    /// Nothing was created.
    CreateOnDemandStreamError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// No stream of any mode can be created so.
        #[error("{reason}")]
        3 => Stream {
            /// Why not.
            reason: CreateStreamError,
        },
        /// The account has as many on-demand streams as it may have.
        #[error("the account has {current} on-demand streams of {limit}")]
        4 => StreamLimit {
            /// On-demand streams of the account.
            current: u32,
            /// On-demand streams it may have.
            limit: u32,
        },
        /// No stream is kept so warm.
        #[error("warm throughput is at most {max} MiB per second")]
        5 => WarmThroughput {
            /// The most that can be asked for.
            max: u32,
        },
    }
}

impl Command for CreateOnDemandStream {
    const KIND: CommandKind = CommandKind::CreateOnDemandStream;
    type Output = StreamCreated;
    type Error = CreateOnDemandStreamError;
}

impl Gated for CreateOnDemandStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<StreamCreated, CreateOnDemandStreamError> {
        let CreateOnDemandStream { stream, warm_mibps, stream_limit: limit } = self;
        if warm_mibps > ON_DEMAND_SHARDS_MAX {
            return Err(CreateOnDemandStreamError::WarmThroughput { max: ON_DEMAND_SHARDS_MAX });
        }
        let map = &edit.catalog().map;
        // A name that is taken is told first, and a call that is repeated finds its own stream among them.
        let is_new = map.stream_named(stream.account, &stream.name).is_none();
        let current = map.on_demand_count(stream.account);
        if is_new && current >= limit {
            return Err(CreateOnDemandStreamError::StreamLimit { current, limit });
        }
        let request = stream.request;
        let created = stream.apply(edit).map_err(|reason| CreateOnDemandStreamError::Stream { reason })?;
        if is_new {
            let map = edit.catalog().map.stream(created.uid).cloned().expect("just created");
            let mut capacity = Capacity { mode: StreamMode::OnDemand, warm_mibps, ..Capacity::default() };
            capacity.remember_call(request);
            edit.replace_stream(&map, map.with_capacity(Some(capacity)));
        }
        Ok(created)
    }
}
