//! The on-demand controller. Scales on-demand streams to their traffic.
//!
//! It runs on the catalog's leader. It collects the load from the groups' leaders, runs the limiter's planner, and
//! proposes the resulting splits and merges for the reshard controller to execute. Its state only limits retries and
//! logging, so a new leader can start without it.

use crate::metadata::{Metadata, MetadataService};
use crate::metrics;
use crate::propose::propose;
use anabranch_catalog::{BeginReshard, BeginReshardError, ReshardStep, StreamMap, StreamStatus};
use anabranch_cluster::{collect_loads, shards_with_loads};
use anabranch_limiter::{HotKey, ShardBounds, ShardChange, plan};
use anabranch_types::limits::ON_DEMAND_SHARDS_MAX;
use anabranch_types::{HashKey, Monotonic, RequestId, StreamUid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the load is collected while there are on-demand streams.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a group's leader may take to report its load.
const GROUP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a stream is skipped after a failed reshard, for example on a full disk.
const COOLDOWN: Duration = Duration::from_secs(60);
/// A hot key is logged again if it was not hot for this long.
const HOT_KEY_LOG_EXPIRY: Duration = Duration::from_secs(600);

/// Recent activity.
#[derive(Default)]
struct History {
    /// The open shard count that each started reshard should reach.
    begun: BTreeMap<StreamUid, u32>,
    cooldown_until: BTreeMap<StreamUid, Monotonic>,
    /// When keys were last hot.
    hot_keys: BTreeMap<(StreamUid, HashKey), Monotonic>,
}

/// Scales on-demand streams while this replica leads, until the node stops.
pub(crate) async fn run(service: MetadataService) {
    let metadata = &service.metadata;
    let mut history = History::default();
    loop {
        // Stay idle while no stream is on demand.
        metadata.view.wait(|view| view.map.has_on_demand_streams()).await;
        metadata.env.sleep(POLL_INTERVAL).await;
        if metadata.group.is_leader() {
            poll(&service, &mut history).await;
        } else {
            history = History::default();
            metrics::hot_keys().set(0);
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

    let now = metadata.env.clock.monotonic();
    let wall = metadata.env.now();
    let mut hot_keys = 0;
    for map in &streams {
        let left = metadata.shards_max.saturating_sub(view.map.open_shard_count(map.stream.account));
        let plan = plan(&shards_with_loads(map, &loads, wall), bounds(map, left));
        hot_keys += plan.hot_keys.len();
        history.log_hot_keys(map, &plan.hot_keys, now);
        if map.stream.status == StreamStatus::Active && history.may_begin(map, now) && !plan.steps.is_empty() {
            begin(service, map, &plan.steps, history).await;
        }
    }

    history.hot_keys.retain(|_, seen| now.saturating_sub(*seen) < HOT_KEY_LOG_EXPIRY);
    history.begun.retain(|uid, _| view.map.stream(*uid).is_some());
    history.cooldown_until.retain(|_, until| now < *until);
    metrics::hot_keys().set(hot_keys as f64);
}

/// The shard counts that a plan may reach, if the account has `left` more. The catalog would reject a larger plan as a
/// whole.
fn bounds(map: &StreamMap, left: u32) -> ShardBounds {
    let most = ON_DEMAND_SHARDS_MAX.min(map.open_count().saturating_add(left));
    ShardBounds { least: map.min_shards().unwrap_or(0).min(most), most }
}

impl History {
    /// Logs each key that has become hot.
    fn log_hot_keys(&mut self, map: &StreamMap, hot_keys: &[HotKey], now: Monotonic) {
        for HotKey { shard, key, per_mille } in hot_keys {
            if self.hot_keys.insert((map.stream.uid, *key), now).is_none() {
                let stream = &map.stream.name;
                let percent = per_mille / 10;
                tracing::warn!(%stream, %shard, hash_key = %key, percent, "one key exceeds a shard's write limit");
            }
        }
    }

    /// Whether an active stream may be resharded now. A failed reshard starts a cooldown.
    fn may_begin(&mut self, map: &StreamMap, now: Monotonic) -> bool {
        let uid = map.stream.uid;
        if self.begun.remove(&uid).is_some_and(|expected| expected != map.open_count()) {
            self.cooldown_until.insert(uid, now + COOLDOWN);
        }
        self.cooldown_until.get(&uid).is_none_or(|until| *until <= now)
    }
}

/// Whether a plan that was made from `map` may be proposed now.
fn may_propose(metadata: &Metadata, map: &StreamMap) -> bool {
    // A group reports a shard that has just moved away as idle, so a plan from the time of a split could merge busy
    // shards.
    let view = metadata.view.load();
    let uid = map.stream.uid;
    if view.map.is_splitting(uid) || view.map.stream(uid).is_none_or(|now| now.groups() != map.groups()) {
        return false;
    }

    // New shards need disk space, like those that clients request.
    metadata.writable.check().is_ok() && metadata.group.check_space().is_ok()
}

async fn begin(service: &MetadataService, map: &StreamMap, reshapes: &[ShardChange], history: &mut History) {
    let metadata = &service.metadata;
    if !may_propose(metadata, map) {
        return;
    }

    let uid = map.stream.uid;
    let stream = &map.stream.name;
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
            metrics::on_demand_reshards(if begun.after > begun.before { "up" } else { "down" }).increment(1);
            tracing::info!(%stream, before = begun.before, after = begun.after, "resharding on-demand stream");
        }
        // Another change to the stream came first.
        Ok(Err(BeginReshardError::NoStream { .. } | BeginReshardError::Status { .. })) => {}
        Ok(Err(
            rejection @ (BeginReshardError::NotBootstrapped
            | BeginReshardError::FeatureLevel { .. }
            | BeginReshardError::ShardLimit { .. }
            | BeginReshardError::Steps { .. }),
        )) => {
            let until = metadata.env.clock.monotonic() + COOLDOWN;
            history.cooldown_until.insert(uid, until);
            tracing::warn!(%stream, %rejection, "failed to reshard on-demand stream; will retry");
        }
        // If the reshard started anyway, the next poll sees it.
        Err(error) => tracing::warn!(%stream, %error, "failed to reshard on-demand stream; will retry"),
    }
}

fn step(reshape: &ShardChange) -> ReshardStep {
    match *reshape {
        ShardChange::Split { shard, at } => ReshardStep::Split { parent: shard, at },
        ShardChange::Merge { lower, upper } => ReshardStep::Merge { parent: lower, adjacent: upper },
    }
}
