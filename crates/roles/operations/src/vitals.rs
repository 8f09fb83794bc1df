//! Evaluates this node's disk, pools and groups for the probes of its peers, and turns it unready while it is cut off.

mod disk_speed;
mod divergence;
mod notices;
mod shortages;
mod stalls;

use crate::REQUEST_MEMORY;
use crate::admin::Reporter;
use crate::health::Health;
use crate::metrics;
use crate::monitor::Diagnosis;
use anabranch_catalog::{NodeRole, ShardMap};
use anabranch_cluster::{NodeCondition, NodeProfile, TierAccess, UsersFileState};
use anabranch_metadata::Metadata;
use anabranch_runtime::{Env, OnFailure};
use anabranch_storage::Storage;
use anabranch_types::{GroupId, Monotonic, NodeId, Timestamp};
use anabranch_walog::Walog;
use disk_speed::DiskSpeed;
use divergence::Comparer;
use notices::{Findings, Notices};
use parking_lot::Mutex;
use shortages::Shortages;
use stalls::Stalls;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// This module's part of the node's readiness.
const PART: &str = "network";
const CUT_OFF: &str = "this node is cut off: it reaches too few nodes. Check the other nodes and the network";
const WITHDRAWN: &str = "the other nodes cannot connect to this node, or its paths lose large packets. Check its \
                         firewall, its advertised address and its MTU";
/// A node that loses many packets also misses probes, and must not return whenever it lacks the evidence.
const WITHDRAWAL_MIN: Duration = Duration::from_secs(10);

/// Returns the state of the users file at a monotonic time.
pub type UsersFileProbe = Box<dyn Fn(Monotonic) -> Option<UsersFileState> + Send + Sync>;

/// What the transport between nodes knows of its own condition.
pub trait PeerHealth: Send + Sync {
    /// The address that this node advertises.
    fn address(&self) -> &str;
    fn certificate_expiry(&self) -> Option<Timestamp>;
    fn dns_fault(&self, now: Monotonic) -> Option<String>;
}

pub struct VitalsWatch {
    this: NodeId,
    log: Walog,
    metadata: Metadata,
    storage: Arc<Storage>,
    health: Health,
    diverged: Arc<Mutex<BTreeSet<(GroupId, NodeId)>>>,
    users_file: UsersFileProbe,
    transport: Box<dyn PeerHealth>,
    profile: NodeProfile,
}

impl VitalsWatch {
    /// Watches `node` until it stops.
    pub fn start(node: &Reporter, log: &Walog, users_file: UsersFileProbe, transport: Box<dyn PeerHealth>) {
        let comparer = Comparer {
            this: node.node,
            view: node.metadata.view().clone(),
            storage: Arc::clone(&node.storage),
            router: node.router.clone(),
            diverged: Arc::default(),
            env: node.env.clone(),
        };
        let watch = VitalsWatch {
            this: node.node,
            log: log.clone(),
            metadata: node.metadata.clone(),
            storage: Arc::clone(&node.storage),
            health: node.health.clone(),
            diverged: Arc::clone(&comparer.diverged),
            users_file,
            transport,
            profile: node.profile.clone(),
        };
        node.env.tasks.spawn_until_stopped("compare_replicas", OnFailure::ShutDown, comparer.run());
        node.env.tasks.spawn_until_stopped("vitals", OnFailure::ShutDown, watch.run(node.env.clone()));
    }

