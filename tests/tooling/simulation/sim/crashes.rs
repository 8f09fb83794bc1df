//! A crash of each role at each step of a reshard (docs/internals/adr/0010-resharding.md): a run goes through all steps with one
//! role, reshard after reshard, while clients write and read.
//!
//! A node ends between two ticks: what led to the step has happened, and what follows it takes several ticks.

use crate::client::stream_name;
use crate::cluster::Cluster;
use crate::run::until;
use anabranch_catalog::{Round, RoundStage, Shard, StreamMap};
use anabranch_shard::ShardState;
use anabranch_types::{AccountId, GroupId, ShardId};
use anyhow::{Context, bail, ensure};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A node that crashes is away for so long: others take over first.
const DOWN_FOR: Duration = Duration::from_secs(2);
/// Reshards come all the time, and one of them to each step.
const COMES_WITHIN: Duration = Duration::from_secs(30);
/// A node that has no other role in the reshard is waited for so long; then any will do.
const ALONE_WITHIN: Duration = Duration::from_secs(3);
/// Before a controller would give up the preparation.
const CARRIED_OUT_WITHIN: Duration = Duration::from_secs(20);

/// Who has a part in a reshard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Carries it out, beside the leader of the catalog.
    Controller,
    /// Leads the group of a parent.
    ParentLeader,
    /// Leads the group of a child.
    ChildLeader,
    /// Was asked for it by a client.
    Gateway,
}

impl Role {
    /// All of them.
    pub const ALL: [Role; 4] = [Role::Controller, Role::ParentLeader, Role::ChildLeader, Role::Gateway];
}

/// How far a reshard is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The catalog has it. Not every child is in its group.
    Recorded,
    /// Every child is in its group.
    ChildrenMade,
    /// The catalog has it that parents may be sealed. Not all of them are.
    Sealing,
    /// Every parent is sealed.
    ParentsSealed,
    /// The catalog has the parents closed and the children open.
    Committed,
}

impl Step {
    const ALL: [Step; 5] = [Step::Recorded, Step::ChildrenMade, Step::Sealing, Step::ParentsSealed, Step::Committed];
}

/// Lets the node that has `role` crash at each step.
///
/// # Errors
/// A reshard was not carried out, or a promise was broken; says at which step.
pub fn crash_at_each_step(cluster: &mut Cluster, role: Role) -> anyhow::Result<()> {
    for step in Step::ALL {
        crash_at(cluster, role, step).with_context(|| format!("{role:?} crashed at the step {step:?} of a reshard"))?;
    }
    Ok(())
}

fn crash_at(cluster: &mut Cluster, role: Role, step: Step) -> anyhow::Result<()> {
    let (round, number) = reach(cluster, role, step)?;
    tracing::info!(node = number, ?role, ?step, round = ?round.id, "crashes");
    cluster.crash(number, DOWN_FOR);
    until(cluster, "the reshard is carried out", CARRIED_OUT_WITHIN, |cluster| cluster.has_carried_out(&round))?;
    until(cluster, "the node serves again", CARRIED_OUT_WITHIN, |cluster| cluster.leaders().is_some())
}

/// The next round that comes to `step`, at that moment, and the node that has `role` in it.
fn reach(cluster: &mut Cluster, role: Role, step: Step) -> anyhow::Result<(Arc<Round>, usize)> {
    let begun = cluster.elapsed();
    let mut before: Option<Arc<Round>> = None;
    while cluster.elapsed() - begun <= COMES_WITHIN {
        cluster.step()?;
        let Some(map) = cluster.stream() else { continue };
        let now = map.round().cloned();
        let is_over = now.is_none();
        // Of a round that has just been committed the catalog knows no more.
        let ended = std::mem::replace(&mut before, now.clone());
        let Some(round) = now.or(ended) else { continue };
        let node_with = |role: Role| cluster.node_with(role, &map, &round);
        let Some(number) = node_with(role) else { continue };
        let is_alone = Role::ALL.into_iter().filter(|other| node_with(*other) == Some(number)).count() == 1;
        if !is_alone && cluster.elapsed() - begun < ALONE_WITHIN {
            continue;
        }
        let reached = if is_over { Step::Committed } else { cluster.step_of(&map, &round) };
        if reached == step {
            return Ok((round, number));
        }
    }
    bail!("no reshard came to it within {COMES_WITHIN:?}\n{}", cluster.state())
}

