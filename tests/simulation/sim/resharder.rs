//! A client that splits, merges and rebalances shards (D7) through random nodes, in every second run.

use crate::client::{RESPONSE_TIMEOUT, World, context, stream, stream_name};
use crate::node::Serving;
use crate::plan::MEDIUM_SHARDS_MAX;
use anabranch_catalog::{BeginReshard, ReshardStep, Shard, StreamMap, StreamStatus};
use anabranch_checker::{Event, OpenShard};
use anabranch_cluster::propose;
use anabranch_service::{Kinesis, MergeShards, RebalanceStream, SplitShard};
use anabranch_types::{AccountId, HashKey, RequestId, ShardId, StreamMode};
use rand::RngExt;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

/// With this many open shards, the client only merges.
const OPEN_MAX: usize = 8;
/// The same with shard limits, so that a small stream can become a medium one.
const LIMITED_OPEN_MAX: usize = 11;
/// The same for a stream that starts just below the size at which it needs several groups.
const MEDIUM_OPEN_MAX: usize = MEDIUM_SHARDS_MAX as usize + 4;
const PAUSE: Duration = Duration::from_millis(100);

/// Returns the stream according to a node's catalog.
pub fn known(serving: &Serving) -> Option<Arc<StreamMap>> {
    serving.metadata.view().load().map.stream_named(AccountId::DEFAULT, &stream_name()).cloned()
}

impl World {
    /// Splits and merges until `stop` is set, and counts the new shards that were acknowledged.
    pub async fn reshard(self, stop: Arc<AtomicBool>, acknowledged: Arc<AtomicU32>) {
        let (mut rng, mut rebalances) = (self.plan.random_for("resharder"), self.plan.random_for("rebalancer"));
        while !stop.load(Ordering::Relaxed) {
            let pause_ms = rng.random_range(1..=self.plan.reshards_within.as_millis() as u64);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            acknowledged.fetch_add(self.reshard_once(&mut rng).await, Ordering::Relaxed);
            // The crashes of a role wait for the steps of single rounds.
            if self.plan.crashes.is_none() && rebalances.random_ratio(1, 3) {
                tokio::time::sleep(self.plan.reshards_within).await;
                self.rebalance_once(&mut rebalances).await;
            }
        }
    }

