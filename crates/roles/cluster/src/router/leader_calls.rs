//! Finds a group's leader and retries calls within the caller's deadline.

use crate::PeerLinks;
use crate::call_deadline::Deadline;
use crate::error::NodeError;
use crate::roles::storage::Attempt;
use crate::router::follower_reads::FollowerReads;
use anabranch_runtime::Env;
use anabranch_types::{GroupId, Monotonic, NodeId, Timestamp};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, ready};
use futures::stream::{FuturesUnordered, StreamExt};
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
/// A leader waits up to a second for a fetch from the tier.
const FETCH_ATTEMPT_MIN: Duration = Duration::from_millis(1_200);
/// How often a pending attempt checks for a new leader: a fraction of an election timeout.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The same for a long poll. Thousands may be pending, and a deposed leader that is reachable ends them itself.
const LONG_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The lowest rate at which a write must reach its leader and be committed.
const WRITE_BYTES_PER_SECOND_MIN: u64 = 128 << 10;
/// The most time that its size adds to a write.
const TRANSFER_MAX: Duration = Duration::from_secs(90);
/// How long the other voters have to name their leader. Slow writes reuse the result for as long.
const INQUIRY_TIME: Duration = Duration::from_secs(1);

/// The nodes that may lead groups, as one role sees them.
pub trait Nodes<N: ?Sized>: Send + Sync + 'static {
    /// The nodes that may lead `group`, in the order to try them. Called before every attempt.
    fn candidates(&self, group: GroupId) -> Vec<NodeId>;

    /// The role on `node`, or `None` if the cluster has no such node.
    fn node(&self, node: NodeId) -> Option<Arc<N>>;

    /// All nodes of the cluster that are not permanently lost.
    fn present(&self) -> BTreeSet<NodeId>;

    /// Whether a recent recovery of the catalog pauses expiry.
    fn pauses_expiry(&self, _now: Timestamp) -> bool {
        false
    }

    /// The role on this node, if there is one.
    fn local(&self) -> Option<&Arc<N>> {
        None
    }

    /// A node in this node's zone that can serve the reads of `group`, unless `leader` is in that zone too.
    fn in_zone(&self, _group: GroupId, _leader: NodeId) -> Option<NodeId> {
        None
    }

    /// The locally known leader of `group`. May be stale.
    fn leader(&self, _group: GroupId) -> Option<NodeId> {
        None
    }

    /// Queries the term and the leader of `group` as `node` knows them.
    fn leader_at(&self, _node: NodeId, _group: GroupId) -> BoxFuture<'static, Option<(u64, NodeId)>> {
        ready(None).boxed()
    }
}

/// How long one attempt may take.
#[derive(Clone, Copy)]
enum AttemptLimit {
    /// [`ATTEMPT_TIMEOUT`] in addition to this wait at the leader.
    Hold(Duration),
    /// The attempt continues while the other voters follow its node, up to this long past the call's deadline.
    Transfer(Duration),
}

/// A query to the other voters about a leader that is slow to respond.
struct Inquiry {
    begun: Monotonic,
    leader: Shared<BoxFuture<'static, Option<NodeId>>>,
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
    pub(super) nodes: Arc<dyn Nodes<N>>,
    /// The node that served each group's last call.
    leaders: Arc<Mutex<HashMap<GroupId, NodeId>>>,
    inquiries: Arc<Mutex<BTreeMap<(GroupId, NodeId), Inquiry>>>,
    /// The links that confirm this node's membership before a write succeeds.
    pub(super) links: Option<PeerLinks>,
    pub(super) follower_reads: FollowerReads,
    env: Env,
}

impl<N: ?Sized> Clone for LeaderCalls<N> {
    fn clone(&self) -> Self {
        LeaderCalls {
            nodes: Arc::clone(&self.nodes),
            leaders: Arc::clone(&self.leaders),
            inquiries: Arc::clone(&self.inquiries),
            links: self.links.clone(),
            follower_reads: self.follower_reads.clone(),
            env: self.env.clone(),
        }
    }
}

