//! Steps clocks in both directions, on running and on stopped nodes, while a stream keeps its records for seconds.
//!
//! The simulated time is the true one. By it, no record may expire young, and all must expire in the end (I11).

use crate::cluster::Cluster;
use crate::ledger::{Caller, Ledger, new_context, put_to, read};
use crate::node::Serving;
use crate::plan::Plan;
use crate::run::{pass, until};
use anabranch_catalog::{Shard, StreamStatus};
use anabranch_cluster::NewRetention;
use anabranch_runtime::GAP_TOLERATED;
use anabranch_service::{CreateStream, DeleteStream, ErrorCode, Kinesis, StreamSelector};
use anabranch_types::{AccountId, SequenceNumber, StreamName, Timestamp};
use anyhow::{Context, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

/// The API allows no less than an hour, so the group gets it directly.
const RETENTION: Duration = Duration::from_secs(12);
const DAY_MS: i64 = 24 * 3_600_000;
/// A running node follows the first at once, and distrusts the others.
const STEPS_MS: [i64; 3] = [40_000, DAY_MS, 50 * DAY_MS];
/// More than the sum of a run's steps forward, so no record has a future date by this clock.
const FAR_AHEAD_MS: i64 = 200 * DAY_MS;
/// Every leader ticks in this time.
const ONE_TICK: Duration = Duration::from_millis(2_500);
/// Every running node has its new clock after this time.
const STEP_TIME: Duration = Duration::from_millis(100);

/// A stream of one shard with the [`RETENTION`], and its checker.
struct BriefStream<'a> {
    caller: &'a Caller<'a>,
    name: StreamName,
    shard: Shard,
    /// The true time before each record's put.
    put_at: BTreeMap<SequenceNumber, Duration>,
}

/// # Errors
/// A record expired early or late, the cluster did not serve in time, or [`Cluster::step`] failed.
pub fn step_clocks(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let mut rng = plan.random_for("clock steps");
    let caller = Caller { plan, port: cluster.staying().next().context("no node stays")?.port.clone() };
    let mut steps = [(1, false), (1, true), (-1, false), (-1, true)];
    steps.shuffle(&mut rng);

    let mut stream = BriefStream::create(cluster, &caller, "stepped")?;
    stream.put(cluster)?;
    for (direction, is_stopped) in steps {
        step_some(cluster, plan, &mut rng, direction, is_stopped)?;
        stream.put(cluster)?;
        pass(cluster, ONE_TICK)?;
        stream.count_served(cluster)?;
    }
    set_all(cluster, FAR_AHEAD_MS)?;
    stream.expire_and_delete(cluster)?;

    // The first stream's shard would keep its future date.
    set_all(cluster, 0)?;
    let mut stream = BriefStream::create(cluster, &caller, "corrected")?;
    stream.put(cluster)?;
    stream.expire_and_delete(cluster)?;
    tracing::info!("no record expired young, and expiry resumed");
    Ok(())
}

fn step_some(
    cluster: &mut Cluster,
    plan: &Plan,
    rng: &mut StdRng,
    direction: i64,
    is_stopped: bool,
) -> anyhow::Result<()> {
    let by_ms = direction * STEPS_MS[rng.random_range(0..STEPS_MS.len())];
    let mut numbers = Vec::from_iter(cluster.staying().map(|node| node.number));
    if rng.random_bool(0.4) {
        numbers.shuffle(rng);
        numbers.truncate(rng.random_range(1..numbers.len()));
    }
    tracing::info!(by_ms, is_stopped, ?numbers, "clocks are stepped");

    if is_stopped {
        numbers.iter().for_each(|number| cluster.crash(*number, Duration::from_millis(rng.random_range(300..2_000))));
        pass(cluster, STEP_TIME)?;
    }
    numbers.iter().for_each(|number| cluster.nodes[number - 1].faults.lock().wall_ms += by_ms);
    until(cluster, "all nodes serve", plan.liveness, Cluster::has_converged)?;
    if rng.random_bool(0.7) { settle(cluster) } else { Ok(()) }
}

fn set_all(cluster: &mut Cluster, wall_ms: i64) -> anyhow::Result<()> {
    cluster.staying().for_each(|node| node.faults.lock().wall_ms = wall_ms);
    settle(cluster)
}

