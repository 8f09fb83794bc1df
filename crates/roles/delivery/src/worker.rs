//! Delivers this node's shards of one channel. Between steps, the records wait in their shards and not in memory.

use crate::Delivery;
use crate::batch::Layout;
use crate::limits::{RETRY_PAUSE, STALL_PAUSE, STANDBY_INTERVAL, STEPS_AT_ONCE, TICK, UPLOAD_MARGIN};
use crate::shard_io::{Buckets, History, ShardIo};
use crate::slots::{ChannelSlots, Slots};
use crate::standby::Standby;
use crate::step::{Step, Stop};
use anabranch_catalog::{NodeRole, NodeState, Shard, ShardMap};
use anabranch_channel::{ChannelKey, Command, Cursor, Object, Stage};
use anabranch_client::Ancestry;
use anabranch_gateway::ChannelHandle;
use anabranch_service::ApiError;
use anabranch_types::{Monotonic, NodeId, ShardEpoch, ShardId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

type Schedule = BTreeMap<ShardId, LastStep>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LastStep {
    /// Sorts such shards last, because their next failure ends the pass.
    store_failed: bool,
    /// When it began, or when it failed.
    at: Monotonic,
    /// The time until the next step. `None` stands for the channel's freshness.
    pause: Option<Duration>,
    /// The cursor's version, as this gateway last wrote or saw it.
    version: u64,
}

impl LastStep {
    fn contested(at: Monotonic, version: u64) -> Self {
        LastStep { store_failed: false, at, pause: Some(STANDBY_INTERVAL), version }
    }
}

/// Whether another gateway has logged or renewed an upload since this one saw the cursor.
fn is_uploaded_elsewhere(cursor: Cursor, seen_version: Option<u64>) -> bool {
    matches!(cursor.stage, Stage::Uploading(_)) && seen_version.is_some_and(|seen| seen != cursor.version)
}

struct Outcome {
    shard: ShardEpoch,
    version: u64,
    /// Whether more records are waiting.
    result: Result<bool, Stop>,
}

struct Worker {
    delivery: Arc<Delivery>,
    slots: ChannelSlots,
    key: ChannelKey,
    buckets: Buckets,
    history: Mutex<History>,
}

pub(crate) async fn run(delivery: Arc<Delivery>, slots: Arc<Slots>, key: ChannelKey) {
    let Some(channel) = delivery.gateway.channel(&delivery.gateway.view().load().map, key) else { return };
    let slots = slots.for_channel(Object::ALL.map(|object| object.bucket(channel.settings()).name.clone()));
    let worker = Worker { delivery, slots, key, buckets: Buckets::default(), history: Mutex::default() };
    let env = &worker.delivery.env;
    let mut schedule = Schedule::new();
    let work = async {
        let mut standby = Standby::default();
        loop {
            standby.check(&worker.delivery, key).await;
            let due = worker.due(&mut schedule, &mut standby.adopted);
            if due.is_empty() {
                env.sleep(TICK).await;
            } else if let Err(error) = worker.pass(due, &mut schedule, &mut standby).await {
                tracing::debug!(%error, "a channel's progress is unavailable");
                env.sleep(RETRY_PAUSE).await;
            }
        }
    };
    let gateway = &worker.delivery.gateway;
    tokio::select! {
        _ = gateway.view().wait(|view| gateway.channel(&view.map, key).is_none()) => {}
        () = work => {}
        _ = futures::future::join_all(Object::ALL.map(|object| worker.watch_stalls(object))) => {}
    }
}

impl Worker {
    /// This node's shards that need a step, starting with the one that has waited longest. Adopted ones come last.
    fn due(&self, schedule: &mut Schedule, adopted: &mut BTreeSet<ShardId>) -> Vec<ShardId> {
        let Delivery { node, gateway, env, .. } = &*self.delivery;
        let map = Arc::clone(&gateway.view().load().map);
        let now = env.clock.monotonic();
        let Some(channel) = gateway.channel(&map, self.key) else { return Vec::new() };
        let nodes = self.gateways(&map);
        let Some(place) = nodes.iter().position(|other| other == node) else { return Vec::new() };
        // Moving a shard costs nothing, so the assignment need not be stable.
        let is_own = |shard: &ShardId| (self.key.stream.0 + u64::from(shard.0)) % nodes.len() as u64 == place as u64;
        adopted.retain(|shard| !is_own(shard));
        let is_served = |shard: &ShardId| is_own(shard) || adopted.contains(shard);
        schedule.retain(|shard, _| is_served(shard) && channel.map.shard(*shard).is_some());
        let usual = channel.settings().freshness.saturating_sub(UPLOAD_MARGIN);
        let is_due =
            |shard: &ShardId| schedule.get(shard).is_none_or(|last| now >= last.at + last.pause.unwrap_or(usual));
        let mut due: Vec<_> =
            channel.map.shards().iter().map(|shard| shard.id).filter(is_served).filter(is_due).collect();
        due.sort_by_key(|shard| (adopted.contains(shard), schedule.get(shard).copied()));
        due
    }

    /// Only gateways deliver, because other nodes may lack the master keys.
    fn gateways(&self, map: &ShardMap) -> Vec<NodeId> {
        let gateways = map.nodes().filter(|node| node.roles.has(NodeRole::Gateway) && node.state != NodeState::Lost);
        gateways.map(|node| node.id).filter(|node| !(self.delivery.is_down)(*node)).collect()
    }

    /// Takes one step in each of the shards. A failure of the store ends the pass, so that an outage costs little CPU.
    async fn pass(&self, due: Vec<ShardId>, schedule: &mut Schedule, standby: &mut Standby) -> Result<(), ApiError> {
        let Standby { adopted, versions, .. } = standby;
        let Delivery { gateway, env, .. } = &*self.delivery;
        let began = env.clock.monotonic();
        let mut progress = gateway.channel_progress(self.key).await?;
        // An older catalog could list a shard whose cursor is already deleted.
        let map = gateway.newest_map().await?;
        let Some(channel) = gateway.channel(&map, self.key) else { return Ok(()) };
        let mut due = due.into_iter();
        let mut steps = FuturesUnordered::new();
        let mut store_fails = false;
        loop {
            while !store_fails && steps.len() < STEPS_AT_ONCE {
                let Some(id) = due.next() else { break };
                let Some(shard) = channel.map.shard(id) else { continue };
                let is_shown = progress.failure.as_ref().is_some_and(|(shown, _)| *shown == shard.epoch());
                let stored = progress.cursors.get(&shard.epoch()).copied();
                let seen = schedule.get(&id).map(|last| last.version).or(versions.get(&id).copied());
                if let Some(cursor) = stored.filter(|cursor| is_uploaded_elsewhere(*cursor, seen)) {
                    schedule.insert(id, LastStep::contested(env.clock.monotonic(), cursor.version));
                    continue;
                }
                let clears = is_shown && !adopted.contains(&id);
                steps.push(self.step(&channel, shard, stored, clears));
            }
            let Some(Outcome { shard, version, result }) = steps.next().await else { break };
            let store_failed = matches!(result, Err(Stop::Store(_)));
            store_fails |= store_failed;
            let now = env.clock.monotonic();
            let last = match result {
                Ok(has_more) => {
                    LastStep { store_failed, at: began, pause: has_more.then_some(Duration::ZERO), version }
                }
                Err(Stop::Stale) => LastStep::contested(now, version),
                Err(_) => LastStep { store_failed, at: now, pause: Some(RETRY_PAUSE), version },
            };
            schedule.insert(shard.shard, last);
            // Only a shard's own gateway reports, so that the status names the node to repair.
            if !adopted.contains(&shard.shard) {
                self.report(&channel, shard, result, &mut progress.failure).await?;
            } else if !matches!(result, Ok(true) | Err(Stop::Stale | Stop::Unconfirmed)) {
                adopted.remove(&shard.shard);
                schedule.remove(&shard.shard);
            }
        }
        if store_fails {
            env.sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// `clears` is whether a success removes the failure from the channel's status.
    async fn step(&self, channel: &ChannelHandle, shard: &Shard, stored: Option<Cursor>, clears: bool) -> Outcome {
        let io = self.io(channel, shard);
        let settings = channel.settings();
        let closed = channel.map.shards().iter().filter_map(|other| Some((other.range, other.ending()?)));
        let ancestry = Ancestry::new(shard.range, closed);
        let layout = Layout { format: settings.format, compression: settings.compression, ancestry };
        let cursor = stored.unwrap_or_else(|| channel.first_cursor(shard));
        let mut step = Step { io: &io, env: &self.delivery.env, slots: &self.slots, layout, cursor, is_costly: false };
        let mut result = self.slots.run(false, step.take(stored.is_some())).await;
        if result == Err(Stop::Costly) {
            step.is_costly = true;
            result = self.slots.run(true, step.take(true)).await;
        }
        if clears && result.is_ok() {
            result = io.repeat_failed(&self.slots).await.and(result);
        }
        Outcome { shard: shard.epoch(), version: step.cursor.version, result }
    }

    fn io<'a>(&'a self, channel: &'a ChannelHandle, shard: &'a Shard) -> ShardIo<'a> {
        ShardIo { delivery: &self.delivery, channel, buckets: &self.buckets, history: &self.history, shard }
    }

    /// Tests a stalled bucket outside of the steps, so that neither slots nor other shards wait for it.
    async fn watch_stalls(&self, object: Object) {
        let Delivery { gateway, env, .. } = &*self.delivery;
        loop {
            env.sleep(RETRY_PAUSE).await;
            let Some(shard) = self.history.lock().stalled(object) else { continue };
            env.sleep(STALL_PAUSE).await;
            let Some(channel) = gateway.channel(&gateway.view().load().map, self.key) else { return };
            self.io(&channel, &shard).test_stalled(object).await;
        }
    }

    /// The status shows the first shard that failed until that one recovers, so an outage causes few writes.
    async fn report(
        &self,
        channel: &ChannelHandle,
        shard: ShardEpoch,
        result: Result<bool, Stop>,
        shown: &mut Option<(ShardEpoch, String)>,
    ) -> Result<(), ApiError> {
        let failure = match result {
            Ok(_) => None,
            Err(Stop::Stale | Stop::Unconfirmed | Stop::Costly) => return Ok(()),
            Err(Stop::Read(cause) | Stop::Store(cause)) => {
                Some((shard, format!("node {} {cause}", self.delivery.node)))
            }
        };
        if *shown == failure || shown.as_ref().is_some_and(|(other, _)| *other != shard) {
            return Ok(());
        }
        self.delivery.gateway.change_progress(self.key, Command::Report(failure.clone())).await?;
        let name = &channel.definition.name;
        match &failure {
            Some((_, reason)) => tracing::warn!(channel = %name, reason = reason.as_str(), "delivery fails"),
            None => tracing::info!(channel = %name, "delivery continues"),
        }
        *shown = failure;
        Ok(())
    }
}
