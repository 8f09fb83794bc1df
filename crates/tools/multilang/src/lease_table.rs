//! Lets a new consumer group continue where the KCL application of its name has stopped.
//!
//! The group starts at the oldest record, and the first owner of each shard copies that shard's checkpoint. Workers can
//! therefore start together, and be killed at any time.

use anabranch_client::proto::{DescribeConsumerGroupRequest, ListConsumerGroupsRequest};
use anabranch_client::{Client, Error, ErrorKind, Lease, Position, Start, group_ref, stream_ref};
use std::collections::{HashMap, HashSet};

/// That of a group that was never reset.
const FIRST_GENERATION: u64 = 1;

/// The progress of a KCL application in one stream.
#[derive(Debug)]
pub(crate) struct LeaseTable {
    client: Client,
    stream: String,
    group: String,
    checkpoints: HashMap<String, Position>,
    finished: HashSet<String>,
}

impl LeaseTable {
    /// `None` if the group was reset, or the table has no position in the stream.
    pub async fn read(client: &Client, stream: &str, group: &str, table: &str) -> Result<Option<Self>, Error> {
        let generation = generation(client, stream, group).await?;
        if generation.is_some_and(|generation| generation > FIRST_GENERATION) {
            return Ok(None);
        }

        let request = DescribeConsumerGroupRequest { group: group_ref(stream, table), kcl: true, backlog: false };
        let described =
            client.call(request, |c, request| async move { c.groups().describe_consumer_group(request).await });
        let unfinished = match described.await {
            Ok(application) => application.shards,
            // The second kind means that the table is not a lease table.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidArgument) => return Ok(None),
            Err(error) if error.kind() == ErrorKind::Denied => {
                if generation.is_none() {
                    tracing::warn!(
                        table,
                        "cannot check for the checkpoints of a KCL application, so the new group starts at \
                         initialPositionInStream; the check needs kinesis:DescribeConsumerGroup and dynamodb:Scan"
                    );
                }
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        if unfinished.iter().all(|shard| shard.checkpoint.is_none() && shard.lag.is_none()) {
            return Ok(None);
        }
        if generation.is_none() {
            tracing::info!(table, "the new group starts from the checkpoints of a KCL application");
        }

        // KCL deletes the lease of a finished shard, so only a descendant's lease shows that it is finished.
        let mut finished: HashSet<_> = unfinished.iter().map(|shard| shard.shard_id.clone()).collect();
        for shard in client.list_shards(stream).await?.into_iter().rev() {
            if finished.contains(&shard.shard_id) {
                finished.extend(shard.parent_shard_id.into_iter().chain(shard.adjacent_parent_shard_id));
            }
        }
        let mut checkpoints = HashMap::new();
        for shard in unfinished {
            finished.remove(&shard.shard_id);
            if let Some(at) = shard.checkpoint {
                checkpoints.insert(shard.shard_id, Position::new(at.sequence_number, at.sub_sequence_number));
            }
        }
        Ok(Some(LeaseTable {
            client: client.clone(),
            stream: stream.into(),
            group: group.into(),
            checkpoints,
            finished,
        }))
    }

    /// Returns the lease if its records are the next to process. Otherwise it moves the shard to the application's
    /// position and drops the lease, so that the next one starts there.
    pub async fn apply(&self, lease: Lease) -> Result<Option<Lease>, Error> {
        let shard = lease.shard_id();
        let checkpoint = self.checkpoints.get(shard);
        if lease.start() != Some(Start::Oldest) || (checkpoint.is_none() && !self.finished.contains(shard)) {
            return Ok(Some(lease));
        }

        let copy = async {
            if generation(&self.client, &self.stream, &self.group).await? > Some(FIRST_GENERATION) {
                return Ok(false);
            }
            match checkpoint {
                Some(position) => lease.checkpoint(position.clone()).await.map(|()| true),
                None => lease.finish().await.map(|()| true),
            }
        };
        match copy.await {
            Ok(is_copied) => Ok((!is_copied).then_some(lease)),
            Err(error) if error.kind() == ErrorKind::InvalidArgument => {
                tracing::warn!(shard, %error, "KCL's checkpoint does not fit this stream; starting at the oldest record");
                Ok(Some(lease))
            }
            // The next lease of the shard repeats the copy.
            Err(error) if error.is_retryable() || error.kind() == ErrorKind::LeaseLost => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// `None` if the group does not exist, or the caller may not list the groups.
async fn generation(client: &Client, stream: &str, group: &str) -> Result<Option<u64>, Error> {
    let request = ListConsumerGroupsRequest { stream: stream_ref(stream) };
    match client.call(request, |c, request| async move { c.groups().list_consumer_groups(request).await }).await {
        Ok(listed) => Ok(listed.groups.iter().find(|listed| listed.name == group).map(|listed| listed.generation)),
        Err(error) if error.kind() == ErrorKind::Denied => Ok(None),
        Err(error) => Err(error),
    }
}
