//! Finds a group's leader and retries calls within the caller's deadline.

use crate::call_deadline;
use crate::error::NodeError;
use crate::roles::storage::Attempt;
use anabranch_runtime::Env;
use anabranch_types::{GroupId, NodeId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Pause after the first round of attempts. Doubles up to [`PAUSE_MAX`].
const PAUSE_FIRST: Duration = Duration::from_millis(5);
/// Longest pause. A new leader usually appears within an election timeout.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Timeout of one attempt. A hung node's connections look alive for seconds while the others elect a new leader. The
/// request id deduplicates whatever it may have done (I12).
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a pending attempt checks for a new leader: a fraction of an election timeout.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The same for a long poll. Thousands may be pending, and a deposed leader that is reachable ends them itself.
const LONG_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The nodes that may lead groups, as one role sees them.
pub trait Nodes<N: ?Sized>: Send + Sync + 'static {
    /// The nodes that may lead `group`, in the order to try them. Called before every attempt.
    fn candidates(&self, group: GroupId) -> Vec<NodeId>;

    /// The role on `node`, or `None` if the cluster has no such node.
    fn node(&self, node: NodeId) -> Option<Arc<N>>;

    /// All nodes of the cluster that are not permanently lost.
    fn present(&self) -> BTreeSet<NodeId>;

    /// The role on this node, if there is one.
    fn local(&self) -> Option<&N> {
        None
    }

    /// The locally known leader of `group`. May be stale.
    fn leader(&self, _group: GroupId) -> Option<NodeId> {
        None
    }
}

/// The same nodes for every group.
impl<N: ?Sized + Send + Sync + 'static> Nodes<N> for BTreeMap<NodeId, Arc<N>> {
    fn candidates(&self, _: GroupId) -> Vec<NodeId> {
        self.keys().copied().collect()
    }

    fn node(&self, node: NodeId) -> Option<Arc<N>> {
        self.get(&node).cloned()
    }

    fn present(&self) -> BTreeSet<NodeId> {
        self.keys().copied().collect()
    }
}

/// Calls the leaders of groups. Clones share the leader cache.
pub struct LeaderCalls<N: ?Sized> {
    nodes: Arc<dyn Nodes<N>>,
    /// The node that served each group's last call.
    leaders: Arc<Mutex<HashMap<GroupId, NodeId>>>,
    env: Env,
}

impl<N: ?Sized> Clone for LeaderCalls<N> {
    fn clone(&self) -> Self {
        LeaderCalls { nodes: Arc::clone(&self.nodes), leaders: Arc::clone(&self.leaders), env: self.env.clone() }
    }
}

