//! Injects a fault at one step of each group split, while clients write and read. Most steps are too short for the
//! planned faults to hit them often.

use crate::client::World;
use crate::cluster::Cluster;
use crate::disk::CrashKind;
use crate::faults::Kind;
use crate::ledger::Caller;
use crate::plan::Plan;
use crate::run::{pass, until};
use crate::splitter::begin_split;
use anabranch_catalog::{GroupSplit, PlacementOptions};
use anabranch_shard::SplitStage;
use anabranch_types::{GroupId, NodeId};
use anyhow::{Context, ensure};
use futures::future::{join, join_all};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// Without a fault, a split reaches each step within this time.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// Shorter than the time after which the controller cancels a split.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(60);
/// Puts to the moving shards start at this interval, however long the earlier ones take.
const PUT_INTERVAL: Duration = Duration::from_millis(20);
const PUTS: u32 = 60;
const READS_FOR: Duration = Duration::from_secs(3);
/// Above the numbers of all other clients.
const FIRST_CLIENT: usize = 10_000;
/// Lets clients use the groups before the next split.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// The catalog has recorded the split.
    Begun,
    /// A node has a copy of the parent.
    Forked,
    Frozen,
    /// A replica of the parent has applied the verdict.
    Decided,
    /// The catalog has recorded the verdict.
    Ended,
}

impl Step {
    pub const ALL: [Step; 5] = [Step::Begun, Step::Forked, Step::Frozen, Step::Decided, Step::Ended];
}

#[derive(Debug, Clone, Copy)]
enum Scenario {
    /// The leader's responses to other gateways are lost, so they repeat their puts after the split.
    LostResponses,
    /// A follower is slow to store its seed, so clients meet the frozen group.
    LongFreeze,
    /// The new group needs the followers' seeds.
    LostLeaderDisk,
    /// The leader, a follower, the controller or every node fails.
    Failure(Step),
}

/// Node numbers.
struct Roles {
    controller: usize,
    leader: usize,
    followers: Vec<usize>,
    /// The nodes with none of those roles.
    gateways: Vec<usize>,
}

/// Runs one split per scenario.
///
/// # Errors
/// A split got no verdict or an invariant was violated. The error names the scenario.
pub fn disturb_splits(cluster: &mut Cluster, plan: &Arc<Plan>) -> anyhow::Result<()> {
    let mut rng = plan.random_for("split steps");
    let mut failures = Step::ALL.map(Scenario::Failure);
    failures.shuffle(&mut rng);
    // These need a split that finishes, and a connection that an earlier fault has broken can cancel it.
    let first = [Scenario::LongFreeze, Scenario::LostResponses];
    for scenario in first.into_iter().chain(failures).chain([Scenario::LostLeaderDisk]) {
        disturb(cluster, plan, scenario, &mut rng).with_context(|| format!("a group split with {scenario:?}"))?;
    }
    Ok(())
}

fn disturb(cluster: &mut Cluster, plan: &Arc<Plan>, scenario: Scenario, rng: &mut StdRng) -> anyhow::Result<()> {
    pass(cluster, PAUSE)?;
    until(cluster, "all nodes serve, and no replica moves", plan.liveness, |cluster| cluster.is_at_rest())?;
    let caller = Caller { plan, port: cluster.nodes[0].port.clone() };
    let step = match scenario {
        Scenario::LostResponses | Scenario::LongFreeze => Step::Begun,
        Scenario::LostLeaderDisk => Step::Ended,
        Scenario::Failure(step) => step,
    };
    let Some(split) = split_until(cluster, &caller, None, step)? else { return Ok(()) };
    let clients = use_moving_shards(cluster, plan, &split)?;
    if let Some(roles) = cluster.roles(&split) {
        tracing::info!(?scenario, group = %split.parent, "a fault hits a step of a group split");
        faults(scenario, &roles, rng).into_iter().for_each(|kind| cluster.begin_until_healed(kind));
        pass(cluster, Duration::from_millis(rng.random_range(700..3_000)))?;
        cluster.heal();
    }
    until(cluster, "the split ends", VERDICT_TIMEOUT, |cluster| cluster.step_of_split(&split) == Step::Ended)?;
    // The next fault must not end their retries.
    if !matches!(scenario, Scenario::Failure(_)) {
        until(cluster, "the clients of the split have ended", plan.liveness, |_| !clients.is_empty())?;
    }
    Ok(())
}

