//! Workers of one consumer group. They rejoin through random nodes, stall past their lease time, ignore revocations, and
//! checkpoint at the last moment or under leases that have ended. Each lease counts as one reader, so a gap after a checkpoint violates I5.

use crate::client::{RESPONSE_TIMEOUT, World, context, sequence, stream, stream_name};
use crate::client_port::{ClientPort, NoResponse};
use crate::reader::for_checker;
use anabranch_catalog::StreamMap;
use anabranch_checker::Event;
use anabranch_service::{
    Checkpoint, Consume, ConsumerGroups, GroupEvent, GroupSelector, GroupStart, GroupUpdate, LeaseId, Release,
};
use anabranch_types::{AccountId, ConsumerName, RequestId, SequenceNumber};
use futures::channel::mpsc;
use futures::{SinkExt, StreamExt};
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LEASE_TIME: Duration = Duration::from_secs(2);
/// How long a worker keeps one stream open.
const SESSION_MS: std::ops::RangeInclusive<u64> = 500..=8_000;
/// Added to an epoch to get a reader number that no other client has.
const FIRST_READER: u64 = 1 << 32;
/// The leader notices a deadline within this time.
const EXPIRY_DELAY_MS: u64 = 200;
/// Each host of the simulation has a clock of its own, and they advance in steps.
const CLOCK_ERROR_MS: u64 = 20;
const PAUSE: Duration = Duration::from_millis(100);

fn group() -> GroupSelector {
    GroupSelector { stream: stream(), name: ConsumerName::new("workers").expect("a valid name") }
}

fn now_ms() -> u64 {
    turmoil::sim_elapsed().expect("workers run in the simulation").as_millis() as u64
}

struct Worker {
    world: World,
    name: String,
    rng: StdRng,
    /// The node that serves its current stream.
    node: ClientPort,
    /// How often the worker misbehaves, per event.
    fault_chance: f64,
    /// The last record received under each lease that the worker ever had.
    received: BTreeMap<LeaseId, Option<SequenceNumber>>,
    /// The leases of the current stream that it has not released.
    held: BTreeSet<LeaseId>,
    /// When it last got a successful response.
    renewed_ms: u64,
    /// Whether a join had no known result. It could still be applied, and would end the leases of a later stream.
    has_lost_join: bool,
}

impl World {
    fn worker(&self, name: String, fault_chance: f64) -> Worker {
        Worker {
            world: self.clone(),
            node: self.ports[0].clone(),
            rng: self.plan.random_for(&name),
            name,
            fault_chance,
            received: BTreeMap::new(),
            held: BTreeSet::new(),
            renewed_ms: 0,
            has_lost_join: false,
        }
    }

    /// Runs an unreliable worker until `stop` is set.
    pub async fn work(self, number: usize, stop: Arc<AtomicBool>) {
        let mut worker = self.worker(format!("worker {number}"), 0.03);
        while !stop.load(Ordering::Relaxed) {
            worker.session().await;
            if std::mem::take(&mut worker.has_lost_join) {
                worker.name = format!("worker {number} at {}", now_ms());
            }
        }
    }

    /// Runs a reliable worker until only the open shards are unfinished, and none of them lags.
    pub async fn finish_work(&self, map: &StreamMap) {
        let (mut worker, mut rng) = (self.worker("last worker".to_owned(), 0.0), self.plan.random_for("describe"));
        loop {
            worker.session().await;
            let request = RequestId(rng.random());
            let described = worker.node.call(RESPONSE_TIMEOUT, move |serving| async move {
                serving
                    .coordination
                    .describe(&context(&serving, request), group(), anabranch_service::GroupDetail::Lag)
                    .await
            });
            if let Ok(Ok(described)) = described.await
                && described.shards.len() == map.open_shards().len()
                && described.shards.iter().all(|shard| shard.lag == Some(Duration::ZERO))
            {
                return;
            }
        }
    }
}

impl Worker {
    /// Joins and handles events for a while. The events travel in memory; the worker's own calls use the network.
    async fn session(&mut self) {
        let (request, span) = (RequestId(self.rng.random()), Duration::from_millis(self.rng.random_range(SESSION_MS)));
        let (worker_name, (mut sender, mut receiver)) = (Some(self.name.clone()), mpsc::channel(2));
        self.node = self.world.any_node(&mut self.rng).clone();
        let node = self.node.clone();
        let stream = node.call(span + RESPONSE_TIMEOUT, move |serving| async move {
            let forward = async {
                let (context, lease_time) = (context(&serving, request), Some(LEASE_TIME));
                let join =
                    Consume { group: group(), worker_name, start: GroupStart::Oldest, lease_time, records_max: None };
                let mut events = serving.coordination.consume(&context, join).await.ok()?;
                while let Ok(event) = events.next().await? {
                    let mut parents = Vec::new();
                    if let GroupEvent::Granted { lease, .. } = &event {
                        let shard = |view: &anabranch_cluster::ClusterView| {
                            view.map.stream_named(AccountId::DEFAULT, &stream_name())?.shard(lease.shard).copied()
                        };
                        let of = shard(&*serving.metadata.view().wait(|view| shard(view).is_some()).await)?.parents;
                        parents.extend(of.parent().into_iter().chain(of.adjacent()).map(|parent| parent.0));
                    }
                    sender.send((event, parents)).await.ok()?;
                }
                Some(())
            };
            drop(tokio::time::timeout(span, forward).await);
        });
        let mut has_joined = false;
        let handle = async {
            while let Some((event, parents)) = receiver.next().await {
                has_joined = true;
                if !self.handle(event, parents).await {
                    break;
                }
            }
            receiver.close();
        };
        let (ended, ()) = futures::future::join(stream, handle).await;

        self.has_lost_join |= !has_joined && ended != Err(NoResponse::NotSent);
        self.held.clone().into_iter().for_each(|lease| self.abandon(lease));
        tokio::time::sleep(PAUSE).await;
    }