    /// Requests a rebalance, which may be rejected or have nothing to do.
    async fn rebalance_once(&self, rng: &mut StdRng) {
        let request = RequestId(rng.random());
        let outcome = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let input = RebalanceStream { stream: stream() };
            serving.gateway.rebalance_stream(&context(&serving, request), input).await.map_err(|error| error.code)
        });
        let outcome = outcome.await;
        tracing::debug!(?outcome, "requested a rebalance");
    }

    /// Checks by the next shard ID that no `acknowledged` shard was lost. Then completes one more reshard, which a
    /// healed cluster must be able to do, and returns the stream.
    pub async fn reshard_once_more(&self, acknowledged: u32) -> Arc<StreamMap> {
        let mut rng = self.plan.random_for("last reshard");
        let next = self.settled_stream().await.stream.next_shard;
        let expected = self.plan.shards + acknowledged;
        assert!(
            next.0 >= expected,
            "a reshard was acknowledged and lost: the next shard is {next}, expected at least {expected}"
        );
        loop {
            self.reshard_once(&mut rng).await;
            let map = self.settled_stream().await;
            if map.open_shards().any(|shard| shard.id >= next) {
                return map;
            }
        }
    }

    /// Requests one split or merge, which may be rejected. Returns the number of new shards that were acknowledged.
    async fn reshard_once(&self, rng: &mut StdRng) -> u32 {
        let (request, draw, history) = (RequestId(rng.random()), rng.random::<u128>(), self.history.clone());
        let open_min = self.plan.shards_min() as usize;
        let open_max = match self.plan.shards {
            shards if shards >= MEDIUM_SHARDS_MAX - 1 => MEDIUM_OPEN_MAX,
            _ if self.plan.reports_limits => LIMITED_OPEN_MAX,
            _ => OPEN_MAX,
        };
        let outcome = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let map = known(&serving)?;
            let shards: Vec<Shard> = map.open_shards().copied().collect();
            history.record(Event::Open { shards: shards.iter().map(to_checker_shard).collect() });
            serving.reshard_requests.lock().insert(request);
            // Such a stream only splits until it has passed that size.
            let open_min = if open_max == MEDIUM_OPEN_MAX { MEDIUM_SHARDS_MAX as usize + 1 } else { open_min };
            let (step, children) = if shards.len() > open_min && (shards.len() >= open_max || draw.is_multiple_of(2)) {
                let nth = (draw >> 8) as usize % (shards.len() - 1);
                (ReshardStep::Merge { parent: shards[nth].id, adjacent: shards[nth + 1].id }, 1)
            } else {
                let shard = shards[(draw >> 8) as usize % shards.len()];
                let (start, end) = (shard.range.start().0, shard.range.end().0);
                let at = HashKey((start + 2).max(start + draw % (end - start)));
                (ReshardStep::Split { parent: shard.id, at }, 2)
            };
            Some(begin(&serving, request, &map, step).await.map(|()| children).map_err(|error| error.to_string()))
        });
        let outcome = outcome.await;
        tracing::debug!(?outcome, "requested a reshard");
        if let Ok(Some(Ok(shards))) = outcome { shards } else { 0 }
    }

    /// Waits until the stream is active and three nodes agree on its newest version. A removed node may have an older
    /// one.
    pub async fn settled_stream(&self) -> Arc<StreamMap> {
        loop {
            let maps =
                self.ports.iter().map(|port| port.call(RESPONSE_TIMEOUT, |serving| async move { known(&serving) }));
            let maps = futures::future::join_all(maps).await;
            let maps: Vec<_> = maps.into_iter().filter_map(|map| map.ok().flatten()).collect();
            let newest = maps.iter().max_by_key(|map| map.stream.version);
            let is_known_to = |map: &StreamMap| {
                let same = |other: &&Arc<StreamMap>| other.stream.version == map.stream.version;
                maps.iter().filter(same).count()
            };
            let settled = newest.filter(|map| map.stream.status == StreamStatus::Active && is_known_to(map) >= 3);
            match settled {
                Some(map) => return Arc::clone(map),
                None => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    /// Records the final open shards in the history. Returns the IDs of all shards, including closed ones.
    pub fn record_shards(&self, map: &StreamMap) -> Vec<ShardId> {
        self.history.record(Event::Open { shards: map.open_shards().map(to_checker_shard).collect() });
        map.shards().iter().map(|shard| shard.id).collect()
    }
}

async fn begin(serving: &Serving, request: RequestId, map: &StreamMap, step: ReshardStep) -> anyhow::Result<()> {
    let call = context(serving, request);
    match step {
        // Clients cannot reshard such a stream, and its controller merges only after a day. This is its command.
        _ if map.mode() == StreamMode::OnDemand => {
            let (uid, now) = (map.stream.uid, serving.env.now());
            propose(&serving.catalog, &BeginReshard { uid, steps: vec![step], now, shard_limit: u32::MAX, request })
                .await??;
        }
        ReshardStep::Merge { parent, adjacent } => {
            let merge = MergeShards { stream: stream(), shard: parent.to_string(), adjacent: adjacent.to_string() };
            serving.gateway.merge_shards(&call, merge).await?;
        }
        ReshardStep::Split { parent, at } => {
            let split = SplitShard { stream: stream(), shard: parent.to_string(), at: at.to_string() };
            serving.gateway.split_shard(&call, split).await?;
        }
    }
    Ok(())
}

fn to_checker_shard(shard: &Shard) -> OpenShard {
    OpenShard { shard: shard.id.0, start: shard.range.start().0, end: shard.range.end().0 }
}