/// Starts puts and readers, and returns the signal of their end. A fault soon blocks all the usual clients.
fn use_moving_shards(
    cluster: &mut Cluster,
    plan: &Arc<Plan>,
    split: &GroupSplit,
) -> anyhow::Result<oneshot::Receiver<()>> {
    let stream = cluster.stream().context("no node serves")?;
    let moving = stream.open_shards().filter(|shard| split.shards.contains(&(stream.stream.uid, shard.id)));
    let moving: Vec<_> = moving.copied().collect();
    let ports = cluster.staying().map(|node| node.port.clone()).collect();
    let world = World { plan: Arc::clone(plan), ports, history: cluster.history().clone() };
    let (done, ended) = oneshot::channel();
    cluster.add_clients(&format!("split-{}", split.child.id), async move {
        let new_client = || FIRST_CLIENT + world.history.next_op() as usize;
        let puts = (0..PUTS).zip(moving.iter().cycle()).map(async |(nth, shard)| {
            tokio::time::sleep(nth * PUT_INTERVAL).await;
            let client = new_client();
            let key = format!("moving-{client}");
            world.put(&mut world.plan.random_for(&key), client, vec![key], Some(shard.range.start())).await
        });
        let reads = moving.iter().map(|shard| world.poll_for(new_client(), shard.id, READS_FOR));
        join(join_all(puts), join_all(reads)).await;
        let _heard = done.send(());
    });
    Ok(ended)
}

fn faults(scenario: Scenario, roles: &Roles, rng: &mut StdRng) -> Vec<Kind> {
    let follower = *roles.followers.choose(rng).expect("a group at rest has followers");
    let node = *[roles.leader, follower, roles.controller].choose(rng).expect("there are three");
    let end = if rng.random() { CrashKind::PowerCut } else { CrashKind::ProcessDeath };
    match scenario {
        Scenario::LostResponses => roles.gateways.iter().map(|&to| Kind::OneWay { from: roles.leader, to }).collect(),
        Scenario::LongFreeze => {
            vec![Kind::SlowDisk { node: follower, latency: Duration::from_millis(rng.random_range(100..300)) }]
        }
        Scenario::LostLeaderDisk => vec![Kind::LostDisk { node: roles.leader }],
        Scenario::Failure(_) => vec![match rng.random_range(0..8) {
            0 | 1 => Kind::CrashAll { end },
            2 => Kind::Partition { apart: vec![node] },
            3 => Kind::Pause { node },
            4 => Kind::FailedSync { node },
            _ => Kind::Crash { node, end, calls: rng.random_range(0..6) },
        }],
    }
}

/// Begins a split of `parent` or of any group, and runs until it has reached `step`. Returns `None` if no such group
/// has two shards.
///
/// # Errors
/// The time ran out, or [`Cluster::step`] failed.
pub fn split_until(
    cluster: &mut Cluster,
    caller: &Caller,
    parent: Option<GroupId>,
    step: Step,
) -> anyhow::Result<Option<GroupSplit>> {
    let split = caller.call_each(cluster, "a group split begins", vec![parent], begin_split)?.remove(0);
    let deadline = cluster.elapsed() + STEP_TIMEOUT;
    while split.as_ref().is_some_and(|split| cluster.step_of_split(split) < step) {
        ensure!(cluster.elapsed() < deadline, "{split:?} did not reach {step:?}\n{}", cluster.state());
        cluster.step()?;
    }
    Ok(split)
}

impl Cluster {
    fn is_at_rest(&self) -> bool {
        let Some(map) = self.newest_map() else { return false };
        let steps = anabranch_catalog::plan(&map, &PlacementOptions::default(), &BTreeMap::new());
        let mut groups = map.groups().filter(|group| group.id != GroupId::METADATA);
        let is_replicated = groups.all(|group| group.members().count() == 3 && group.replicas.len() == 3);
        steps.is_empty() && is_replicated && self.open_shards().is_some()
    }

    fn step_of_split(&self, split: &GroupSplit) -> Step {
        let child = split.child.id;
        if self.newest_map().is_some_and(|map| map.splits().all(|pending| pending.child.id != child)) {
            return Step::Ended;
        }
        let steps = self.nodes.iter().map(|node| match node.directory.split_stage(split.parent, child) {
            Some(SplitStage::Finished | SplitStage::Cancelled) => Step::Decided,
            Some(SplitStage::Frozen) => Step::Frozen,
            None if node.directory.groups().contains(&child) => Step::Forked,
            None => Step::Begun,
        });
        steps.fold(Step::Begun, Step::max)
    }

    /// Returns `None` during an election.
    fn roles(&self, split: &GroupSplit) -> Option<Roles> {
        let number = |node: NodeId| self.number_of(|serving| serving.node == node);
        let leaders = self.leaders()?;
        let controller = number(*leaders.get(&GroupId::METADATA)?)?;
        let leader = number(*leaders.get(&split.parent)?)?;
        let members: Vec<usize> = split.child.members().filter_map(|member| number(member.node)).collect();
        let others = self.staying().map(|node| node.number);
        let gateways = others.filter(|node| *node != controller && !members.contains(node)).collect();
        let followers = members.into_iter().filter(|node| *node != leader).collect();
        Some(Roles { controller, leader, followers, gateways })
    }
}
