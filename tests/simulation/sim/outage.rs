//! Fails one node of a healthy cluster, until every shard has accepted a record through the other nodes.
//!
//! The faults of the safety phase end within seconds, so a cluster that only waits them out would pass there. The
//! checker enforces the time limit.

use crate::client::World;
use crate::cluster::Cluster;
use crate::disk::CrashKind;
use crate::faults::Kind;
use crate::plan::Plan;
use crate::repair::wait_for_replacement;
use crate::run::until;
use anabranch_checker::Event;
use anabranch_types::HashKey;
use anyhow::Context;
use rand::RngExt;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

const PROBES: &str = "probes";
/// Above the numbers of all other clients.
const FIRST_PROBE: usize = 2_000;
/// The pause between a probe's attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Returns the number of the failed node, and leaves the fault in effect. The caller heals the cluster.
///
/// # Errors
/// A shard accepted no record in time, a dead node kept its replicas, or [`Cluster::step`] failed.
pub fn serve_without_one_node(cluster: &mut Cluster, plan: &Arc<Plan>) -> anyhow::Result<usize> {
    let mut rng = plan.random_for("outage");
    let shards = cluster.open_shards().context("a healthy cluster has the stream, and a leader for each shard")?;
    let failing = shards[rng.random_range(0..shards.len())].leader;
    let others = cluster.staying().filter(|node| node.number != failing);
    let (others, ports): (Vec<_>, Vec<_>) = others.map(|node| (node.number, node.port.clone())).unzip();
    // A node that still responds to status requests keeps its replicas.
    let dies = cluster.replaces_dead_node(plan);
    let kinds = if dies { vec![power_cut(failing)] } else { failure(&mut rng, failing, &others) };
    for kind in kinds {
        cluster.begin_until_healed(kind);
    }

    let world = World { plan: Arc::clone(plan), ports, history: cluster.history().clone() };
    let (done, served) = oneshot::channel();
    cluster.add_clients(PROBES, async move {
        let probes = shards.iter().zip(FIRST_PROBE..).map(|(shard, client)| world.probe(client, shard.start));
        futures::future::join_all(probes).await;
        // The receiver is gone if the run has failed.
        let _heard = done.send(());
    });
    until(cluster, "every shard accepts a record with one node down", plan.liveness, |cluster| {
        cluster.history().record(Event::Clock { now_ms: cluster.elapsed().as_millis() as u64, majority_is_well: true });
        !served.is_empty()
    })?;
    if dies {
        wait_for_replacement(cluster, plan, failing)?;
    }
    Ok(failing)
}

fn power_cut(node: usize) -> Kind {
    Kind::Crash { node, end: CrashKind::PowerCut, calls: 0 }
}

/// Draws one way to make `node` unavailable to the `others`.
fn failure(rng: &mut StdRng, node: usize, others: &[usize]) -> Vec<Kind> {
    match rng.random_range(0..6) {
        0 => vec![power_cut(node)],
        1 => vec![Kind::Pause { node }],
        2 => vec![Kind::HungDisk { node }],
        3 => vec![Kind::Partition { apart: vec![node] }],
        4 => others.iter().map(|other| Kind::OneWay { from: node, to: *other }).collect(),
        _ => others.iter().map(|other| Kind::OneWay { from: *other, to: node }).collect(),
    }
}

impl World {
    /// Puts records at `hash_key` until one is acknowledged.
    async fn probe(&self, client: usize, hash_key: HashKey) {
        let mut rng = self.plan.random_for(&format!("probe {client}"));
        self.history.record(Event::Probe { client: client as u64 });
        while !self.put(&mut rng, client, vec!["probe".to_owned()], Some(hash_key)).await {
            tokio::time::sleep(PAUSE).await;
        }
    }
}
