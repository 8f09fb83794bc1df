//! The records that a consumer group or KCL application loses to expiry. The response is newer than [`proto`](crate::proto).

use crate::proto::describe_consumer_group_response::ExpiryGap as Gap;
use crate::proto::{DescribeConsumerGroupRequest, DescribeConsumerGroupResponse};
use crate::{Client, Connection, Error, group_ref};
use std::time::{Duration, SystemTime};

/// The records that arrived in this period have expired unprocessed. There were none if the shard was idle.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExpiryGap {
    /// The shard, which may have expired too.
    pub shard_id: String,
    /// The start of the period.
    pub start: SystemTime,
    /// Its end.
    pub end: SystemTime,
}

impl Client {
    /// Returns the gaps after the checkpoints of a consumer group or, with `kcl`, of a KCL application.
    ///
    /// # Errors
    /// If the stream, the group or the lease table does not exist.
    pub async fn expiry_gaps(&self, stream: &str, name: &str, kcl: bool) -> Result<Vec<ExpiryGap>, Error> {
        let described = self.describe_reader(stream, name, kcl).await?;
        let gap = |Gap { shard_id, start, end }| {
            Some(ExpiryGap { shard_id, start: start?.try_into().ok()?, end: end?.try_into().ok()? })
        };
        Ok(described.gaps.into_iter().filter_map(gap).collect())
    }

    /// Returns the time until such a reader loses records, if a shutdown has delayed their expiry. With `None`, that
    /// time is the retention period minus the largest lag.
    ///
    /// # Errors
    /// If the stream, the group or the lease table does not exist.
    pub async fn delayed_time_left(&self, stream: &str, name: &str, kcl: bool) -> Result<Option<Duration>, Error> {
        let described = self.describe_reader(stream, name, kcl).await?;
        Ok(described.delayed_time_left.and_then(|left| left.try_into().ok()))
    }

    async fn describe_reader(
        &self,
        stream: &str,
        name: &str,
        kcl: bool,
    ) -> Result<DescribeConsumerGroupResponse, Error> {
        let group = group_ref(stream, name);
        let send = |c: Connection, request| async move { c.groups().describe_consumer_group(request).await };
        self.call(DescribeConsumerGroupRequest { group, kcl, backlog: false }, send).await
    }
}
