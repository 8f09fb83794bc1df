//! One node of a whole cluster fails, and stays so until every shard has taken a record through the others.
//!
//! The faults of the safety phase overlap and pass within seconds, so that a cluster which merely sits them out would
//! go unnoticed there. The checker says how long the others may take.

use crate::client::World;
use crate::cluster::Cluster;
use crate::disk::End;
use crate::faults::Kind;
use crate::plan::Plan;
use crate::run::until;
use anabranch_checker::Event;
use anabranch_types::HashKey;
use anyhow::Context;
use rand::Rng;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The host of the probes.
const PROBES: &str = "probes";
/// Above the numbers of all other clients.
const FIRST_PROBE: usize = 2_000;
/// Between two tries of a probe.
const PAUSE: Duration = Duration::from_millis(100);

/// Leaves the cluster with its fault: the caller heals it.
///
/// # Errors
/// A shard took no record in time, or what [`Cluster::step`] finds.
pub fn serve_without_one_node(cluster: &mut Cluster, plan: &Arc<Plan>) -> anyhow::Result<()> {
    let mut rng = plan.random_for("outage");
    let shards = cluster.open_shards().context("a whole cluster has the stream, and a leader for each shard")?;
    let failing = shards[rng.random_range(0..shards.len())].leader;
    let others = cluster.staying().filter(|node| node.number != failing);
    let (others, doors): (Vec<_>, Vec<_>) = others.map(|node| (node.number, node.door.clone())).unzip();
    for kind in failure(&mut rng, failing, &others) {
        cluster.begin_until_healed(kind);
    }

    let world = World { plan: Arc::clone(plan), doors, history: cluster.history().clone() };
    let (done, served) = oneshot::channel();
    cluster.add_clients(PROBES, async move {
        let probes = shards.iter().zip(FIRST_PROBE..).map(|(shard, client)| world.probe(client, shard.start));
        futures::future::join_all(probes).await;
        // A run that has failed waits no more.
        let _heard = done.send(());
    });
    until(cluster, "every shard takes a record without one node", plan.liveness, |cluster| {
        cluster.history().tell(Event::Clock { now_ms: cluster.elapsed().as_millis() as u64, majority_is_well: true });
        !served.is_empty()
    })
}

/// One of the ways in which `node` is of no use to the `others`.
fn failure(rng: &mut StdRng, node: usize, others: &[usize]) -> Vec<Kind> {
    match rng.random_range(0..6) {
        0 => vec![Kind::Crash { node, end: End::PowerCut, calls: 0 }],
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
        self.history.tell(Event::Probe { client: client as u64 });
        while !self.put(&mut rng, client, vec!["probe".to_owned()], Some(hash_key)).await {
            tokio::time::sleep(PAUSE).await;
        }
    }
}