impl<N: ?Sized + Send + Sync + 'static> LeaderCalls<N> {
    pub fn new(nodes: impl Nodes<N>, env: Env) -> Self {
        LeaderCalls { nodes: Arc::new(nodes), leaders: Arc::default(), env }
    }

    /// The role on `node`, leader or not. `None` if the cluster has no such node.
    pub fn node(&self, node: NodeId) -> Option<Arc<N>> {
        self.nodes.node(node)
    }

    /// As [`Nodes::local`].
    pub(crate) fn local(&self) -> Option<&N> {
        self.nodes.local()
    }

    /// The nodes that may lead `group`.
    pub(crate) fn candidates(&self, group: GroupId) -> Vec<NodeId> {
        self.nodes.candidates(group)
    }

    /// As [`Nodes::present`].
    pub(crate) fn present(&self) -> BTreeSet<NodeId> {
        self.nodes.present()
    }

    /// As [`LeaderCalls::call_with_attempt`], for an operation that treats retries like first attempts.
    ///
    /// # Errors
    /// As [`LeaderCalls::call_with_attempt`].
    pub async fn call<T, F, Fut>(&self, group: GroupId, deadline: Duration, operation: F) -> Result<T, NodeError>
    where
        F: Fn(Arc<N>) -> Fut,
        Fut: Future<Output = Result<T, NodeError>>,
    {
        self.call_with_attempt(group, deadline, |node, _| operation(node)).await
    }

    /// As [`LeaderCalls::call_with_attempt`], for an operation that may wait up to `hold` before it responds.
    ///
    /// # Errors
    /// As [`LeaderCalls::call_with_attempt`].
    pub async fn call_long_poll<T, F, Fut>(
        &self,
        group: GroupId,
        deadline: Duration,
        hold: Duration,
        operation: F,
    ) -> Result<T, NodeError>
    where
        F: Fn(Arc<N>, Attempt) -> Fut,
        Fut: Future<Output = Result<T, NodeError>>,
    {
        self.search(group, deadline, ATTEMPT_TIMEOUT.saturating_add(hold), operation).await
    }

    /// Calls `operation` on the leader of `group`, until `deadline` in monotonic time since node start.
    ///
    /// After `NotLeader` it tries the named leader or the next candidate. It abandons a silent node as soon as another
    /// is known to lead. An unknown outcome is retried, so `operation` must be safe to repeat (I12). Once an attempt's
    /// outcome is unknown, a later `NotLeader` or `Unavailable` is reported as unknown too.
    ///
    /// # Errors
    /// The last [`NodeError`], if it is final or no time is left for another attempt.
    pub async fn call_with_attempt<T, F, Fut>(
        &self,
        group: GroupId,
        deadline: Duration,
        operation: F,
    ) -> Result<T, NodeError>
    where
        F: Fn(Arc<N>, Attempt) -> Fut,
        Fut: Future<Output = Result<T, NodeError>>,
    {
        self.search(group, deadline, ATTEMPT_TIMEOUT, operation).await
    }

    async fn search<T, F, Fut>(
        &self,
        group: GroupId,
        deadline: Duration,
        attempt_timeout: Duration,
        operation: F,
    ) -> Result<T, NodeError>
    where
        F: Fn(Arc<N>, Attempt) -> Fut,
        Fut: Future<Output = Result<T, NodeError>>,
    {
        let mut search = Search { hint: self.leaders.lock().get(&group).copied(), ..Search::default() };
        let mut attempt = Attempt::First;
        loop {
            let candidates = self.nodes.candidates(group);
            let target = search.target(&candidates);
            let error = match target.and_then(|node| Some((node, self.nodes.node(node)?))) {
                Some((id, node)) => {
                    let within = deadline.saturating_sub(self.env.clock.monotonic()).min(attempt_timeout);
                    match self.attempt_once(group, id, within, operation(node, attempt), &mut search).await {
                        Ok(reply) => {
                            self.cache_leader(group, target);
                            return Ok(reply);
                        }
                        Err(error) => error,
                    }
                }
                None => NodeError::NotLeader { group, leader: None },
            };
            let pause = match &error {
                NodeError::NotLeader { leader, .. } => search.redirected(*leader, &candidates),
                NodeError::Unknown { .. } => {
                    attempt = Attempt::Retry;
                    search.pause()
                }
                NodeError::Unavailable { .. } => return Err(final_error(error, attempt)),
                NodeError::NoSuchShard { .. }
                | NodeError::Throttled { .. }
                | NodeError::SubscriptionInUse { .. }
                | NodeError::SubscriptionTakenOver
                | NodeError::Corrupt { .. }
                | NodeError::CorruptRecords { .. } => {
                    self.cache_leader(group, target);
                    return Err(error);
                }
            };
            if self.env.clock.monotonic() + pause >= deadline {
                return Err(final_error(error, attempt));
            }
            tracing::debug!(%group, node = ?target, %error, "looking for the group's leader");
            if !pause.is_zero() {
                self.env.sleep(pause).await;
            }
        }
    }

    /// One attempt on `node`. Gives up after `within`, or when another node is known to lead.
    async fn attempt_once<T>(
        &self,
        group: GroupId,
        node: NodeId,
        within: Duration,
        operation: impl Future<Output = Result<T, NodeError>>,
        search: &mut Search,
    ) -> Result<T, NodeError> {
        let until = self.env.clock.monotonic() + within;
        let mut operation = pin!(call_deadline::until(until, operation));
        let mut left = within;
        // Only a long poll gets more than `ATTEMPT_TIMEOUT`.
        let interval = within.saturating_sub(ATTEMPT_TIMEOUT).clamp(POLL_INTERVAL, LONG_POLL_INTERVAL);
        loop {
            let step = left.min(interval);
            if let Ok(reply) = tokio::time::timeout(step, operation.as_mut()).await {
                return reply;
            }
            left -= step;
            if left.is_zero() {
                return Err(NodeError::Unknown { reason: format!("no response within {within:?}") });
            }
            let elsewhere = self.nodes.leader(group).filter(|leader| *leader != node && search.follow_once(*leader));
            if let Some(leader) = elsewhere {
                self.cache_leader(group, Some(leader));
                return Err(NodeError::Unknown { reason: format!("no response, and node {leader} is now the leader") });
            }
        }
    }

    fn cache_leader(&self, group: GroupId, leader: Option<NodeId>) {
        let mut leaders = self.leaders.lock();
        match leader {
            Some(node) if leaders.get(&group) == Some(&node) => {}
            Some(node) => drop(leaders.insert(group, node)),
            None => {}
        }
    }
}

