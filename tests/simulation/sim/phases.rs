//! What clients do in each phase of a run.

use crate::client::{REQUEST_DEADLINE, RESPONSE_TIMEOUT, World};
use crate::operator::DesiredStates;
use crate::plan::Splits;
use crate::reader::{Follower, ReadMode};
use anabranch_catalog::StreamMap;
use anabranch_checker::Event;
use anabranch_cluster::{StateHash, StorageNode};
use anabranch_types::GroupId;
use futures::future::OptionFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;

const READERS: usize = 2;
/// The number of workers in the consumer group, and of clients of the counter item.
const COORDINATION_CLIENTS: usize = 3;
/// The first client number for the final writes to every shard.
const FIRST_OF_LAST_PRODUCERS: usize = 1_000;
/// The first client number for the final scans.
const FIRST_OF_LAST_READERS: usize = 1_000;
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Nodes join.
    Growing,
    /// Faults are injected.
    Safety,
    /// All faults have ended.
    Healed,
    /// Every group has a leader.
    Converged,
}

#[derive(Default)]
pub struct Progress {
    /// The stream exists.
    pub serves: bool,
    /// All writers have stopped.
    pub is_quiet: bool,
    /// The final scan is complete, and each group's replicas are at the same index.
    pub is_done: bool,
}

/// Runs all clients from the start of a run to its end.
pub async fn play(
    world: World,
    desired_states: DesiredStates,
    mut phase: watch::Receiver<Phase>,
    progress: Arc<Mutex<Progress>>,
) {
    reach(&mut phase, Phase::Safety).await;
    set_up(&world).await;
    progress.lock().serves = true;
    // It ends with the run.
    drop(tokio::task::spawn_local(world.clone().operate(desired_states)));
    let stop = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    for producer in 0..world.plan.producers {
        clients.spawn_local(world.clone().produce(producer, Arc::clone(&stop)));
    }
    world.spawn_resenders(&mut clients, &stop);
    for number in (0..COORDINATION_CLIENTS).filter(|_| world.plan.coordinates) {
        clients.spawn_local(world.clone().work(number, Arc::clone(&stop)));
        clients.spawn_local(world.clone().count(number, Arc::clone(&stop)));
    }
    if world.plan.has_queue {
        clients.spawn_local(world.clone().use_queue(Arc::clone(&stop)));
    }
    let mut other_streams = world.spawn_channel(&stop, &phase);
    if world.plan.has_trims() {
        other_streams.spawn_local(world.clone().use_trims(phase.clone()));
    }
    let mut followers = JoinSet::new();
    for reader in 0..READERS {
        followers.spawn_local(world.clone().follow(reader, ReadMode::Polls, Arc::clone(&stop)));
    }
    let consumer = if world.plan.subscribes { Some(world.register_consumer("listener").await) } else { None };
    let subscribes = consumer.map(ReadMode::Subscribes);
    if let Some(mode) = &subscribes {
        followers.spawn_local(world.clone().follow(READERS, mode.clone(), Arc::clone(&stop)));
    }
    let resharded = Arc::new(AtomicU32::new(0));
    if world.plan.reshards {
        clients.spawn_local(world.clone().reshard(Arc::clone(&stop), Arc::clone(&resharded)));
    }
    spawn_optional_clients(&world, &mut clients, &stop);
    let mut settings_clients = JoinSet::new();
    if world.plan.changes_settings {
        settings_clients.spawn_local(world.clone().change_settings(Arc::clone(&stop)));
    }
    reach(&mut phase, Phase::Healed).await;
    stop.store(true, Ordering::Relaxed);
    while let Some(ended) = clients.join_next().await {
        ended.expect("a client does not panic");
    }
    let (followers, attempts) = (followers.join_all().await, settings_clients.join_all().await.concat());
    // A node may still run a request that its client has given up on.
    let late_calls = tokio::time::sleep(REQUEST_DEADLINE);
    progress.lock().is_quiet = true;
    reach(&mut phase, Phase::Converged).await;
    if world.plan.changes_settings {
        late_calls.await;
        world.change_settings_once_more(&attempts).await;
    }
    let map = if world.plan.reshards {
        world.reshard_once_more(resharded.load(Ordering::Relaxed)).await
    } else {
        world.settled_stream().await
    };
    world.write_to_every_shard(&map).await;
    if world.plan.coordinates {
        world.finish_work(&map).await;
        world.read_final_count().await;
    }
    other_streams.join_all().await;
    check_final_contents(&world, &map, followers, subscribes).await;
    progress.lock().is_done = true;
}

