//! Finds a group's leader and retries what is safe to retry, inside the caller's deadline.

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

/// Pause before the second try; doubles up to [`PAUSE_MAX`].
const PAUSE_FIRST: Duration = Duration::from_millis(5);
/// Longest pause: a new leader is usually there after the election timeout.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// How long one try may take. A node that hangs looks alive to its connections for seconds, while
/// the others elect a new leader; what it may have done is found by the request's id (I12).
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a call that waits for an answer looks whether the group has got another leader: a part of
/// the time that an election takes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The nodes that may lead groups, as one role sees them.
pub trait Nodes<N: ?Sized>: Send + Sync + 'static {
    /// Those that may lead `group`, the one to ask first at the front. Asked at every try.
    fn candidates(&self, group: GroupId) -> Vec<NodeId>;

    /// The role on `node`; none when the cluster has no such node.
    fn node(&self, node: NodeId) -> Option<Arc<N>>;

    /// The nodes of the cluster, but for those that are lost for good.
    fn present(&self) -> BTreeSet<NodeId>;

    /// Who leads `group` as far as is known here without asking anybody. It may be out of date.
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

/// Calls the leaders of groups. Clones share what is known about who leads.
pub struct LeaderCalls<N: ?Sized> {
    nodes: Arc<dyn Nodes<N>>,
    /// Who served the last call of each group.
    leaders: Arc<Mutex<HashMap<GroupId, NodeId>>>,
    env: Env,
}

impl<N: ?Sized> Clone for LeaderCalls<N> {
    fn clone(&self) -> Self {
        LeaderCalls { nodes: Arc::clone(&self.nodes), leaders: Arc::clone(&self.leaders), env: self.env.clone() }
    }
}

impl<N: ?Sized + Send + Sync + 'static> LeaderCalls<N> {
    /// Calls to `nodes`.
    pub fn new(nodes: impl Nodes<N>, env: Env) -> Self {
        LeaderCalls { nodes: Arc::new(nodes), leaders: Arc::default(), env }
    }

    /// The role on `node`, whatever it leads; none when the cluster has no such node.
    pub fn node(&self, node: NodeId) -> Option<Arc<N>> {
        self.nodes.node(node)
    }

    /// The nodes that may lead `group`.
    pub(crate) fn candidates(&self, group: GroupId) -> Vec<NodeId> {
        self.nodes.candidates(group)
    }

    /// As [`Nodes::present`].
    pub(crate) fn present(&self) -> BTreeSet<NodeId> {
        self.nodes.present()
    }

    /// As [`LeaderCalls::call_with_attempt`], for what need not know whether it is asked again.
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

    /// As [`LeaderCalls::call_with_attempt`], for an operation that the node may hold for `hold` before it answers.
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

    /// Calls `operation` on the leader of `group`. A node that does not lead is left for the one
    /// it names, or for the next candidate; an unknown outcome is asked again with the same request,
    /// so `operation` must be safe to repeat (I12). `deadline` is time since node start: a call that
    /// has no answer by then is given up, its outcome unknown. Once one outcome is unknown, no later
    /// refusal of a node makes it known. A node that does not answer is left as soon as another one is
    /// known to lead.
    ///
    /// # Errors
    /// The last [`NodeError`] when it is final, or when the deadline would pass before another try.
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

    /// One try may take `attempt_timeout`.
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
                | NodeError::Corrupt { .. } => {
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

    /// One try on `node`, for at most `attempt_timeout`, until another node is known to lead.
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
        loop {
            let step = left.min(POLL_INTERVAL);
            if let Ok(reply) = tokio::time::timeout(step, operation.as_mut()).await {
                return reply;
            }
            left -= step;
            if left.is_zero() {
                return Err(NodeError::Unknown { reason: format!("no answer within {within:?}") });
            }
            let elsewhere = self.nodes.leader(group).filter(|leader| *leader != node && search.follow_once(*leader));
            if let Some(leader) = elsewhere {
                self.cache_leader(group, Some(leader));
                return Err(NodeError::Unknown { reason: format!("no answer yet, and node {leader} leads now") });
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

/// One call's way through the candidates, in rounds with a pause after each.
#[derive(Default)]
struct Search {
    /// Who is to be asked next, when somebody has said so.
    hint: Option<NodeId>,
    /// In which round each node was asked last.
    last_round: BTreeMap<NodeId, u32>,
    round: u32,
    /// Leaders that this node's own replica has named while another one was asked. Each is followed
    /// once: the replica may be the one that is out of date.
    followed: Vec<NodeId>,
}

impl Search {
    /// Who is said to lead, or else who was asked the longest ago, if at all.
    fn next(&self, candidates: &[NodeId]) -> Option<NodeId> {
        self.hint.or_else(|| candidates.iter().copied().min_by_key(|node| self.last_round.get(node)))
    }

    fn target(&mut self, candidates: &[NodeId]) -> Option<NodeId> {
        let target = self.next(candidates)?;
        self.hint = None;
        self.last_round.insert(target, self.round);
        Some(target)
    }

    /// The node that was asked does not lead. How long to pause before the next try: not at all before one that was
    /// not asked in this round, since it may lead right now. Nobody is sent the same again at once, whoever names him.
    fn redirected(&mut self, leader: Option<NodeId>, candidates: &[NodeId]) -> Duration {
        self.hint = leader;
        let is_new = |node: NodeId| self.last_round.get(&node) != Some(&self.round);
        if self.next(candidates).is_some_and(is_new) { Duration::ZERO } else { self.pause() }
    }

    /// Whether `leader` is news; it is asked next.
    fn follow_once(&mut self, leader: NodeId) -> bool {
        let is_new = !self.followed.contains(&leader);
        if is_new {
            self.followed.push(leader);
            self.hint = Some(leader);
        }
        is_new
    }

    /// Ends the round. Who was asked in it last may be gone: others are asked next, the one that is said to lead first.
    fn pause(&mut self) -> Duration {
        let pause = PAUSE_FIRST.saturating_mul(1 << self.round.min(10)).min(PAUSE_MAX);
        self.round += 1;
        pause
    }
}

/// "Certainly not done" holds for the last try only.
fn final_error(error: NodeError, attempt: Attempt) -> NodeError {
    match attempt {
        Attempt::First => error,
        Attempt::Retry => NodeError::Unknown { reason: format!("an earlier try was not answered; then: {error}") },
    }
}

#[cfg(test)]
mod tests;
