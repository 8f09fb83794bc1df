//! Reads and writes the checkpoints of a consumer group, over gRPC.

use super::{Checkpoint, Checkpoints};
use crate::stream::Stream;
use anabranch_client::proto::{
    CheckpointRequest, DeleteConsumerGroupRequest, DescribeConsumerGroupRequest, DescribeConsumerGroupResponse, Lease,
    RecordPosition, Release,
};
use anabranch_client::{Client, Consumer, ConsumerConfig, ErrorKind, group_ref};
use anyhow::{Context, ensure};
use std::time::Duration;

const GRANT_WAIT_MAX: Duration = Duration::from_secs(60);
/// Covers the rounding of a lag, and the difference between the clocks.
const LAG_MARGIN_MS: u64 = 5000;

/// Connects and describes the group, if it exists. Fails if it has workers.
async fn stopped(stream: &Stream, name: &str) -> anyhow::Result<(Client, Option<DescribeConsumerGroupResponse>)> {
    let client = stream.endpoint.grpc().await?;
    let side = stream.endpoint.config.side;
    client
        .verify()
        .await
        .with_context(|| format!("a consumer group needs Anabranch as the {side}, without a proxy"))?;
    let request = DescribeConsumerGroupRequest { group: group_ref(&stream.name, name), kcl: false, backlog: false };
    let group =
        client.call(request, |c, request| async move { c.groups().describe_consumer_group(request).await }).await;
    let group = match group {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok((client, None)),
        group => group?,
    };
    ensure!(group.workers.is_empty(), "the group {name} is running on the {side}; stop its workers first");
    Ok((client, Some(group)))
}

pub(super) async fn read(stream: &Stream, name: &str) -> anyhow::Result<Checkpoints> {
    let now_ms = stream.endpoint.now_ms();
    let (_, group) = stopped(stream, name).await?;
    let group = group.with_context(|| format!("the source has no group {name}; `anabranch consumer ls` lists them"))?;
    let checkpoints = group.shards.into_iter().map(|shard| {
        let checkpoint = match (shard.checkpoint, shard.lag) {
            (Some(at), _) => Checkpoint::Record(at.sequence_number, at.sub_sequence_number),
            // Only the lag shows where a shard without a checkpoint starts.
            (None, Some(lag)) => {
                Checkpoint::Time(now_ms.saturating_sub(lag.seconds.unsigned_abs() * 1000 + LAG_MARGIN_MS))
            }
            (None, None) => Checkpoint::Start,
        };
        (shard.shard_id, checkpoint)
    });
    Ok(checkpoints.collect())
}

/// Joins as the only worker, because a checkpoint needs a lease. Finishing a shard grants its children.
pub(super) async fn write(
    stream: &Stream,
    name: &str,
    mut checkpoints: Checkpoints,
    overwrite: bool,
) -> anyhow::Result<()> {
    let (client, existing) = stopped(stream, name).await?;
    let group = group_ref(&stream.name, name);
    if existing.is_some() {
        ensure!(overwrite, "the target already has the group {name}; add --overwrite to replace its checkpoints");
        let request = DeleteConsumerGroupRequest { group: group.clone() };
        client.call(request, |c, request| async move { c.groups().delete_consumer_group(request).await }).await?;
    }

    // Each shard's unread records can delay the next grant briefly.
    let wait = GRANT_WAIT_MAX + Duration::from_secs(checkpoints.len() as u64);
    checkpoints.retain(|_, checkpoint| *checkpoint != Checkpoint::Start);
    let mut config = ConsumerConfig::new(stream.name.as_str(), name);
    config.checkpoint_interval = None;
    config.shard_buffer_bytes = 1;
    let mut worker = Consumer::join(&client, config).await?;
    let mut held = Vec::new();

    let unfinished = "the group is incomplete; stop its workers, and run the command again with --overwrite";
    while !checkpoints.is_empty() {
        let granted = tokio::time::timeout(wait, worker.next_lease()).await.context(unfinished)??;
        let lease = Lease { group: group.clone(), shard_id: granted.shard_id().to_owned(), epoch: granted.epoch() };
        held.push(granted);

        let (position, release) = match checkpoints.remove(&lease.shard_id) {
            Some(Checkpoint::Record(sequence_number, sub_sequence_number)) => {
                (Some(RecordPosition { sequence_number, sub_sequence_number }), Release::Unspecified)
            }
            Some(Checkpoint::End) => (None, Release::Finish),
            _ => continue,
        };
        let request = CheckpointRequest { lease: Some(lease), position, release: release.into() };
        client
            .call(request, |c, request| async move { c.groups().checkpoint(request).await })
            .await
            .context(unfinished)?;
    }

    drop(held);
    if let Err(error) = worker.shutdown(GRANT_WAIT_MAX).await {
        tracing::warn!(%error, "could not leave the group; its workers take over when the leases expire");
    }
    Ok(())
}
