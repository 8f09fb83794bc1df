//! Loses the majority of a group for ever, and recovers it in place
//! (docs/internals/design/recovery.md#recovery-in-place).
//!
//! The survivor is down while its group acknowledges records and a split, so it lacks both. Nodes crash during the
//! recovery, and the lost ones return together at the end. In a run with group splits, the survivor goes down at a
//! step of one, and the others are lost either then or later.

use crate::cluster::Cluster;
use crate::disk::CrashKind;
use crate::faults::Kind;
use crate::ledger::{Caller, Ledger, first_missing, put};
use crate::node::Serving;
use crate::operator::member_at;
use crate::plan::{Plan, Splits};
use crate::resharder::known;
use crate::run::{pass, until};
use crate::split_steps::{Step, split_until};
use anabranch_catalog::{BeginReshard, NodeState, ReshardStep, Shard, ShardMap};
use anabranch_cluster::{MetadataNode, collect_reports, propose};
use anabranch_metadata::RecoveryPlanner;
use anabranch_types::{GroupId, HashKey, NodeId, RequestId};
use anyhow::{Context, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// More entries than a recovery adds, so that a group in its old generation would issue lower numbers again.
const LOST_PUTS: usize = 40;
/// About as long as a freeze, so that some survivors have stored their seed and lack the verdict.
const FROZEN_MS_MAX: u64 = 50;
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Nodes are given by their numbers.
#[derive(Debug)]
struct Loss {
    shard: Shard,
    lost: Vec<usize>,
    /// The group's third member. It is among the lost if the group has no survivor.
    third: usize,
}

/// Does nothing if no group can lose its majority while the catalog keeps its own.
///
/// # Errors
/// More than a suffix is lost, a number is reused, the cluster did not recover in time, or [`Cluster::step`] failed.
pub fn recover_from_a_lost_majority(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let mut rng = plan.random_for("recovery");
    until(cluster, "the cluster is healthy", plan.liveness, Cluster::is_healthy)?;
    let map = cluster.newest_map().context("no node serves")?;
    let Some(loss) = choose(cluster, plan, &map, &mut rng) else { return Ok(()) };
    tracing::info!(?loss, "a majority will be lost");
    let witness = cluster.staying().find(|node| node.number != loss.third && !loss.lost.contains(&node.number));
    let caller = Caller { plan, port: witness.context("no other node stays")?.port.clone() };
    let mut replicated = caller.read_every_shard(cluster)?;
    let mut acknowledged = caller.put_to_every_shard(cluster)?;
    let child = if plan.splits == Splits::Never { None } else { split_partly(cluster, &caller, &loss, &mut rng)? };
    if child.is_none() || rng.random() {
        acknowledged.extend(write_without_third(cluster, &caller, &loss, &mut rng)?);
    }

    let lost: BTreeSet<NodeId> = loss.lost.iter().filter_map(|number| Some(member_at(&map, *number)?.id)).collect();
    loss.lost.iter().for_each(|number| cluster.lose(*number));
    cluster.heal();
    caller.call_each(cluster, "the recovery begins", vec![lost.clone()], begin)?;
    crash_survivors(cluster, &mut rng)?;
    until(cluster, "the recovered cluster is healthy", plan.liveness, Cluster::is_healthy)?;

    let stream = cluster.stream().context("no node serves")?;
    let recovered = cluster.newest_map().context("no node serves")?;
    let before_split = |group| if Some(group) == child { loss.shard.group } else { group };
    let group_of = |shard| stream.shard(shard).and_then(|shard| map.group(before_split(shard.group)));
    replicated.retain(|number, _| {
        group_of(number.epoch.shard).is_none_or(|group| group.members().any(|member| !lost.contains(&member.node)))
    });
    // A parent can move off the lost nodes, so that only its child needs the recovery.
    let is_recovered = |group| recovered.recovery(group).or(recovered.recovery(before_split(group))).is_some();
    let is_unaffected = |shard| stream.shard(shard).is_none_or(|shard| !is_recovered(shard.group));
    replicated.extend(acknowledged.clone().into_iter().filter(|(number, _)| is_unaffected(number.epoch.shard)));
    let later = caller.put_to_every_shard(cluster)?;
    return_together(cluster, plan, &loss.lost, loss.shard)?;
    check(&replicated, &acknowledged, &later, &caller.read_every_shard(cluster)?)?;
    tracing::info!(
        during_split = child.is_some(),
        has_survivor = !loss.lost.contains(&loss.third),
        "a lost majority is recovered"
    );
    Ok(())
}

fn choose(cluster: &Cluster, plan: &Plan, map: &ShardMap, rng: &mut StdRng) -> Option<Loss> {
    let numbers = |group: GroupId| -> Vec<usize> {
        let members = map.group(group).into_iter().flat_map(|group| group.members());
        members.filter_map(|member| cluster.number_of(|serving| serving.node == member.node)).collect()
    };
    let voters = numbers(GroupId::METADATA);
    let active = map.nodes().filter(|node| node.state == NodeState::Active).count();
    let mut losses = Vec::new();
    let stream = cluster.stream()?;
    for &shard in stream.open_shards() {
        let members = numbers(shard.group);
        for &third in &members {
            let pair = members.iter().copied().filter(|member| *member != third).collect();
            losses.extend([pair, members.clone()].map(|lost| Loss { shard, lost, third }));
        }
    }
    losses.retain(|Loss { lost, .. }| {
        active >= lost.len() + 3 && lost.iter().filter(|n| voters.contains(n)).count() * 2 < voters.len()
    });
    losses.shuffle(rng);
    if plan.splits != Splits::Never {
        losses.sort_by_key(|loss| stream.shards().iter().filter(|shard| shard.group == loss.shard.group).count() > 1);
    }
    losses.pop()
}

/// Runs a split of the group up to a random step. Returns its child, unless the group has only one shard.
fn split_partly(
    cluster: &mut Cluster,
    caller: &Caller,
    loss: &Loss,
    rng: &mut StdRng,
) -> anyhow::Result<Option<GroupId>> {
    let step = if rng.random() { Step::Frozen } else { *Step::ALL.choose(rng).expect("there are steps") };
    let split = split_until(cluster, caller, Some(loss.shard.group), step)?;
    if step == Step::Frozen {
        pass(cluster, Duration::from_millis(rng.random_range(0..FROZEN_MS_MAX)))?;
    }
    Ok(split.map(|split| split.child.id))
}

fn write_without_third(
    cluster: &mut Cluster,
    caller: &Caller,
    loss: &Loss,
    rng: &mut StdRng,
) -> anyhow::Result<Ledger> {
    let mut acknowledged = Ledger::new();
    cluster.begin_until_healed(Kind::Crash { node: loss.third, end: CrashKind::PowerCut, calls: 0 });
    for _ in 0..LOST_PUTS {
        acknowledged.extend(caller.call_each(cluster, "a put is acknowledged", vec![loss.shard], put)?);
    }
    if rng.random() {
        caller.call_each(cluster, "a split begins", vec![loss.shard], split)?;
        pass(cluster, Duration::from_millis(rng.random_range(0..200)))?;
    }
    Ok(acknowledged)
}

/// The catalog may reject it.
async fn split(serving: Arc<Serving>, shard: Shard) -> anyhow::Result<()> {
    let uid = known(&serving).context("the stream is unknown")?.stream.uid;
    let at = HashKey(shard.range.start().0.midpoint(shard.range.end().0));
    let steps = vec![ReshardStep::Split { parent: shard.id, at }];
    let request = RequestId(serving.env.random.u128());
    let command = BeginReshard { uid, steps, now: serving.env.now(), shard_limit: u32::MAX, request };
    Ok(propose(&serving.catalog, &command).await.map(drop)?)
}

async fn begin(serving: Arc<Serving>, lost: BTreeSet<NodeId>) -> anyhow::Result<()> {
    serving.catalog.version().await?;
    let asked = Arc::clone(&serving.metadata.view().load().map);
    let reports = collect_reports(&serving.router, &asked, REPORT_TIMEOUT).await;
    // The server also plans with the later map, because a split can add a group during the wait.
    let map = Arc::clone(&serving.metadata.view().load().map);
    let command =
        RecoveryPlanner { map: &map, reports: &reports, lost_nodes: &lost, discards_corrupt: false }.plan()?;
    propose(&serving.catalog, &command).await??;
    Ok(())
}

pub fn crash_survivors(cluster: &mut Cluster, rng: &mut StdRng) -> anyhow::Result<()> {
    let survivors: Vec<usize> = cluster.staying().map(|node| node.number).collect();
    for _ in 0..rng.random_range(0..4) {
        let node = survivors[rng.random_range(0..survivors.len())];
        cluster.begin_until_healed(Kind::Crash { node, end: CrashKind::PowerCut, calls: rng.random_range(0..30) });
        pass(cluster, Duration::from_millis(rng.random_range(200..1_000)))?;
        cluster.heal();
        pass(cluster, Duration::from_millis(rng.random_range(0..2_000)))?;
    }
    Ok(())
}

/// A simulated node keeps serving clients after its removal, so only the silence of its replicas stops this put.
pub fn return_together(cluster: &mut Cluster, plan: &Plan, lost: &[usize], shard: Shard) -> anyhow::Result<()> {
    lost.iter().for_each(|number| cluster.bring_back(*number));
    let caller = Caller { plan, port: cluster.nodes[lost[0] - 1].port.clone() };
    let attempt = |serving, shard| async move { Ok(put(serving, shard).await.is_ok()) };
    let is_stored = caller.call_each(cluster, "a lost node responds", vec![shard], attempt)?;
    ensure!(is_stored == [false], "the lost nodes acknowledged a record after their return");
    Ok(())
}

pub fn check(replicated: &Ledger, acknowledged: &Ledger, later: &Ledger, found: &Ledger) -> anyhow::Result<()> {
    let missing = first_missing(replicated, found).or(first_missing(later, found));
    ensure!(missing.is_none(), "a recovery has lost the record {missing:?}, which a survivor had");
    for old in acknowledged.keys() {
        let reused = later.keys().find(|new| new.epoch == old.epoch && new.counter <= old.counter);
        ensure!(reused.is_none(), "a recovered shard issued {reused:?} after {old:?}");
        let mut following = acknowledged.range(old..).map(|(next, _)| next).filter(|next| next.epoch == old.epoch);
        let is_hole = !found.contains_key(old) && following.any(|next| found.contains_key(next));
        ensure!(!is_hole, "a recovery has lost {old:?}, but not the records after it");
    }
    Ok(())
}
