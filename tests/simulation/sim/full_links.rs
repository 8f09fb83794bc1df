//! Fills the slow links of three healthy nodes. The cluster may get slower, but it must make progress, keep its leaders
//! and send each record only once over each link.

use crate::bandwidth::Bandwidth;
use crate::client::{PutBytes, World};
use crate::cluster::Cluster;
use crate::disk::CrashKind;
use crate::faults::Kind;
use crate::load::{Load, RECORD_BYTES_MAX};
use crate::plan::Plan;
use crate::run::until;
use anyhow::{Context, ensure};
use rand::RngExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

const FOLLOWERS: u64 = 2;
/// A record travels from its gateway to the leader, and from there to each follower.
const TRANSFERS: u64 = 1 + FOLLOWERS;
/// The bytes that may be sent, as a share of those that must be.
const SENT_PERCENT_MAX: u64 = 130;
/// The allowance for the heartbeats and status requests of all nodes.
const IDLE_BYTES_PER_SECOND: u64 = 100_000;
/// The bytes that must be acknowledged during an overload, as a share of those that one leader can replicate.
const STORED_PERCENT_MIN: u64 = 70;
const OVERLOAD_SECONDS: u64 = 6;
/// With this many seconds of load, a node misses more than one full append message.
const MISSED_SECONDS: u64 = 8;
/// How long replicas may take to converge, in addition to the time that the links need.
const RECOVERY_MAX: Duration = Duration::from_secs(5);
/// More than two rounds of the leader controller.
const SETTLED_AFTER: Duration = Duration::from_secs(5);

struct Scenario<'a> {
    cluster: &'a mut Cluster,
    plan: Arc<Plan>,
    links: Bandwidth,
}

/// The start of a measurement.
#[derive(Clone, Copy)]
struct Mark {
    at: Duration,
    sent_bytes: u64,
}

/// Runs while no other client does, and leaves all nodes running.
///
/// # Errors
/// The cluster made too little progress, held an election or sent too many bytes, or [`Cluster::step`] failed.
pub fn fill_links(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let links = cluster.nodes[0].network.0.clone().context("only links with a bandwidth can be filled")?;
    // Replicating this put takes 3 s, which is longer than any timeout for silence.
    let large = Load::Single { bytes: links.bytes_per_second * 3 / FOLLOWERS };
    let mut rng = plan.random_for("full links");
    let plan = Arc::new(Plan { record_bytes_max: RECORD_BYTES_MAX, ..plan.clone() });
    let mut scenario = Scenario { cluster, plan, links };
    scenario.settle()?;
    scenario.store(Load::Sparse).context("on idle links")?;
    scenario.store(large).context("with a large put")?;
    scenario.overload(rng.random_range(2..=10)).context("during an overload")?;
    scenario.store(Load::Sparse).context("after an overload")?;
    let node = rng.random_range(1..=scenario.plan.nodes);
    let missed_bytes = scenario.store_without(node).context("with one node down")?;
    scenario.catch_up(missed_bytes).context("during a catch-up")
}

impl Scenario<'_> {
    /// Waits for the elections and leadership transfers that follow a start or a crash.
    fn settle(&mut self) -> anyhow::Result<()> {
        let mut terms = self.cluster.terms();
        let mut changed_at = self.cluster.elapsed();
        until(self.cluster, "the elections have ended", self.plan.liveness, |cluster| {
            if cluster.terms() != terms {
                terms = cluster.terms();
                changed_at = cluster.elapsed();
            }
            cluster.elapsed() - changed_at >= SETTLED_AFTER
        })
    }

    /// The bytes per second that one leader can replicate.
    fn capacity(&self) -> u64 {
        self.links.bytes_per_second / FOLLOWERS
    }

    fn overload(&mut self, times: u64) -> anyhow::Result<()> {
        let begun = self.cluster.elapsed();
        let put = self.offer(Load::Steady { bytes_per_second: self.capacity() * times, seconds: OVERLOAD_SECONDS })?;
        let took = self.cluster.elapsed() - begun;
        let possible = self.capacity() * took.as_millis() as u64 / 1_000;
        ensure!(
            put.stored * 100 >= possible * STORED_PERCENT_MIN,
            "too little progress at {times} times the capacity: {put:?} in {took:?}, of {possible} possible bytes"
        );
        Ok(())
    }

    /// Crashes `node`, and returns the bytes that it then misses.
    fn store_without(&mut self, node: usize) -> anyhow::Result<u64> {
        self.cluster.begin_until_healed(Kind::Crash { node, end: CrashKind::ProcessDeath, calls: 0 });
        self.settle()?;
        // With one follower, this half fills a link.
        self.store(Load::Steady { bytes_per_second: self.capacity(), seconds: MISSED_SECONDS })
    }

    fn catch_up(&mut self, missed_bytes: u64) -> anyhow::Result<()> {
        let mark = self.mark();
        self.cluster.heal();
        let within = self.links.time_for(missed_bytes) + RECOVERY_MAX;
        until(self.cluster, "a node has caught up over a slow link", within, Cluster::is_healthy)?;
        self.check_sent(mark, missed_bytes)
    }

    /// Offers a load that must be acknowledged in full, and returns its bytes.
    fn store(&mut self, load: Load) -> anyhow::Result<u64> {
        let put = self.offer(load)?;
        ensure!(put.is_all_stored(), "puts failed although the links can carry them: {put:?}");
        Ok(put.stored)
    }

    /// Offers `load` to the running nodes, and checks their terms and the bytes that they send.
    fn offer(&mut self, load: Load) -> anyhow::Result<PutBytes> {
        let mark = self.mark();
        let terms = self.cluster.terms();
        let running = self.cluster.staying().filter(|node| node.serving.lock().is_some());
        let ports: Vec<_> = running.map(|node| node.port.clone()).collect();
        let down = (self.plan.nodes - ports.len()) as u64;
        let world = World { plan: Arc::clone(&self.plan), ports, history: self.cluster.history().clone() };
        let (done, mut ended) = oneshot::channel();
        self.cluster.add_clients(&format!("load-{}", mark.at.as_millis()), async move {
            // The receiver is gone if the run has failed.
            let _heard = done.send(world.offer(load).await);
        });
        until(self.cluster, "the puts have ended", self.plan.liveness, |_| !ended.is_empty())?;
        let put = ended.try_recv()?;
        tracing::info!(?load, ?put, "offered a load");
        let later = self.cluster.terms();
        ensure!(later == terms, "an election without a fault: the terms went from {terms:?} to {later:?}");
        // Rejected records get no allowance: they must be throttled before they are sent.
        self.check_sent(mark, (put.stored + put.unknown) * (TRANSFERS - down))?;
        if down == 0 {
            until(self.cluster, "the followers have the load", RECOVERY_MAX, Cluster::has_converged)?;
        }
        Ok(put)
    }

    fn mark(&self) -> Mark {
        Mark { at: self.cluster.elapsed(), sent_bytes: self.links.sent_bytes() }
    }

    fn check_sent(&self, since: Mark, needed: u64) -> anyhow::Result<()> {
        let took = self.cluster.elapsed() - since.at;
        let sent = self.links.sent_bytes() - since.sent_bytes;
        let allowed = needed * SENT_PERCENT_MAX / 100 + IDLE_BYTES_PER_SECOND * took.as_millis() as u64 / 1_000;
        tracing::info!(sent, needed, allowed, ?took, "counted the bytes between nodes");
        ensure!(sent <= allowed, "nodes sent {sent} bytes in {took:?} to move {needed}, and the limit is {allowed}");
        Ok(())
    }
}