/// Skips the minutes for which a node distrusts its clock. It confirms no shutdown.
fn settle(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.staying().for_each(|node| node.faults.lock().accepts_clock = true);
    pass(cluster, STEP_TIME)
}

impl<'a> BriefStream<'a> {
    fn create(cluster: &mut Cluster, caller: &'a Caller<'a>, name: &str) -> anyhow::Result<Self> {
        let name = StreamName::new(name)?;
        let shard = caller.call_each(cluster, "the brief stream exists", vec![name.clone()], create)?.remove(0);
        Ok(BriefStream { caller, name, shard, put_at: BTreeMap::new() })
    }

    fn target(&self) -> Vec<(StreamSelector, Shard)> {
        vec![(StreamSelector::by_name(self.name.clone()), self.shard)]
    }

    fn put(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let begun = cluster.elapsed();
        let put = |serving, (stream, shard)| put_to(serving, stream, shard);
        let records = self.caller.call_each(cluster, "the brief stream accepts records", self.target(), put)?;
        self.put_at.extend(records.into_iter().map(|(number, _)| (number, begun)));
        Ok(())
    }

    /// Fails if a young record is missing.
    fn count_served(&self, cluster: &mut Cluster) -> anyhow::Result<usize> {
        let read = |serving, (stream, shard)| read(serving, stream, shard);
        let served = self.caller.call_each(cluster, "the brief stream is read", self.target(), read)?;
        let served: Ledger = served.into_iter().flatten().collect();
        for (number, put_at) in &self.put_at {
            let age = cluster.elapsed() - *put_at;
            ensure!(age >= RETENTION || served.contains_key(number), "I11: the record {number} expired within {age:?}");
        }
        Ok(served.len())
    }

    /// After a short step back, a group dates new records no earlier than the requests that it has forgotten.
    fn dated_ahead(&self, cluster: &Cluster) -> anyhow::Result<Duration> {
        let now = cluster.staying().map(|node| node.wall_after(cluster.elapsed())).min().context("no node stays")?;
        let newest_s = self.put_at.keys().map(|number| number.arrival_s).max().unwrap_or_default();
        let ahead = Duration::from_millis(Timestamp::from_millis(newest_s * 1_000).millis_since(now));
        ensure!(ahead <= GAP_TOLERATED, "a record of {} is dated {ahead:?} ahead", self.name);
        Ok(ahead)
    }

    /// The clocks must agree.
    fn expire_and_delete(self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let deadline = cluster.elapsed() + self.dated_ahead(cluster)? + RETENTION + ONE_TICK * 4;
        loop {
            let is_late = cluster.elapsed() > deadline;
            match self.count_served(cluster)? {
                0 => break,
                served => ensure!(!is_late, "expiry has not resumed: {} serves {served} old records", self.name),
            }
            pass(cluster, Duration::from_millis(500))?;
        }
        self.caller.call_each(cluster, "the brief stream is deleted", vec![self.name], delete).map(drop)
    }
}

async fn create(serving: Arc<Serving>, name: StreamName) -> anyhow::Result<Shard> {
    let call = new_context(&serving);
    match serving.gateway.create_stream(&call, CreateStream::provisioned(name.clone(), NonZeroU32::MIN)).await {
        Err(error) if error.code != ErrorCode::ResourceInUse => return Err(error.into()),
        _ => {}
    }

    let map = serving.metadata.view().load().map.stream_named(AccountId::DEFAULT, &name).cloned();
    let map = map.filter(|map| map.stream.status == StreamStatus::Active).context("the stream is not active yet")?;
    let shard = map.shards()[0];
    let group = shard.group;
    // A leader rejects puts while its catalog is older than the change.
    let new = NewRetention { stream: map.stream.uid, retention: RETENTION, change: map.stream.version };
    serving.router.call(group, call.deadline, |node| async move { node.set_retention(group, new).await }).await?;
    Ok(shard)
}

async fn delete(serving: Arc<Serving>, name: StreamName) -> anyhow::Result<()> {
    let delete = DeleteStream { stream: StreamSelector::by_name(name), enforce_consumer_deletion: true };
    match serving.gateway.delete_stream(&new_context(&serving), delete).await {
        Err(error) if error.code != ErrorCode::ResourceNotFound => Err(error.into()),
        _ => Ok(()),
    }
}