async fn set_up(world: &World) {
    world.create_stream().await;
    if world.plan.coordinates {
        world.create_table().await;
    }
    if world.plan.has_queue {
        world.switch_to_on_demand().await;
    }
}

/// Reads every shard to its tip, empties the queue, and compares the replicas.
async fn check_final_contents(world: &World, map: &StreamMap, followers: Vec<Follower>, subscribes: Option<ReadMode>) {
    let shards = world.record_shards(map);
    // Long-running readers must find every shard, and their iterators and continuations must still work.
    let arrivals = futures::future::join_all(followers.into_iter().map(|follower| world.catch_up(follower, map))).await;
    for known in arrivals {
        assert!(known.iter().eq(&shards), "a reader found the shards {known:?} instead of {shards:?}");
    }
    world.history.record(Event::Final);
    // Scan concurrently: there may be fifty shards, and half of the requests may go to a node that has left.
    let scans = shards.into_iter().map(|shard| {
        let mode = subscribes.as_ref().filter(|_| shard.0.is_multiple_of(2)).unwrap_or(&ReadMode::Polls);
        world.scan(FIRST_OF_LAST_READERS + shard.0 as usize, mode, shard)
    });
    let drain = OptionFuture::from(world.plan.has_queue.then(|| world.drain_queue()));
    futures::future::join(futures::future::join_all(scans), drain).await;
    world.wait_for_equal_replicas().await;
}

pub async fn reach(phase: &mut watch::Receiver<Phase>, wanted: Phase) {
    // A run that is dropped drops its clients too.
    drop(phase.wait_for(|phase| *phase >= wanted).await);
}

impl World {
    /// Writes one more acknowledged record to each open shard.
    async fn write_to_every_shard(&self, map: &StreamMap) {
        let mut rng = self.plan.random_for("last writes");
        for (nth, shard) in map.open_shards().enumerate() {
            let (producer, key) = (FIRST_OF_LAST_PRODUCERS + nth, "last".to_owned());
            while !self.put(&mut rng, producer, vec![key.clone()], Some(shard.range.start())).await {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Waits until each group's replicas are at the same index, and records their hashes (I9).
    async fn wait_for_equal_replicas(&self) {
        for group in self.groups().await {
            loop {
                let hashes = self.hashes(group).await;
                for StateHash { applied, hash } in &hashes {
                    self.history.record(Event::Replica { group: group.0, applied: *applied, hash: *hash });
                }
                if hashes.len() >= 3 && hashes.iter().all(|hash| hash.applied == hashes[0].applied) {
                    break;
                }
                // It may have been retired.
                if !self.groups().await.contains(&group) {
                    break;
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// The groups of the newest catalog, except its own. A removed node has an older one.
    async fn groups(&self) -> Vec<GroupId> {
        loop {
            let maps = self.ports.iter().map(|port| {
                port.call(RESPONSE_TIMEOUT, |serving| async move { Arc::clone(&serving.metadata.view().load().map) })
            });
            let maps = futures::future::join_all(maps).await;
            if let Some(map) = maps.into_iter().flatten().max_by_key(|map| map.version()) {
                return map.groups().map(|group| group.id).filter(|id| *id != GroupId::METADATA).collect();
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn hashes(&self, group: GroupId) -> Vec<StateHash> {
        let hashes = self.ports.iter().map(|port| {
            port.call(RESPONSE_TIMEOUT, move |serving| async move { serving.storage.state_hash(group).await })
        });
        let hashes = futures::future::join_all(hashes).await;
        hashes.into_iter().filter_map(|hash| hash.ok().and_then(Result::ok)).collect()
    }
}

fn spawn_optional_clients(world: &World, clients: &mut JoinSet<()>, stop: &Arc<AtomicBool>) {
    if world.plan.subscribes {
        clients.spawn_local(world.clone().fan_out(Arc::clone(stop)));
    }
    if world.plan.has_tier() {
        clients.spawn_local(world.clone().use_tier(Arc::clone(stop)));
    }
    if world.plan.deletes_streams {
        clients.spawn_local(world.clone().use_scratch_streams(Arc::clone(stop)));
    }
    if world.plan.splits == Splits::DuringFaults {
        clients.spawn_local(world.clone().split_and_retire_groups(Arc::clone(stop)));
    }
}
