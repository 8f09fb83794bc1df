//! Crashes one role at each step of successive reshards, while clients write and read
//! (docs/internals/design/resharding.md).
//!
//! A node crashes between two ticks. By then the step has been reached, and the next one is several ticks away.

use crate::client::stream_name;
use crate::cluster::Cluster;
use crate::leftovers::is_unused_child;
use crate::run::until;
use anabranch_catalog::{Round, RoundStage, Shard, StreamMap};
use anabranch_shard::ShardState;
use anabranch_types::{AccountId, GroupId, ShardId};
use anyhow::{Context, bail, ensure};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a crashed node stays down: long enough for others to take over.
const DOWN_FOR: Duration = Duration::from_secs(2);
/// Reshards run continuously, so one reaches each step within this time.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for a node that has only the wanted role in a reshard. After that, any node with it will do.
const SINGLE_ROLE_TIMEOUT: Duration = Duration::from_secs(3);
/// Shorter than the time after which the controller aborts a preparation.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Drives the reshard. It runs on the catalog's leader.
    Controller,
    /// Leads the group of a parent.
    ParentLeader,
    /// Leads the group of a child.
    ChildLeader,
    /// Received the client's request.
    Gateway,
}

impl Role {
    pub const ALL: [Role; 4] = [Role::Controller, Role::ParentLeader, Role::ChildLeader, Role::Gateway];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The catalog has recorded it, but not every child exists in its group.
    Recorded,
    /// Every child exists in its group.
    ChildrenCreated,
    /// The catalog allows sealing, but not every parent is sealed.
    Sealing,
    /// Every parent is sealed.
    ParentsSealed,
    /// The catalog has closed the parents and opened the children.
    Committed,
}

impl Step {
    const ALL: [Step; 5] = [Step::Recorded, Step::ChildrenCreated, Step::Sealing, Step::ParentsSealed, Step::Committed];
}

/// Crashes the node that has `role`, once at each step.
///
/// # Errors
/// A reshard did not complete or an invariant was violated. The error names the step.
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
    until(cluster, "the reshard completes", COMPLETION_TIMEOUT, |cluster| cluster.has_completed(&round))?;
    until(cluster, "the node serves again", COMPLETION_TIMEOUT, |cluster| cluster.leaders().is_some())
}

/// Runs until a round reaches `step`. Returns the round and the node that has `role` in it.
fn reach(cluster: &mut Cluster, role: Role, step: Step) -> anyhow::Result<(Arc<Round>, usize)> {
    let begun = cluster.elapsed();
    let mut before: Option<Arc<Round>> = None;
    while cluster.elapsed() - begun <= STEP_TIMEOUT {
        cluster.step()?;
        let Some(map) = cluster.stream() else { continue };
        let now = map.round().cloned();
        let is_over = now.is_none();
        // The catalog drops a round when it commits, so use the one from the previous tick.
        let ended = std::mem::replace(&mut before, now.clone());
        let Some(round) = now.or(ended) else { continue };
        let node_with = |role: Role| cluster.node_with(role, &map, &round);
        let Some(number) = node_with(role) else { continue };
        let is_alone = Role::ALL.into_iter().filter(|other| node_with(*other) == Some(number)).count() == 1;
        if !is_alone && cluster.elapsed() - begun < SINGLE_ROLE_TIMEOUT {
            continue;
        }
        let reached = if is_over { Step::Committed } else { cluster.step_of(&map, &round) };
        if reached == step {
            return Ok((round, number));
        }
    }
    bail!("no reshard reached it within {STEP_TIMEOUT:?}\n{}", cluster.state())
}

/// Checks that reshards left nothing behind. Every replica must have exactly the catalog's shards, with the closed ones
/// sealed. Crashes in quick succession can make a group unavailable. It then keeps the empty copy of a child that moved.
///
/// # Errors
/// There are leftovers, or the groups did not converge in time.
pub fn check_nothing_is_left(cluster: &mut Cluster) -> anyhow::Result<()> {
    until(cluster, "every group has converged", COMPLETION_TIMEOUT, Cluster::has_converged)?;
    let map = cluster.newest_map().context("no node serves")?;
    let stream = map.stream_named(AccountId::DEFAULT, &stream_name()).context("the stream is gone")?;
    ensure!(stream.round().is_none(), "a reshard is left: {:?}", stream.round());
    for group in map.groups().map(|group| group.id).filter(|group| *group != GroupId::METADATA) {
        let named = stream.shards().iter().filter(|shard| shard.group == group);
        let named: BTreeMap<ShardId, bool> = named.map(|shard| (shard.id, shard.is_open())).collect();
        for node in &cluster.nodes {
            let stored = node.directory.shards(group).into_iter().filter(|stored| {
                let has_moved = stream.shard(stored.epoch.shard).is_some_and(|shard| shard.group != group);
                !(has_moved && is_unused_child(stored))
            });
            let stored = stored.map(|shard| (shard.epoch.shard, shard.state == ShardState::Open));
            let stored: BTreeMap<ShardId, bool> = stored.collect();
            let number = node.number;
            ensure!(
                stored == named,
                "group {group} at node {number} has open shards {stored:?}, but the catalog has {named:?}"
            );
        }
    }
    Ok(())
}

impl Cluster {
    fn step_of(&self, map: &StreamMap, round: &Round) -> Step {
        // Look at all replicas. The leader applies a change first.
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
            RoundStage::Preparing => Step::ChildrenCreated,
            RoundStage::Sealing if round.parents().into_iter().all(is_sealed) => Step::ParentsSealed,
            RoundStage::Sealing => Step::Sealing,
        }
    }

    /// Returns the node that has `role` in `round`, or `None` while any node is down.
    fn node_with(&self, role: Role, map: &StreamMap, round: &Round) -> Option<usize> {
        let leaders = self.leaders()?;
        let group = match role {
            Role::Controller => GroupId::METADATA,
            Role::ParentLeader => map.shard(*round.parents().first()?)?.group,
            Role::ChildLeader => round.children.last()?.group,
            Role::Gateway => return self.number_of(|serving| serving.reshard_requests.lock().contains(&round.request)),
        };
        let leader = *leaders.get(&group)?;
        self.number_of(|serving| serving.node == leader)
    }

    /// Whether the parents are closed and the children exist. The children may have been resharded since.
    fn has_completed(&self, round: &Round) -> bool {
        let Some(map) = self.stream() else { return false };
        let is_closed = |parent: ShardId| map.shard(parent).is_some_and(|shard| !shard.is_open());
        round.children.iter().all(|child| map.shard(child.id).is_some()) && round.parents().into_iter().all(is_closed)
    }
}