    /// Returns false if the worker has to join again.
    async fn handle(&mut self, event: GroupEvent, parents: Vec<u32>) -> bool {
        if self.rng.random_bool(self.fault_chance / 3.0) {
            tokio::time::sleep(LEASE_TIME.mul_f64(self.rng.random_range(0.5..2.0))).await;
        }
        if self.rng.random_bool(self.fault_chance) {
            self.checkpoint_at_the_deadline().await;
        }
        if self.rng.random_bool(self.fault_chance) && !self.received.is_empty() {
            let any = self.received.keys().nth(self.rng.random_range(0..self.received.len())).expect("in range");
            self.checkpoint(*any, Release::Keep).await;
        }
        match event {
            GroupEvent::Heartbeat(worker, _) => _ = self.update(GroupUpdate::Renew(worker)).await,
            GroupEvent::Granted { lease, checkpoint, .. } => {
                let last = checkpoint.map(|checkpoint| checkpoint.sequence_number);
                let (shard, epoch, after) = (lease.shard.0, lease.epoch.0, last.map(sequence));
                self.world.history.record(Event::Granted { shard, epoch, parents, after, now_ms: now_ms() });
                self.held.insert(lease);
                self.received.insert(lease, last);
            }
            GroupEvent::Records { lease, records, .. } => {
                if records.chunks.list_bytes() < records.chunks.plain_bytes() {
                    tracing::info!("a worker received compressed chunks");
                }
                self.record_read(lease, &records.unpack().expect("stored chunks expand"));
                if self.fault_chance == 0.0 || self.rng.random_bool(0.5) {
                    self.checkpoint(lease, Release::Keep).await;
                }
            }
            GroupEvent::Revoked(lease) => {
                return self.rng.random_bool(self.fault_chance * 5.0)
                    || self.checkpoint(lease, Release::HandOver).await;
            }
            GroupEvent::ShardEnded(lease) => {
                self.record_read(lease, &[]);
                return self.checkpoint(lease, Release::Finish).await;
            }
            GroupEvent::Released(_) | GroupEvent::Unreadable(..) | GroupEvent::Trimmed(..) => {}
        }
        true
    }

    /// Lets a checkpoint race the worker's expiry.
    async fn checkpoint_at_the_deadline(&mut self) {
        let Some(lease) = self.held.first().copied() else { return };
        let due_ms = self.renewed_ms + LEASE_TIME.as_millis() as u64 + self.rng.random_range(0..EXPIRY_DELAY_MS);
        tokio::time::sleep(Duration::from_millis(due_ms.saturating_sub(now_ms() + EXPIRY_DELAY_MS / 2))).await;
        if self.checkpoint(lease, Release::Keep).await {
            // A handler relies on that response, and does not look at its events meanwhile.
            tokio::time::sleep(LEASE_TIME / 2).await;
        }
    }

    fn abandon(&mut self, lease: LeaseId) {
        self.held.remove(&lease);
        self.world.history.record(Event::Abandoned { shard: lease.shard.0, epoch: lease.epoch.0, now_ms: now_ms() });
    }

    /// No records stand for the end of the shard.
    fn record_read(&mut self, lease: LeaseId, records: &[anabranch_service::Record]) {
        let (history, last) =
            (&self.world.history, self.received.get_mut(&lease).expect("a grant precedes its records"));
        let (op, reader, ended) = (history.next_op(), FIRST_READER + lease.epoch.0, records.is_empty());
        history.record(Event::Read { op, reader, shard: lease.shard.0, after: last.map(sequence) });
        history.record(Event::Seen { op, records: for_checker(records), tip: ended, ended });
        *last = records.last().map(|record| record.sequence_number).or(*last);
    }

    async fn checkpoint(&mut self, lease: LeaseId, release: Release) -> bool {
        let (op, last) = (self.world.history.next_op(), self.received[&lease]);
        let (shard, epoch, finishes) = (lease.shard.0, lease.epoch.0, release == Release::Finish);
        self.world.history.record(Event::Checkpoint { op, shard, epoch, after: last.map(sequence), finishes });
        let checkpoint = last.map(|sequence_number| Checkpoint { sequence_number, sub_sequence_number: None });
        if release != Release::Keep {
            self.abandon(lease);
        }

        let until_ms = now_ms() + LEASE_TIME.as_millis() as u64 - CLOCK_ERROR_MS;
        let Some(is_revoked) = self.update(GroupUpdate::Checkpoint(lease, checkpoint, release)).await else {
            return false;
        };
        self.world.history.record(Event::Checkpointed { op });
        if !is_revoked && !self.has_lost_join {
            self.world.history.record(Event::Confirmed { shard, epoch, until_ms });
        }
        true
    }

    /// An unreliable worker calls random nodes until one responds. Returns whether the lease is revoked, or `None` if
    /// the update failed.
    async fn update(&mut self, update: GroupUpdate) -> Option<bool> {
        for _ in 0..4 {
            let request = RequestId(self.rng.random());
            let node = if self.fault_chance == 0.0 { &self.node } else { self.world.any_node(&mut self.rng) };
            let call = node.call(RESPONSE_TIMEOUT, move |serving| async move {
                serving.coordination.update(&context(&serving, request), group(), update).await
            });
            if let Ok(result) = call.await {
                if result.is_ok() {
                    self.renewed_ms = now_ms();
                }
                return result.ok();
            }
        }
        None
    }
}
