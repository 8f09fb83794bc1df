//! Keeps the older records of tiered streams in object storage (docs/internals/design/tiering.md).
//!
//! A group's leader runs `upload`, `release`, `removal` and `extension`. Each node runs `marker`, `presence` and
//! `adoption`, and one runs `sweep`. Readers start with a [`Lookup`], and get its page from the `cache`.
//! The decisions that can cost a copy of a record are in `plan`.

mod absent;
mod adoption;
mod borrowed;
mod cache;
mod candidate;
mod chain;
mod damage;
mod deletion;
pub(crate) mod extension;
mod lookup;
mod losses;
mod marker;
mod misnamed;
mod objects;
mod plan;
mod presence;
mod readers;
pub(crate) mod references;
mod release;
mod removal;
mod repair;
mod replica;
mod status;
mod survey;
mod sweep;
mod unused;
mod upload;
mod verify;

pub(crate) use cache::{FetchedPage, Need};
pub(crate) use lookup::Lookup;
pub use objects::TierObjects;
pub(crate) use replica::TierReplica;
pub(crate) use verify::serve;

use crate::hosting::Hosting;
use crate::local_replica::LocalReplica;
use adoption::Adoptions;
use anabranch_catalog::{Group, ShardMap, StreamMap, StreamStatus};
use anabranch_cluster::{MetadataNode, NodeVitals, TierAccess, ViewWatch};
use anabranch_memory::MemoryBudget;
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::{NodeId, StreamUid};
use cache::Cache;
use status::Status;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, SetOnce};

/// How long a read waits for the store. The rest of the router's two seconds is for the response.
pub(crate) const FETCH_WAIT: Duration = Duration::from_secs(1);
/// The pause between two checks for work.
const ROUND: Duration = Duration::from_secs(1);
/// The pause after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// An object has this part of the request memory, within [`OBJECT_BYTES_MIN`] and [`OBJECT_BYTES_MAX`].
const OBJECT_DIVISOR: u64 = 8;
const OBJECT_BYTES_MIN: u64 = 4 << 20;
const OBJECT_BYTES_MAX: u64 = 16 << 20;
/// A node's uploads have this part of the request memory, or enough for one.
const UPLOADS_DIVISOR: u64 = 3;
const UPLOADS_MAX: u64 = 8;

/// What a node's configuration proposes for the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierOptions {
    pub location: String,
    pub grace: Duration,
    /// For new streams.
    pub local_retention: Option<Duration>,
}

/// A node's access to the tier, shared by all its groups.
pub struct Tier {
    options: TierOptions,
    objects: TierObjects,
    cache: Arc<Cache>,
    status: Status,
    surveyed: SetOnce<()>,
    adoptions: Adoptions,
    /// Set before the marker is confirmed.
    metadata: OnceLock<Weak<dyn MetadataNode>>,
    /// The size at which an object ends, before compression.
    object_bytes: u64,
    uploads: Semaphore,
    uploads_max: usize,
    /// One permit for each byte that checks of objects may hold.
    checks: Semaphore,
    memory: MemoryBudget,
    env: Env,
}

impl fmt::Debug for Tier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt(f)
    }
}

impl Tier {
    /// Sends no request. Pages and uploads are charged to `memory`.
    pub fn new(options: TierOptions, objects: TierObjects, memory: MemoryBudget, env: Env) -> Self {
        let memory_bytes = memory.usage().bytes_max;
        let object_bytes = (memory_bytes / OBJECT_DIVISOR).clamp(OBJECT_BYTES_MIN, OBJECT_BYTES_MAX);
        let upload_bytes = object_bytes + objects::READ_BACK_BYTES as u64;
        let uploads_max = (memory_bytes / UPLOADS_DIVISOR / upload_bytes).clamp(1, UPLOADS_MAX) as usize;
        Tier {
            options,
            cache: Arc::new(Cache::new(objects.clone(), memory.clone(), env.clone())),
            objects,
            status: Status::new(env.clone()),
            surveyed: SetOnce::new(),
            adoptions: Adoptions::default(),
            metadata: OnceLock::new(),
            object_bytes,
            uploads: Semaphore::new(uploads_max),
            uploads_max,
            checks: Semaphore::new(uploads_max * objects::READ_BACK_BYTES),
            memory,
            env,
        }
    }

    /// The most important of this node's present failures, with its remedy.
    pub fn fault(&self) -> Option<String> {
        self.status.fault()
    }

    /// Records that are still unreadable, although no read has met them for a minute. It names the remedy.
    pub fn earlier_loss(&self) -> Option<String> {
        self.status.earlier_losses().into_iter().next().map(|(.., text)| text)
    }

    /// Waits until a single node has looked for streams that its catalog lacks. That needs the store.
    pub async fn surveyed(&self) {
        self.surveyed.wait().await;
    }

    pub fn access(&self) -> TierAccess {
        self.status.access()
    }

    /// Takes the `vitals` of the nodes that respond. Nothing is deleted while one of them may be a copy. Nothing is
    /// released before the first call, or while a replica cannot read the tier.
    pub fn observe_nodes(&self, map: &ShardMap, vitals: &BTreeMap<NodeId, NodeVitals>) {
        self.status.observe_nodes(map, vitals);
    }
}

/// Starts the tasks of a node.
pub(crate) fn start(hosting: &Hosting) {
    let hosting = hosting.clone();
    let Some(tier) = hosting.storage.own_tier() else {
        hosting.env.clone().tasks.spawn_until_stopped("tier", OnFailure::ShutDown, async move {
            absent::run(&hosting).await;
        });
        return;
    };
    tier.metadata.get_or_init(|| Arc::downgrade(&hosting.metadata));
    tier.env.clone().tasks.spawn_until_stopped("tier", OnFailure::ShutDown, async move {
        let work = futures::future::join5(
            futures::future::join3(
                marker::run(&hosting, &tier),
                survey::run(&hosting, &tier),
                losses::run(&hosting, &tier),
            ),
            presence::run(&hosting, &tier),
            adoption::run(&hosting, &tier),
            sweep::run(&hosting, &tier),
            tier.cache.run(),
        );
        work.await;
    });
}

/// Works whenever this replica leads, until it stops.
pub(crate) async fn run(replica: Arc<LocalReplica>) {
    let replica = replica.for_tier();
    let Some((tier, view)) = replica.tier().zip(replica.view()) else { return };
    let leader = Leader { replica, tier, view };
    let work =
        futures::future::join4(upload::run(leader), release::run(leader), removal::run(leader), extension::run(leader));
    replica.env().tasks.until_stopped(work).await;
    tier.status.forget_group(replica.id());
    crate::metrics::tier_usage(replica.id(), 0, 0, 0);
}

/// What the tasks of a group share.
#[derive(Clone, Copy)]
struct Leader<'a> {
    replica: TierReplica<'a>,
    tier: &'a Tier,
    view: &'a ViewWatch,
}

impl Leader<'_> {
    fn may_use_store(self) -> bool {
        self.replica.is_leader() && self.tier.status.may_write()
    }

    fn may_release(self) -> bool {
        let view = self.view.load();
        let members = view.map.group(self.replica.id()).into_iter().flat_map(Group::members);
        self.may_use_store() && !members.map(|member| member.node).any(|node| self.tier.status.holds_release(node))
    }
}

/// A stream that is served or being restored. A restore may bring more records than the disks hold.
fn live_stream(map: &ShardMap, uid: StreamUid) -> Option<&Arc<StreamMap>> {
    map.stream(uid).or(map.hidden_stream(uid)).filter(|map| map.stream.status != StreamStatus::Deleting)
}
