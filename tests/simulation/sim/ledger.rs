//! A client for the disasters at the end of a run. It keeps its own records, because the checker allows no loss.

use crate::client::{RESPONSE_TIMEOUT, context, stream};
use crate::client_port::ClientPort;
use crate::cluster::Cluster;
use crate::node::Serving;
use crate::plan::Plan;
use crate::run::until;
use anabranch_catalog::Shard;
use anabranch_service::{
    GetRecords, GetShardIterator, IteratorStart, Kinesis, PutEntry, PutRecords, RequestContext, StreamSelector,
};
use anabranch_types::{PartitionKey, RequestId, SequenceNumber};
use anyhow::Context;
use bytes::Bytes;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

const PAUSE: Duration = Duration::from_millis(200);

/// Records of any shards. A sequence number names its shard.
pub type Ledger = BTreeMap<SequenceNumber, Bytes>;

/// Calls one node, and steps the cluster until each call has succeeded.
pub struct Caller<'a> {
    pub plan: &'a Plan,
    pub port: ClientPort,
}

impl Caller<'_> {
    /// Runs `attempt` for all `items` at once, and repeats each until it returns a value.
    pub fn call_each<I, T, F>(
        &self,
        cluster: &mut Cluster,
        what: &str,
        items: Vec<I>,
        attempt: fn(Arc<Serving>, I) -> F,
    ) -> anyhow::Result<Vec<T>>
    where
        I: Clone + Send + 'static,
        T: Send + 'static,
        F: Future<Output = anyhow::Result<T>> + Send + 'static,
    {
        let (done, mut ended) = oneshot::channel();
        let port = self.port.clone();
        cluster.add_clients(&format!("caller-{}", cluster.elapsed().as_millis()), async move {
            let calls = items.iter().map(async |item| {
                loop {
                    let item = item.clone();
                    match port.call(RESPONSE_TIMEOUT, move |serving| attempt(serving, item)).await {
                        Ok(Ok(output)) => return output,
                        failed => tracing::info!(error = ?failed.map(|result| result.err()), "a call failed"),
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            });
            // The receiver is gone if the run has failed.
            let _heard = done.send(join_all(calls).await);
        });
        until(cluster, what, self.plan.liveness, |_| !ended.is_empty())?;
        Ok(ended.try_recv()?)
    }

    /// Returns one acknowledged record per open shard.
    pub fn put_to_every_shard(&self, cluster: &mut Cluster) -> anyhow::Result<Ledger> {
        let shards = cluster.stream().context("no node serves")?.open_shards().copied().collect();
        Ok(self.call_each(cluster, "every shard accepts a record", shards, put)?.into_iter().collect())
    }

    pub fn read_every_shard(&self, cluster: &mut Cluster) -> anyhow::Result<Ledger> {
        let shards = cluster.stream().context("no node serves")?.shards().to_vec();
        let read = |serving, shard| read(serving, stream(), shard);
        Ok(self.call_each(cluster, "every shard is read", shards, read)?.into_iter().flatten().collect())
    }
}

pub fn new_context(serving: &Serving) -> RequestContext {
    context(serving, RequestId(serving.env.random.u128()))
}

pub async fn put(serving: Arc<Serving>, shard: Shard) -> anyhow::Result<(SequenceNumber, Bytes)> {
    put_to(serving, stream(), shard).await
}

pub async fn put_to(
    serving: Arc<Serving>,
    stream: StreamSelector,
    shard: Shard,
) -> anyhow::Result<(SequenceNumber, Bytes)> {
    let data = Bytes::from(serving.env.random.u64().to_string());
    let partition_key = PartitionKey::new("ledger".to_owned())?;
    let entries = vec![PutEntry { data: data.clone(), partition_key, explicit_hash_key: Some(shard.range.start()) }];
    let mut output = serving.gateway.put_records(&new_context(&serving), PutRecords { stream, entries }).await?;
    Ok((output.results.remove(0)?.sequence_number, data))
}

/// A closed shard must end, which shows that its group has the seal.
pub async fn read(serving: Arc<Serving>, stream: StreamSelector, shard: Shard) -> anyhow::Result<Ledger> {
    let get = GetShardIterator { stream, shard: shard.id.to_string(), start: IteratorStart::TrimHorizon };
    let mut next = Some(serving.gateway.get_shard_iterator(&new_context(&serving), get).await?);
    let mut ledger = Ledger::new();
    while let Some(iterator) = next {
        let get = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
        let output = serving.gateway.get_records(&new_context(&serving), get).await?;
        ledger.extend(output.records.iter().map(|record| (record.sequence_number, record.data.clone())));
        next = output.next;
        if next.is_some() && output.records.is_empty() && output.millis_behind_latest == 0 {
            anyhow::ensure!(shard.is_open(), "the closed {} does not end", shard.id);
            break;
        }
    }
    Ok(ledger)
}

/// The first of the `expected` records that `found` lacks.
pub fn first_missing(expected: &Ledger, found: &Ledger) -> Option<SequenceNumber> {
    expected.iter().find(|(number, data)| found.get(number) != Some(data)).map(|(number, _)| *number)
}
