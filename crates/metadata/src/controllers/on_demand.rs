//! The on-demand controller: gives streams that are on demand the shards that their traffic needs.
//!
//! It works beside the leader of the metadata group: asks the leaders of groups for the load, the rules
//! (`on_demand.rs` of the limiter) for what follows, and proposes that as splits and merges like those
//! of a client, which the reshard controller carries out. What it remembers is only for its manners: a
//! new leader begins without it.

use crate::metadata::MetadataService;
use crate::metrics;
use crate::propose::propose;
use anabranch_catalog::{BeginReshard, BeginReshardError, CommandKind, ReshardStep, StreamMap, StreamStatus};
use anabranch_cluster::{collect_loads, shards_with_loads};
use anabranch_limiter::{HotKey, ShardBounds, ShardChange, plan};
use anabranch_types::limits::ON_DEMAND_SHARDS_MAX;
use anabranch_types::{HashKey, RequestId, StreamUid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the load is asked for, while there are on-demand streams.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leader of a group may take to tell its load.
const GROUP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a stream is left alone when its shards could not be split or merged: a disk is full, say.
const COOLDOWN: Duration = Duration::from_secs(60);
/// A hot key is told of again when it was not hot for so long.
const HOT_KEY_LOG_EXPIRY: Duration = Duration::from_secs(600);

/// What was done lately. Times are those since node start.
#[derive(Default)]
struct History {
    /// Open shards that streams have when what was begun is carried out.
    begun: BTreeMap<StreamUid, u32>,
    cooldown_until: BTreeMap<StreamUid, Duration>,
    /// When keys were last hot.
    hot_keys: BTreeMap<(StreamUid, HashKey), Duration>,
}

/// Looks after on-demand streams while this replica leads, until the node stops.
pub(crate) async fn run(service: &MetadataService) {
    let metadata = &service.metadata;
    let stopping = metadata.env.tasks.stopping();
    let mut history = History::default();
    loop {
        let work = async {
            // Where no stream is on demand nobody is asked for anything.
            metadata.view.wait(|view| view.map.streams().any(|map| map.min_shards().is_some())).await;
            metadata.env.sleep(POLL_INTERVAL).await;
            if metadata.group.is_leader() {
                poll(service, &mut history).await;
            } else {
                history = History::default();
                metrics::hot_keys(0);
            }
        };
        tokio::select! {
            () = stopping.cancelled() => return,
            () = work => {}
        }
    }
}

async fn poll(service: &MetadataService, history: &mut History) {
    let metadata = &service.metadata;
    let view = metadata.view.load();
    let is_on_demand = |map: &&Arc<StreamMap>| {
        map.min_shards().is_some() && matches!(map.stream.status, StreamStatus::Active | StreamStatus::Updating)
    };
    let streams: Vec<Arc<StreamMap>> = view.map.streams().filter(is_on_demand).cloned().collect();
    let loads = collect_loads(&service.router, &streams, metadata.env.clock.monotonic() + GROUP_TIMEOUT).await;
    let (now, wall) = (metadata.env.clock.monotonic(), metadata.env.now());
    let mut hot_keys = 0;
    for map in &streams {
        // More than the account has left would be refused as a whole.
        let left = metadata.shards_max.saturating_sub(view.map.open_shard_count(map.stream.account));
        let most = ON_DEMAND_SHARDS_MAX.min(map.open_count().saturating_add(left));
        let bounds = ShardBounds { least: map.min_shards().unwrap_or(0).min(most), most };
        let plan = plan(&shards_with_loads(map, &loads, wall), bounds);
        hot_keys += plan.hot_keys.len();
        history.log_hot_keys(map, &plan.hot_keys, now);
        if map.stream.status == StreamStatus::Active && history.may_begin(map, now) && !plan.steps.is_empty() {
            begin(service, map, &plan.steps, history).await;
        }
    }
    history.hot_keys.retain(|_, seen| now.saturating_sub(*seen) < HOT_KEY_LOG_EXPIRY);
    history.begun.retain(|uid, _| view.map.stream(*uid).is_some());
    history.cooldown_until.retain(|_, until| now < *until);
    metrics::hot_keys(hot_keys);
}

impl History {
    /// Logs each key that has become hot.
    fn log_hot_keys(&mut self, map: &StreamMap, hot_keys: &[HotKey], now: Duration) {
        for HotKey { shard, key, per_mille } in hot_keys {
            if self.hot_keys.insert((map.stream.uid, *key), now).is_none() {
                let (stream, percent) = (&map.stream.name, per_mille / 10);
                tracing::warn!(%stream, %shard, hash_key = %key, percent, "one key alone is more than a shard takes");
            }
        }
    }

    /// Whether an active stream may be resharded again. One whose last reshard came to nothing is left
    /// alone for a while.
    fn may_begin(&mut self, map: &StreamMap, now: Duration) -> bool {
        let uid = map.stream.uid;
        if self.begun.remove(&uid).is_some_and(|expected| expected != map.open_count()) {
            self.cooldown_until.insert(uid, now + COOLDOWN);
        }
        self.cooldown_until.get(&uid).is_none_or(|until| *until <= now)
    }
}

async fn begin(service: &MetadataService, map: &StreamMap, reshapes: &[ShardChange], history: &mut History) {
    let metadata = &service.metadata;
    let (uid, stream) = (map.stream.uid, &map.stream.name);
    let is_known = metadata.view.load().feature_level >= CommandKind::BeginReshard.level();
    // New shards take space, as what clients ask for.
    if !is_known || metadata.writable.check().is_err() || metadata.group.check_space().is_err() {
        return;
    }
    let command = BeginReshard {
        uid,
        steps: reshapes.iter().map(step).collect(),
        now: metadata.env.now(),
        shard_limit: metadata.shards_max,
        request: RequestId(metadata.env.random.u128()),
    };
    match propose(&metadata.group, &command).await {
        Ok(Ok(begun)) => {
            history.begun.insert(uid, begun.after);
            metrics::on_demand_reshard(begun.after > begun.before);
            tracing::info!(%stream, before = begun.before, after = begun.after, "on-demand stream gets other shards");
        }
        // Somebody else was faster.
        Ok(Err(BeginReshardError::NoStream { .. } | BeginReshardError::Status { .. })) => {}
        Ok(Err(
            rejection @ (BeginReshardError::NotBootstrapped
            | BeginReshardError::FeatureLevel { .. }
            | BeginReshardError::ShardLimit { .. }
            | BeginReshardError::Steps { .. }),
        )) => {
            let until = metadata.env.clock.monotonic() + COOLDOWN;
            history.cooldown_until.insert(uid, until);
            tracing::warn!(%stream, %rejection, "on-demand stream keeps its shards for now");
        }
        // What was begun all the same is found by the next look.
        Err(error) => tracing::warn!(%stream, %error, "on-demand stream keeps its shards for now"),
    }
}

fn step(reshape: &ShardChange) -> ReshardStep {
    match *reshape {
        ShardChange::Split { shard, at } => ReshardStep::Split { parent: shard, at },
        ShardChange::Merge { lower, upper } => ReshardStep::Merge { parent: lower, adjacent: upper },
    }
}