/// Nothing is left of reshards: every replica has the shards that the catalog names, sealed where they are closed, and
/// no others.
///
/// # Errors
/// Says what is left, and where; or a group is not led in time.
pub fn check_nothing_is_left(cluster: &mut Cluster) -> anyhow::Result<()> {
    until(cluster, "every group is led, and its replicas are alike", CARRIED_OUT_WITHIN, Cluster::has_converged)?;
    let map = cluster.newest_map().context("no node serves")?;
    let stream = map.stream_named(AccountId::DEFAULT, &stream_name()).context("the stream is gone")?;
    ensure!(stream.round().is_none(), "a reshard is left: {:?}", stream.round());
    for group in map.groups().map(|group| group.id).filter(|group| *group != GroupId::METADATA) {
        let named = stream.shards().iter().filter(|shard| shard.group == group);
        let named: BTreeMap<ShardId, bool> = named.map(|shard| (shard.id, shard.is_open())).collect();
        for node in &cluster.nodes {
            let stored = node.directory.shards(group).into_iter();
            let stored = stored.map(|shard| (shard.epoch.shard, shard.state == ShardState::Open));
            let stored: BTreeMap<ShardId, bool> = stored.collect();
            let number = node.number;
            ensure!(stored == named, "group {group} at node {number} has open shards {stored:?}, named are {named:?}");
        }
    }
    Ok(())
}

impl Cluster {
    fn step_of(&self, map: &StreamMap, round: &Round) -> Step {
        // By whichever replicas have applied it: the leader is the first.
        let states = |shard: &Shard| -> Vec<ShardState> {
            let stored = self.nodes.iter().flat_map(|node| node.directory.shards(shard.group));
            stored.filter(|stored| stored.epoch == shard.epoch()).map(|stored| stored.state).collect()
        };
        let is_sealed = |parent: ShardId| {
            let states = map.shard(parent).map(states).unwrap_or_default();
            states.iter().any(|state| *state != ShardState::Open)
        };
        match round.stage {
            RoundStage::Preparing if round.children.iter().any(|child| states(child).is_empty()) => Step::Recorded,
            RoundStage::Preparing => Step::ChildrenMade,
            RoundStage::Sealing if round.parents().into_iter().all(is_sealed) => Step::ParentsSealed,
            RoundStage::Sealing => Step::Sealing,
        }
    }

    /// The node that has a role in a round; none while one does not serve.
    fn node_with(&self, role: Role, map: &StreamMap, round: &Round) -> Option<usize> {
        let leaders = self.leaders()?;
        let group = match role {
            Role::Controller => GroupId::METADATA,
            Role::ParentLeader => map.shard(*round.parents().first()?)?.group,
            Role::ChildLeader => round.children.last()?.group,
            Role::Gateway => return self.number_of(|serving| serving.asked.lock().contains(&round.request)),
        };
        let leader = *leaders.get(&group)?;
        self.number_of(|serving| serving.node == leader)
    }

    /// Whether the parents are closed and the children took their place; they may have had children since.
    fn has_carried_out(&self, round: &Round) -> bool {
        let Some(map) = self.stream() else { return false };
        let is_closed = |parent: ShardId| map.shard(parent).is_some_and(|shard| !shard.is_open());
        round.children.iter().all(|child| map.shard(child.id).is_some()) && round.parents().into_iter().all(is_closed)
    }
}
