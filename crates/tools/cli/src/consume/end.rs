//! `consume --exit-at-end`: fixes the end of each shard, and waits until the group's checkpoints have reached it.

use crate::consumer::progress;
use anabranch_client::proto::describe_consumer_group_response::ShardProgress;
use anabranch_client::proto::starting_position::Start;
use anabranch_client::proto::{GetRecordsRequest, GetShardIteratorRequest, StartingPosition};
use anabranch_client::{Client, Error, Position, stream_ref, unpack_aggregate};
use anyhow::bail;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_millis(100);
/// A description reads every shard, so the pause is this many times as long.
const PAUSE_FACTOR: u32 = 10;

pub(super) struct End<'a> {
    client: &'a Client,
    stream: &'a str,
    group: &'a str,
    /// The sequence number of the last record of each shard that has one.
    newest: BTreeMap<String, String>,
}

impl<'a> End<'a> {
    /// It waits for a shard without a leader.
    pub async fn of_now(client: &'a Client, stream: &'a str, group: &'a str) -> anyhow::Result<Self> {
        loop {
            match progress(client, stream, group, false, true).await.map(|described| described.shards) {
                Ok(shards) if shards.iter().all(|shard| shard.backlog.is_some()) => {
                    let newest = |shard: ShardProgress| Some((shard.shard_id, shard.backlog?.newest_sequence_number?));
                    return Ok(End { client, stream, group, newest: shards.into_iter().filter_map(newest).collect() });
                }
                Ok(shards) if shards.iter().all(|shard| shard.lag.is_some() && shard.backlog.is_none()) => {
                    bail!("the cluster reports no ends of shards; that needs a finished upgrade to 0.8.0 or newer");
                }
                Ok(_) => tracing::warn!("cannot find the end yet, because a shard has no leader; retrying"),
                Err(error) if error.is_retryable() => tracing::warn!(%error, "cannot find the end yet; retrying"),
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(PAUSE_MIN * PAUSE_FACTOR).await;
        }
    }

    /// It outlasts an outage, as the worker does.
    pub async fn reached(&self) -> Result<(), Error> {
        loop {
            let started = Instant::now();
            match self.is_reached().await {
                Ok(true) => return Ok(()),
                Err(error) if !error.is_retryable() => return Err(error),
                Ok(false) => tokio::time::sleep(PAUSE_MIN.max(started.elapsed() * PAUSE_FACTOR)).await,
                Err(_) => tokio::time::sleep(PAUSE_MIN).await,
            }
        }
    }

    /// A description omits the finished shards.
    async fn is_reached(&self) -> Result<bool, Error> {
        for shard in progress(self.client, self.stream, self.group, false, false).await?.shards {
            let Some(end) = self.newest.get(&shard.shard_id) else { continue };
            let checkpoint = shard.checkpoint.map(|at| Position::new(at.sequence_number, at.sub_sequence_number));
            let has_passed = match checkpoint {
                Some(Position { sequence_number, sub_sequence_number: Some(part) }) if *sequence_number == **end => {
                    part + 1 >= self.parts_of(&shard.shard_id, end).await?
                }
                // Without a lag, the records have expired, or the group has started after them.
                _ => {
                    checkpoint >= Some(Position::new(&**end, None))
                        || shard.lag.is_some_and(|lag| lag.seconds == 0 && lag.nanos == 0)
                }
            };
            if !has_passed {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Some libraries name the part in their checkpoint even if it is the record's last.
    async fn parts_of(&self, shard_id: &str, number: &str) -> Result<u64, Error> {
        let End { client, stream, .. } = self;
        let position = Some(StartingPosition { start: Some(Start::AtSequenceNumber(number.to_owned())) });
        let request = GetShardIteratorRequest { stream: stream_ref(stream), shard_id: shard_id.to_owned(), position };
        let found = client.call(request, |c, it| async move { c.records().get_shard_iterator(it).await }).await?;
        let request = GetRecordsRequest { shard_iterator: found.shard_iterator, limit: Some(1), ..Default::default() };
        let page = client.call(request, |c, it| async move { c.records().get_records(it).await }).await?;
        Ok(match page.records.first() {
            Some(record) if record.sequence_number == number => {
                unpack_aggregate(&record.data).map_or(1, |parts| parts.len() as u64)
            }
            // A page can be empty for lack of memory.
            None if page.millis_behind_latest > 0 => u64::MAX,
            _ => 0,
        })
    }
}