    async fn run(self, env: Env) {
        let mut disk = DiskSpeed::default();
        let mut pools = Shortages::default();
        let mut stalls = Stalls::default();
        let mut withdrawn_until = Monotonic::ZERO;
        loop {
            let now = env.clock.monotonic();
            let map = Arc::clone(&self.metadata.view().load().map);
            let diagnosis = Diagnosis::new(self.this, &map, self.metadata.vitals(), now);
            let others = self.fellow_replicas(&map).into_iter().filter_map(|node| diagnosis.sync_latency(node));
            disk.observe(self.log.stats().counters, others.collect(), now);
            let hosted = map.groups().filter_map(|group| Some(self.storage.hosted(group.id)?.group().status()));
            let positions = hosted.chain([self.metadata.group().status()]).map(Into::into);
            let tier = self.storage.own_tier();
            let (tier_access, tier_fault) = tier_condition(&self.storage, self.this, &map);
            let shortages = pools.observe(&env.pools.report(), &map, now);
            // A withdrawn node could not announce a new address.
            let is_announced =
                map.node(self.this).is_some_and(|node| node.addresses.peer() == self.transport.address());
            if diagnosis.should_withdraw() || (is_announced && diagnosis.is_unreachable()) {
                withdrawn_until = now + WITHDRAWAL_MIN;
            }
            let is_withdrawn = now < withdrawn_until;
            let findings = Findings {
                certificate_expiry: self.transport.certificate_expiry(),
                dns_fault: self.transport.dns_fault(now),
                tier_loss: tier.as_ref().and_then(|tier| tier.earlier_loss()),
                is_withdrawn,
                unsteady_paths: self.metadata.vitals().unsteady_paths(),
            };
            let Notices { faults, warnings } = findings.notices(self.this, env.now());

            let condition = NodeCondition {
                is_withdrawn,
                faults,
                warnings,
                sync_latency: disk.latency(),
                is_disk_slow: disk.is_slow(),
                is_memory_exhausted: shortages.iter().any(|one| one.is_exhausted && one.pool == REQUEST_MEMORY),
                shortages,
                stalled_groups: stalls.observe(positions, now),
                diverged: self.diverged.lock().clone(),
                users_file: (self.users_file)(now),
                tier_fault,
                tier_access,
                profile: Some(self.profile.clone()),
            };

            metrics::disk_slow().set(u8::from(condition.is_disk_slow));
            metrics::groups_diverged().set(diagnosis.diverged_groups().len() as f64);
            metrics::groups_stalled().set(diagnosis.stalled_groups().count() as f64);
            metrics::paths_broken().set(diagnosis.broken_paths().count() as f64);
            self.metadata.vitals().publish(condition);
            if let Some(tier) = tier {
                tier.observe_nodes(&map, &self.metadata.vitals().all(self.this, now));
            }
            if is_withdrawn {
                self.health.unready(PART, WITHDRAWN);
            } else if diagnosis.is_cut_off() {
                self.health.unready(PART, CUT_OFF);
            } else {
                self.health.ready(PART);
            }
            env.tick(INTERVAL).await;
        }
    }

    /// The nodes that sync the same entries as this one. An idle node's disk would be no fair comparison.
    fn fellow_replicas(&self, map: &ShardMap) -> BTreeSet<NodeId> {
        let mut groups: Vec<_> =
            map.groups().filter(|group| group.members().any(|member| member.node == self.this)).collect();
        if groups.len() > 1 {
            groups.retain(|group| group.id != GroupId::METADATA);
        }
        let members = groups.into_iter().flat_map(|group| group.members());
        members.map(|member| member.node).filter(|node| *node != self.this).collect()
    }
}

/// What `node` may do with the tier and why it fails, if it has or needs one.
fn tier_condition(storage: &Storage, node: NodeId, map: &ShardMap) -> (Option<TierAccess>, Option<String>) {
    if let Some(tier) = storage.own_tier() {
        return (Some(tier.access()), tier.fault());
    }
    let stores_records = map.node(node).is_some_and(|own| own.roles.has(NodeRole::Storage));
    let needed = map.tier().filter(|_| stores_records && storage.needs_tier(map));
    let fault = needed.map(|tier| {
        format!(
            "its configuration has none, but streams are tiered to {}. Restore the [tier] settings, or run `anabranch \
             stream retention STREAM --local off` for each and trim its records in the tier",
            tier.location
        )
    });
    (needed.map(|_| TierAccess::Failing), fault)
}
