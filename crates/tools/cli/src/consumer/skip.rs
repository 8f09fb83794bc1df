//! `anabranch consumer skip`: moves a group's checkpoint past corrupt records.
//!
//! It stores an ordinary checkpoint under the shard's current lease and hands that lease over, which fences its owner.

use anabranch_client::proto::{CheckpointRequest, DescribeConsumerGroupRequest, Lease, RecordPosition, Release};
use anabranch_client::{Client, Consumer, ConsumerConfig, ErrorKind, group_ref};
use anabranch_types::SequenceNumber;
use anyhow::{Context, bail, ensure};
use std::time::Duration;

/// How often the lease is looked up until it has an owner.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLLS_MAX: usize = 150;
const LEAVE_GRACE: Duration = Duration::from_secs(10);

/// Returns the line to print.
pub(super) async fn skip(
    client: &Client,
    (stream, group): (&str, &str),
    through: SequenceNumber,
    force: bool,
) -> anyhow::Result<String> {
    let mut worker = None;
    let skipped = store_checkpoint(client, (stream, group), through, force, &mut worker).await;
    if let Some(worker) = worker
        && let Err(error) = worker.shutdown(LEAVE_GRACE).await
    {
        tracing::warn!(%error, "could not leave the group; its workers take over when the leases expire");
    }
    skipped.map(|()| format!("group {group} continues {} of {stream} after {through}", through.epoch.shard))
}

/// A lease needs an owner, so this joins as `worker` if the group has none.
async fn store_checkpoint(
    client: &Client,
    (stream, group): (&str, &str),
    through: SequenceNumber,
    force: bool,
    worker: &mut Option<Consumer>,
) -> anyhow::Result<()> {
    let shard_id = through.epoch.shard.to_string();
    for _ in 0..POLLS_MAX {
        let request = DescribeConsumerGroupRequest { group: group_ref(stream, group), kcl: false };
        let described =
            client.call(request, |c, request| async move { c.groups().describe_consumer_group(request).await }).await?;
        let shard = described.shards.iter().find(|shard| shard.shard_id == shard_id);
        let shard = shard.with_context(|| format!("group {group} has no unfinished shard {shard_id}"))?;
        // The lag is known only if the next record can be read.
        ensure!(
            force || shard.lag.is_none(),
            "the checkpoint of group {group} in {shard_id} is not at corrupt records, so this would skip readable ones. \
             Let a worker process and checkpoint those first, or add --force"
        );
        if shard.owner.is_some() {
            let request = CheckpointRequest {
                lease: Some(Lease { group: group_ref(stream, group), shard_id: shard_id.clone(), epoch: shard.epoch }),
                position: Some(RecordPosition { sequence_number: through.to_string(), sub_sequence_number: None }),
                release: Release::HandOver.into(),
            };
            match client.call(request, |c, request| async move { c.groups().checkpoint(request).await }).await {
                Err(error) if error.kind() == ErrorKind::LeaseLost => {}
                stored => return Ok(stored.map(drop)?),
            }
        } else if described.workers.is_empty() && worker.is_none() {
            *worker = Some(Consumer::join(client, ConsumerConfig::new(stream, group)).await?);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!(
        "no worker of group {group} gets {shard_id}, so nothing was skipped. Its parent shards must be finished first"
    )
}
