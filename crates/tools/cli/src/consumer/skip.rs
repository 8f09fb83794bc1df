//! `anabranch consumer skip`: moves a group's checkpoint past corrupt records.
//!
//! It stores an ordinary checkpoint under the shard's current lease and hands that lease over, which fences its owner.

use anabranch_client::proto::{CheckpointRequest, DescribeConsumerGroupRequest, Lease, RecordPosition, Release};
use anabranch_client::{Client, Consumer, ConsumerConfig, ErrorKind, Reader, ReaderConfig, Record, Start, group_ref};
use anabranch_types::SequenceNumber;
use anyhow::{Context, bail, ensure};
use std::time::Duration;

/// How often the lease is looked up until it has an owner.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLLS_MAX: usize = 150;
const LEAVE_GRACE: Duration = Duration::from_secs(10);
/// How long the read at the checkpoint is retried.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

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
        let request = DescribeConsumerGroupRequest { group: group_ref(stream, group), kcl: false, backlog: false };
        let described =
            client.call(request, |c, request| async move { c.groups().describe_consumer_group(request).await }).await?;
        let shard = described.shards.iter().find(|shard| shard.shard_id == shard_id);
        let shard = shard.with_context(|| format!("group {group} has no unfinished shard {shard_id}"))?;
        if !force {
            let checked = check_only_corrupt(client, stream, shard.checkpoint.as_ref(), through).await;
            checked.with_context(|| format!("nothing was skipped in {shard_id} for group {group}"))?;
        }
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

/// Checks that all records after `checkpoint` and up to `through` are corrupt on every replica.
///
/// The API does not show where a group starts. Without a checkpoint, the check covers the shard from its oldest record.
async fn check_only_corrupt(
    client: &Client,
    stream: &str,
    checkpoint: Option<&RecordPosition>,
    through: SequenceNumber,
) -> anyhow::Result<()> {
    let Ok(read) = tokio::time::timeout(READ_TIMEOUT, read_next(client, stream, checkpoint, through)).await else {
        bail!("the shard cannot be read now, so its records may be intact. Run `anabranch health`, and retry later");
    };
    let is_corrupt = |error: &anabranch_client::Error| error.kind() == ErrorKind::Corrupt;
    let error = match read {
        Ok(Some(next)) if checkpoint.is_none() => bail!(
            "the group has no checkpoint and record {} is intact, so this could skip readable records. Let a worker \
             checkpoint those first, or add --force if the group starts after them",
            next.sequence_number
        ),
        Ok(Some(_)) => bail!(
            "the checkpoint is not at corrupt records, so this would skip readable ones. Let a worker process and \
             checkpoint those first, or add --force"
        ),
        Ok(None) => bail!("no corrupt records follow the checkpoint"),
        Err(error) if error.downcast_ref().is_some_and(is_corrupt) => error.to_string(),
        Err(error) => return Err(error),
    };
    // The last sequence number in the message is the end of the range.
    let last = error.rsplit(|c: char| !c.is_ascii_digit()).find_map(|digits| SequenceNumber::parse(digits).ok());
    let last = last.with_context(|| format!("the error names no range: {error}"))?;
    ensure!(
        through.epoch == last.epoch && through.counter <= last.counter,
        "the corrupt records at the checkpoint end at {last}, so this would skip readable ones after them. Use \
         `--through {last}`, or add --force"
    );
    Ok(())
}

/// Reads the first record after `checkpoint` in the shard of `through`.
async fn read_next(
    client: &Client,
    stream: &str,
    checkpoint: Option<&RecordPosition>,
    through: SequenceNumber,
) -> anyhow::Result<Option<Record>> {
    let mut config = ReaderConfig::new(stream, Start::Oldest);
    config.shards = vec![through.epoch.shard.to_string()];
    config.stop_at_newest = true;
    if let Some(checkpoint) = checkpoint {
        let number = SequenceNumber::parse(&checkpoint.sequence_number)?;
        // An aggregated record can have further parts, so it is read again.
        let counter = if checkpoint.sub_sequence_number.is_some() { number.counter.previous() } else { number.counter };
        config.after = Some(SequenceNumber { counter, ..number }.to_string());
    }
    let is_processed = |record: &Record| {
        checkpoint.is_some_and(|at| {
            *record.sequence_number == *at.sequence_number && Some(record.sub_sequence_number) <= at.sub_sequence_number
        })
    };
    let mut reader = Reader::with_config(client, config).await?;
    while let Some(batch) = reader.try_next().await? {
        if let Some(next) = batch.records.into_iter().find(|record| !is_processed(record)) {
            return Ok(Some(next));
        }
    }
    Ok(None)
}