impl<N: ?Sized + Send + Sync + 'static> LeaderCalls<N> {
    pub fn new(nodes: impl Nodes<N>, env: Env) -> Self {
        LeaderCalls {
            nodes: Arc::new(nodes),
            leaders: Arc::default(),
            inquiries: Arc::default(),
            links: None,
            follower_reads: FollowerReads::new(env.clone()),
            env,
        }
    }

    /// The role on `node`, leader or not. `None` if the cluster has no such node.
    pub fn node(&self, node: NodeId) -> Option<Arc<N>> {
        self.nodes.node(node)
    }

    /// The nodes that may lead `group`.
    pub(crate) fn candidates(&self, group: GroupId) -> Vec<NodeId> {
        self.nodes.candidates(group)
    }

    /// Whether the catalog may have lost a decision to keep data, because it was restored or recently recovered.
    pub fn pauses_expiry(&self) -> bool {
        self.links.as_ref().is_some_and(PeerLinks::is_held) || self.nodes.pauses_expiry(self.env.clock.wall())
    }

    /// As [`Nodes::present`].
    pub(crate) fn present(&self) -> BTreeSet<NodeId> {
        self.nodes.present()
    }

    /// As [`LeaderCalls::call_with_attempt`], for an operation that treats retries like first attempts.
    ///
    /// # Errors
    /// As [`LeaderCalls::call_with_attempt`].
    pub async fn call<T, F, Fut>(&self, group: GroupId, deadline: Monotonic, operation: F) -> Result<T, NodeError>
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
        deadline: Monotonic,
        hold: Duration,
        operation: F,
    ) -> Result<T, NodeError>
    where
        F: Fn(Arc<N>, Attempt) -> Fut,
        Fut: Future<Output = Result<T, NodeError>>,
    {
        self.search(group, deadline, AttemptLimit::Hold(hold), operation).await
    }

    /// As [`LeaderCalls::call_with_attempt`], for a write that has to wait for the transfer of `bytes`.
    ///
    /// A copy of a slow write would slow it further. An attempt therefore continues while the other voters follow its
    /// node, even past `deadline` by the time that the transfer may take.
    ///
    /// # Errors
    /// As [`LeaderCalls::call_with_attempt`].
    pub async fn call_write<T, F, Fut>(
        &self,
        group: GroupId,
        deadline: Monotonic,
        bytes: usize,
        operation: F,
    ) -> Result<T, NodeError>
    where
        F: Fn(Arc<N>, Attempt) -> Fut,
        Fut: Future<Output = Result<T, NodeError>>,
    {
        let transfer = Duration::from_secs(bytes as u64 / WRITE_BYTES_PER_SECOND_MIN).min(TRANSFER_MAX);
        let written = self.search(group, deadline, AttemptLimit::Transfer(transfer), operation).await?;

        // A recovery may have removed this node and the leader while both were paused. The write would then be lost.
        if let Some(links) = &self.links {
            links.confirm_membership().await?;
        }
        Ok(written)
    }

    /// Calls `operation` on the leader of `group`, until `deadline`.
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
        deadline: Monotonic,
        operation: F,
    ) -> Result<T, NodeError>
    where
        F: Fn(Arc<N>, Attempt) -> Fut,
        Fut: Future<Output = Result<T, NodeError>>,
    {
        self.search(group, deadline, AttemptLimit::Hold(Duration::ZERO), operation).await
    }

    async fn search<T, F, Fut>(
        &self,
        group: GroupId,
        deadline: Monotonic,
        limit: AttemptLimit,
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
                    match self.attempt_once(group, id, deadline, limit, operation(node, attempt), &mut search).await {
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
                // Retry only if a whole attempt fits. One that timed out would hide from the caller that the tier is
                // slow.
                _ if error.is_fetching() && self.env.clock.monotonic() + FETCH_ATTEMPT_MIN < deadline => {
                    search.hint = target;
                    PAUSE_FIRST
                }
                NodeError::Unavailable { .. } => return Err(final_error(error, attempt)),
                NodeError::NoSuchShard { .. }
                | NodeError::Moved { .. }
                | NodeError::Throttled { .. }
                | NodeError::SubscriptionInUse { .. }
                | NodeError::SubscriptionTakenOver
                | NodeError::Corrupt { .. }
                | NodeError::CorruptRecords { .. } => {
                    self.cache_leader(group, target);
                    return Err(error);
                }
            };

            // No leader accepts a write from a removed node, and the client can send it to another node at once.
            let is_hopeless =
                matches!(limit, AttemptLimit::Transfer(_)) && self.links.as_ref().is_some_and(PeerLinks::is_removed);
            if is_hopeless || self.env.clock.monotonic() + pause >= deadline {
                return Err(final_error(error, attempt));
            }

            tracing::debug!(%group, node = ?target, %error, "looking for the group's leader");
            if !pause.is_zero() {
                self.env.sleep(pause).await;
            }
        }
    }

    /// One attempt on `node`. Gives up at its `limit`, or when another node is known to lead.
    async fn attempt_once<T>(
        &self,
        group: GroupId,
        node: NodeId,
        deadline: Monotonic,
        limit: AttemptLimit,
        operation: impl Future<Output = Result<T, NodeError>>,
        search: &mut Search,
    ) -> Result<T, NodeError> {
        let begun = self.env.clock.monotonic();
        let (until, interval, mut inquire_after) = match limit {
            AttemptLimit::Hold(hold) => {
                let until = deadline.min((begun + ATTEMPT_TIMEOUT).plus(hold));
                (until, hold.clamp(POLL_INTERVAL, LONG_POLL_INTERVAL), Duration::MAX)
            }
            AttemptLimit::Transfer(transfer) => (deadline.plus(transfer), POLL_INTERVAL, ATTEMPT_TIMEOUT),
        };
        let until = Deadline::new(until);
        let mut operation = pin!(until.scope(operation));

        // Counted in steps, so that a pause of this process does not use up the attempt.
        let mut waited = Duration::ZERO;
        loop {
            let step = until.at().saturating_sub(begun + waited).min(interval);
            if let Ok(reply) = tokio::time::timeout(step, operation.as_mut()).await {
                return reply;
            }

            waited += step;
            if begun + waited >= until.at() {
                break;
            }

            let elsewhere = self.nodes.leader(group).filter(|leader| *leader != node && search.follow_once(*leader));
            if let Some(leader) = elsewhere {
                self.cache_leader(group, Some(leader));
                return Err(NodeError::Unknown { reason: format!("no response, and node {leader} is now the leader") });
            }

            if waited >= inquire_after {
                let leader = tokio::select! {
                    biased;
                    reply = operation.as_mut() => return reply,
                    leader = self.inquire(group, node) => leader,
                };
                // On a full link, the voters' responses can be late too. A copy of a large write would make that worse.
                let is_large = matches!(limit, AttemptLimit::Transfer(transfer) if !transfer.is_zero());
                let gives_up = match leader {
                    Some(leader) => leader != node,
                    None => !is_large || self.env.clock.monotonic() >= deadline,
                };
                if gives_up {
                    search.hint = leader;
                    break;
                }
                waited = waited.max(self.env.clock.monotonic() - begun);
                inquire_after = waited + INQUIRY_TIME;
            }
        }

        Err(NodeError::Unknown { reason: format!("no response within {waited:?}") })
    }

    /// The leader that the voters other than `slow` follow in their highest term. Concurrent calls share one query.
    fn inquire(&self, group: GroupId, slow: NodeId) -> Shared<BoxFuture<'static, Option<NodeId>>> {
        let now = self.env.clock.monotonic();
        let mut inquiries = self.inquiries.lock();
        inquiries.retain(|_, inquiry| now < inquiry.begun + INQUIRY_TIME);

        let inquiry = inquiries.entry((group, slow)).or_insert_with(|| {
            let mut voters = self.nodes.candidates(group);
            // If `slow` is the only voter, query it.
            if voters.len() > 1 {
                voters.retain(|voter| *voter != slow);
            }

            let queries: FuturesUnordered<_> = voters.iter().map(|voter| self.nodes.leader_at(*voter, group)).collect();
            let env = self.env.clone();
            let leader = async move {
                let responses: Vec<_> = queries.take_until(env.sleep(INQUIRY_TIME)).collect().await;
                responses.into_iter().flatten().max().map(|(_, leader)| leader)
            };
            Inquiry { begun: now, leader: leader.boxed().shared() }
        });
        inquiry.leader.clone()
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