/// One call's progress through the candidates, in rounds with a pause after each.
#[derive(Default)]
struct Search {
    /// The node last named as leader, to be tried next.
    hint: Option<NodeId>,
    /// The round in which each node was last tried.
    last_round: BTreeMap<NodeId, u32>,
    round: u32,
    /// Leaders that the local replica named during an attempt. Each is followed only once, because the local replica
    /// may be stale.
    followed: Vec<NodeId>,
}

impl Search {
    /// The hinted leader, or else the least recently tried candidate.
    fn next(&self, candidates: &[NodeId]) -> Option<NodeId> {
        self.hint.or_else(|| candidates.iter().copied().min_by_key(|node| self.last_round.get(node)))
    }

    fn target(&mut self, candidates: &[NodeId]) -> Option<NodeId> {
        let target = self.next(candidates)?;
        self.hint = None;
        self.last_round.insert(target, self.round);
        Some(target)
    }

    /// Handles `NotLeader` and returns the pause before the next attempt. There is no pause before a node not yet tried
    /// in this round. No node is retried without a pause, even if others name it.
    fn redirected(&mut self, leader: Option<NodeId>, candidates: &[NodeId]) -> Duration {
        self.hint = leader;
        let is_new = |node: NodeId| self.last_round.get(&node) != Some(&self.round);
        if self.next(candidates).is_some_and(is_new) { Duration::ZERO } else { self.pause() }
    }

    /// Makes `leader` the next target and returns true, unless it was followed before.
    fn follow_once(&mut self, leader: NodeId) -> bool {
        let is_new = !self.followed.contains(&leader);
        if is_new {
            self.followed.push(leader);
            self.hint = Some(leader);
        }
        is_new
    }

    /// Ends the round and returns the backoff.
    fn pause(&mut self) -> Duration {
        let pause = PAUSE_FIRST.saturating_mul(1 << self.round.min(10)).min(PAUSE_MAX);
        self.round += 1;
        pause
    }
}

/// "Not executed" applies only to the last attempt, so after an unknown outcome the result stays unknown.
fn final_error(error: NodeError, attempt: Attempt) -> NodeError {
    match attempt {
        Attempt::First => error,
        Attempt::Retry => {
            NodeError::Unknown { reason: format!("an earlier attempt got no response; last error: {error}") }
        }
    }
}

#[cfg(test)]
mod tests;
