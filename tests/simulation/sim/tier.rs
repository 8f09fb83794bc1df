//! The tier of a run, and the client that turns it on. Records leave the disks within seconds, so readers keep crossing
//! from objects to buckets.

use crate::client::{RESPONSE_TIMEOUT, World, context, stream};
use crate::cluster::Cluster;
use crate::tier_store::{Contents, STORE};
use anabranch_runtime::{Env, OnFailure};
use anabranch_s3::{StoreError, TierRequest, TierStore};
use anabranch_service::{Kinesis, UpdateLocalRetention};
use anabranch_storage::{StorageOptions, Tier, TierObjects, TierOptions};
use anabranch_types::{ClusterId, Counter, GroupId, Holder, RequestId};
use bytes::Bytes;
use rand::RngExt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

pub const LOCAL_RETENTION: Duration = Duration::from_secs(1);
const GRACE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);
const LATENCY_MS_MAX: u64 = 20;
/// Longer than an attempt of the router, and than an election.
const SLOW_CALL: Duration = Duration::from_secs(3);
/// Below the time for which a read waits for a permit.
const BUSY_FOR: Duration = Duration::from_millis(400);

/// Whether calls can be slow, fail or lose their response, and whether scans are delayed.
static HAS_FAULTS: AtomicBool = AtomicBool::new(false);

/// Gives a node the tier. All new streams are tiered.
pub fn with_tier(options: StorageOptions, cluster: ClusterId, env: &Env) -> StorageOptions {
    delay_scans(&options, env);
    let settings =
        TierOptions { location: "simulated".to_owned(), grace: GRACE, local_retention: Some(LOCAL_RETENTION) };
    let objects = TierObjects::new(Arc::new(Client(env.clone())), cluster);
    let tier = Tier::new(settings, objects, options.memory.clone(), env.clone());
    // Simulated nodes exchange no vitals.
    tier.observe_nodes(&anabranch_catalog::ShardMap::default(), &std::collections::BTreeMap::new());
    StorageOptions { tier: Some(Arc::new(tier)), ..options }
}

/// A simulated scan takes no time. Without a wait for its permit, no release could overtake a read.
fn delay_scans(options: &StorageOptions, env: &Env) {
    for permits in [&options.scans, &options.tip_scans] {
        let permits = permits.clone();
        let task_env = env.clone();
        env.tasks.spawn("busy disk", OnFailure::ShutDown, async move {
            while !task_env.tasks.stopping().is_cancelled() {
                task_env.sleep(PAUSE).await;
                if HAS_FAULTS.load(Ordering::Relaxed) {
                    let _all = permits.take(Holder::Node, None, permits.capacity()).await;
                    task_env.sleep(BUSY_FOR).await;
                }
            }
        });
    }
}

impl World {
    /// Tiers the stream, which may be older than the tier or its feature level. The store has faults until `stop` is set.
    pub async fn use_tier(self, stop: Arc<AtomicBool>) {
        let mut rng = self.plan.random_for("tier");
        let mut is_tiered = false;
        HAS_FAULTS.store(true, Ordering::Relaxed);
        STORE.lock().damages = Some(self.plan.random_for("damage"));
        while !stop.load(Ordering::Relaxed) {
            if !is_tiered {
                let request = RequestId(rng.random());
                let updated = self.any_node(&mut rng).call(RESPONSE_TIMEOUT, move |serving| async move {
                    let update = UpdateLocalRetention { stream: stream(), local_retention: Some(LOCAL_RETENTION) };
                    serving.gateway.update_local_retention(&context(&serving, request), update).await
                });
                is_tiered = matches!(updated.await, Ok(Ok(())));
            }
            sleep(PAUSE).await;
        }
        HAS_FAULTS.store(false, Ordering::Relaxed);
        STORE.lock().damages = None;
    }
}

/// Whether no bad object has a visible record.
pub fn is_repaired(cluster: &mut Cluster) -> bool {
    cluster.staying().all(|node| {
        let groups = node.directory.groups().into_iter().filter(|group| *group != GroupId::METADATA);
        let mut shards = groups.flat_map(|group| node.directory.shards(group));
        shards.all(|shard| STORE.lock().bad_object_below(&shard, Counter::END).is_none())
    })
}

struct Client(Env);

impl Client {
    fn has_fault(&self, one_in: u64) -> bool {
        HAS_FAULTS.load(Ordering::Relaxed) && self.0.random.u64().is_multiple_of(one_in)
    }

    /// Carries a request or a response.
    async fn travel(&self) -> Result<(), StoreError> {
        let usual = Duration::from_millis(self.0.random.u64() % LATENCY_MS_MAX);
        self.0.sleep(if self.has_fault(300) { SLOW_CALL } else { usual }).await;
        if self.has_fault(100) { Err(StoreError::Failed("connection reset".to_owned())) } else { Ok(()) }
    }

    async fn call<T>(&self, serve: impl FnOnce(&mut Contents) -> T) -> Result<T, StoreError> {
        self.travel().await?;
        let result = serve(&mut STORE.lock());
        self.travel().await?;
        Ok(result)
    }
}

impl TierStore for Client {
    fn put<'a>(&'a self, key: &'a str, body: Bytes) -> TierRequest<'a, ()> {
        Box::pin(self.call(move |store| store.put(key, &body)))
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> TierRequest<'a, Option<Bytes>> {
        Box::pin(async move { self.call(move |store| store.get(key, range)).await?.map_err(StoreError::Failed) })
    }

    fn delete<'a>(&'a self, key: &'a str) -> TierRequest<'a, ()> {
        Box::pin(self.call(move |store| store.delete(key)))
    }

    fn folders<'a>(&'a self, folder: &'a str) -> TierRequest<'a, Vec<String>> {
        Box::pin(async move {
            let keys = self.list(folder).await?;
            Ok(keys.iter().filter_map(|key| Some(key[folder.len() + 1..].split_once('/')?.0.to_owned())).collect())
        })
    }

    fn numbers<'a>(&'a self, folder: &'a str, from: u64) -> TierRequest<'a, Option<Range<u64>>> {
        Box::pin(async move {
            let keys = self.list(folder).await?;
            let numbers = keys.iter().filter_map(|key| key[folder.len() + 1..].parse::<u64>().ok());
            let numbers = numbers.filter(|number| *number >= from);
            Ok(numbers.clone().min().zip(numbers.max()).map(|(first, last)| first..last + 1))
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> TierRequest<'a, Vec<String>> {
        Box::pin(self.call(move |store| store.list(folder)))
    }
}
