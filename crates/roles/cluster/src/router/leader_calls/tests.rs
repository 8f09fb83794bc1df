use super::*;
use anabranch_types::Timestamp;
use futures::future::{BoxFuture, pending, ready};

/// A node is only its id, so that an operation sees which one was called.
type Numbered = NodeId;

const GROUP: GroupId = GroupId(1);

fn calls(nodes: &[u64]) -> (LeaderCalls<Numbered>, Env) {
    let env = Env::simulated(Timestamp::EPOCH, 1);
    let nodes: BTreeMap<_, _> = nodes.iter().map(|node| (NodeId(*node), Arc::new(NodeId(*node)))).collect();
    (LeaderCalls::new(nodes, env.clone()), env)
}

/// Responds by a script, and records the node and attempt of each call.
struct CallLog(Mutex<Vec<(u64, Attempt)>>);

impl CallLog {
    fn new() -> Self {
        CallLog(Mutex::default())
    }

    fn respond(
        &self,
        node: &NodeId,
        attempt: Attempt,
        script: impl Fn(usize, u64) -> Result<(), NodeError>,
    ) -> BoxFuture<'static, Result<(), NodeError>> {
        let mut log = self.0.lock();
        log.push((node.0, attempt));
        Box::pin(ready(script(log.len(), node.0)))
    }

    fn nodes(&self) -> Vec<u64> {
        self.0.lock().iter().map(|(node, _)| *node).collect()
    }

    fn attempts(&self) -> Vec<Attempt> {
        self.0.lock().iter().map(|(_, attempt)| *attempt).collect()
    }
}

fn not_leader(leader: Option<u64>) -> Result<(), NodeError> {
    Err(NodeError::NotLeader { group: GROUP, leader: leader.map(NodeId) })
}

fn unknown() -> Result<(), NodeError> {
    Err(NodeError::Unknown { reason: "test".to_owned() })
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_costs_no_more_than_the_deadline() {
    let (calls, env) = calls(&[1]);
    let deadline = Monotonic::from_secs(5);
    let call = calls.call(GROUP, deadline, |_| pending::<Result<(), _>>());
    assert!(matches!(call.await, Err(NodeError::Unknown { .. })));
    assert!(env.clock.monotonic() <= deadline);
}

#[tokio::test(start_paused = true)]
async fn a_hung_node_is_abandoned_for_the_leader() {
    let (calls, env) = calls(&[1, 2]);
    let call = calls.call_with_attempt(GROUP, Monotonic::from_secs(10), |node, attempt| async move {
        match (node.0, attempt) {
            (1, _) => pending().await,
            (_, attempt) => Ok(attempt),
        }
    });
    assert_eq!(call.await.expect("node 2 leads"), Attempt::Retry);
    assert!(env.clock.monotonic().since_start() < ATTEMPT_TIMEOUT + PAUSE_MAX);
}

/// Nodes as seen by a caller whose local replica learns of leaders at given times.
struct Hosting {
    nodes: BTreeMap<NodeId, Arc<Numbered>>,
    env: Env,
    knows: Vec<(Monotonic, NodeId)>,
}

impl Nodes<Numbered> for Hosting {
    fn candidates(&self, group: GroupId) -> Vec<NodeId> {
        self.nodes.candidates(group)
    }

    fn node(&self, node: NodeId) -> Option<Arc<Numbered>> {
        self.nodes.node(node)
    }

    fn present(&self) -> BTreeSet<NodeId> {
        self.nodes.present()
    }

    fn leader(&self, _group: GroupId) -> Option<NodeId> {
        let now = self.env.clock.monotonic();
        self.knows.iter().rev().find(|(from, _)| *from <= now).map(|(_, leader)| *leader)
    }
}

/// Three voters, as seen by a caller without a replica. They follow node 1, and `later` from five seconds on.
struct Remote {
    env: Env,
    later: Option<u64>,
}

impl Nodes<Numbered> for Remote {
    fn candidates(&self, _: GroupId) -> Vec<NodeId> {
        [1, 2, 3].map(NodeId).to_vec()
    }

    fn node(&self, node: NodeId) -> Option<Arc<Numbered>> {
        Some(Arc::new(node))
    }

    fn present(&self) -> BTreeSet<NodeId> {
        self.candidates(GROUP).into_iter().collect()
    }

    fn leader_at(&self, _: NodeId, _: GroupId) -> BoxFuture<'static, Option<(u64, NodeId)>> {
        let leader = if self.env.clock.monotonic().since_start().as_secs() < 5 { Some(1) } else { self.later };
        Box::pin(ready(leader.map(|leader| (1, NodeId(leader)))))
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_write_is_sent_again_only_when_the_voters_stop_following_its_node() {
    let cases = [
        (Some(1), 10 << 20, Some((1, Attempt::First)), 30),
        (Some(3), 10 << 20, Some((3, Attempt::Retry)), 5),
        (None, 100, Some((2, Attempt::Retry)), 5),
        (None, 10 << 20, None, 10),
    ];
    for (later, bytes, served, seconds) in cases {
        let env = &Env::simulated(Timestamp::EPOCH, 1);
        let calls = LeaderCalls::new(Remote { env: env.clone(), later }, env.clone());
        let call = calls.call_write(GROUP, Monotonic::from_secs(10), bytes, |node, attempt| async move {
            if node.0 == 1 {
                env.sleep(Duration::from_secs(30)).await;
            }
            Ok((node.0, attempt))
        });
        assert_eq!(call.await.ok(), served);
        assert_eq!(env.clock.monotonic().since_start().as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_below_the_minimum_rate_has_an_unknown_outcome() {
    let env = Env::simulated(Timestamp::EPOCH, 1);
    let calls = LeaderCalls::new(Remote { env: env.clone(), later: Some(1) }, env.clone());
    let call = calls.call_write(GROUP, Monotonic::from_secs(5), 1 << 20, |_, _| pending::<Result<(), _>>());
    assert!(matches!(call.await, Err(NodeError::Unknown { .. })));
    assert_eq!(env.clock.monotonic().since_start().as_secs(), 5 + 8);
}

fn hosting(nodes: &[u64], knows: &[(u64, u64)]) -> (LeaderCalls<Numbered>, Env) {
    let env = Env::simulated(Timestamp::EPOCH, 1);
    let nodes = nodes.iter().map(|node| (NodeId(*node), Arc::new(NodeId(*node)))).collect();
    let knows = knows.iter().map(|(from, leader)| (Monotonic::from_millis(*from), NodeId(*leader))).collect();
    (LeaderCalls::new(Hosting { nodes, env: env.clone(), knows }, env.clone()), env)
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_abandoned_once_another_is_known_to_lead() {
    let (calls, env) = hosting(&[1, 2, 3], &[(0, 1), (650, 3)]);
    for expected in [vec![(1, Attempt::First), (3, Attempt::Retry)], vec![(3, Attempt::First)]] {
        let log = Mutex::new(Vec::new());
        let call = calls.call_with_attempt(GROUP, Monotonic::from_secs(10), |node, attempt| {
            log.lock().push((node.0, attempt));
            async move { if node.0 == 3 { Ok(()) } else { pending().await } }
        });
        call.await.expect("node 3 leads");
        assert_eq!(*log.lock(), expected);
    }
    assert!(env.clock.monotonic() <= Monotonic::from_millis(650) + POLL_INTERVAL + PAUSE_FIRST);
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_checks_for_a_new_leader_once_a_second() {
    let (calls, env) = hosting(&[1, 2], &[(0, 1), (1_050, 2)]);
    let (deadline, hold) = (Monotonic::from_secs(10), Duration::from_secs(5));
    let read = |node: Arc<Numbered>, _: Attempt| async move { if node.0 == 2 { Ok(()) } else { pending().await } };
    calls.call_long_poll(GROUP, deadline, hold, read).await.expect("node 2 leads");
    assert_eq!(env.clock.monotonic().since_start().as_secs(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_stale_hint_interrupts_a_slow_leader_only_once() {
    // The local hint is stale: node 2 leads and takes a second to respond.
    let (calls, env) = hosting(&[1, 2], &[(0, 1)]);
    let log = Mutex::new(Vec::new());
    let call = calls.call_with_attempt(GROUP, Monotonic::from_secs(10), |node, _| {
        log.lock().push(node.0);
        let env = env.clone();
        async move {
            if node.0 == 1 {
                return not_leader(Some(2));
            }
            env.sleep(Duration::from_secs(1)).await;
            Ok(())
        }
    });
    call.await.expect("node 2 responds");
    assert_eq!(*log.lock(), [1, 2, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn the_named_leader_is_tried_at_once_and_cached() {
    let (calls, env) = calls(&[1, 2, 3]);
    for expected in [vec![1, 3], vec![3]] {
        let log = CallLog::new();
        let call = calls.call_with_attempt(GROUP, Monotonic::from_secs(5), |node, attempt| {
            log.respond(&node, attempt, |_, node| if node == 3 { Ok(()) } else { not_leader(Some(3)) })
        });
        call.await.expect("node 3 leads");
        assert_eq!(log.nodes(), expected);
    }
    assert_eq!(env.clock.monotonic(), Monotonic::ZERO, "there was no pause");
}

#[tokio::test(start_paused = true)]
async fn every_candidate_is_tried_before_the_first_pause() {
    let (calls, env) = calls(&[1, 2, 3]);
    let log = CallLog::new();
    let call = calls.call_with_attempt(GROUP, Monotonic::from_secs(5), |node, attempt| {
        log.respond(&node, attempt, |nth, _| if nth == 5 { Ok(()) } else { not_leader(None) })
    });
    call.await.expect("the fifth attempt is served");
    assert_eq!(log.nodes(), [1, 2, 3, 1, 2]);
    assert_eq!(env.clock.monotonic().since_start(), PAUSE_FIRST);
}

#[tokio::test(start_paused = true)]
async fn two_nodes_that_name_each_other_do_not_spin() {
    let (calls, env) = calls(&[1, 2]);
    let log = CallLog::new();
    let call = calls.call_with_attempt(GROUP, Monotonic::from_secs(5), |node, attempt| {
        log.respond(&node, attempt, |_, node| not_leader(Some(3 - node)))
    });
    assert!(matches!(call.await, Err(NodeError::NotLeader { .. })));
    assert!(log.nodes().len() < 200, "{} tries in {:?}", log.nodes().len(), env.clock.monotonic());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_others_name_as_leader_is_not_retried_without_a_pause() {
    let (calls, env) = calls(&[1, 2, 3]);
    let log = Mutex::new(BTreeSet::new());
    let call = calls.call(GROUP, Monotonic::from_secs(5), |node| {
        let is_first = log.lock().insert((env.clock.monotonic(), node.0));
        assert!(is_first, "node {node} was called twice without a pause");
        ready(not_leader((node.0 != 1).then_some(1)))
    });
    assert!(matches!(call.await, Err(NodeError::NotLeader { .. })));
    let nodes: BTreeSet<u64> = log.lock().iter().map(|(_, node)| *node).collect();
    assert_eq!(nodes, [1, 2, 3].into(), "each of the others may know better");
}

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_is_retried_and_stays_unknown_after_later_errors() {
    let (calls, _env) = calls(&[1]);
    let log = CallLog::new();
    let call = calls.call_with_attempt(GROUP, Monotonic::from_secs(5), |node, attempt| {
        log.respond(&node, attempt, |nth, _| match nth {
            1 | 3 => not_leader(Some(1)),
            2 => unknown(),
            _ => Err(NodeError::unavailable("test")),
        })
    });
    assert!(matches!(call.await, Err(NodeError::Unknown { .. })));
    assert_eq!(log.attempts(), [Attempt::First, Attempt::First, Attempt::Retry, Attempt::Retry]);
}

#[tokio::test(start_paused = true)]
async fn unavailable_on_the_first_attempt_is_final() {
    let (calls, _env) = calls(&[1, 2]);
    let log = CallLog::new();
    let call = calls.call_with_attempt(GROUP, Monotonic::from_secs(5), |node, attempt| {
        log.respond(&node, attempt, |_, _| Err(NodeError::unavailable("the disk is full")))
    });
    assert!(matches!(call.await, Err(NodeError::Unavailable { .. })));
    assert_eq!(log.nodes(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_without_candidates_is_waited_for() {
    let (calls, env) = calls(&[]);
    let call = calls.call(GROUP, Monotonic::from_secs(1), |_| ready(Ok(())));
    assert!(matches!(call.await, Err(NodeError::NotLeader { leader: None, .. })));
    assert!(env.clock.monotonic() > Monotonic::from_millis(800));
}

#[tokio::test(start_paused = true)]
async fn a_write_stops_looking_for_a_leader_once_the_cluster_has_removed_this_node() {
    use crate::{ClusterView, NodeIdentity, PeerOptions, RejectedField, Rejection, ViewWatch};

    let (mut calls, env) = calls(&[1, 2, 3]);
    let options = PeerOptions::default();
    let view = ClusterView { map: anabranch_catalog::Catalog::default().shard_map(), keys: None, feature_level: 1 };
    let own = NodeIdentity::joining(anabranch_types::Incarnation(1));
    calls.links = Some(PeerLinks::new(own, Arc::new(ViewWatch::new(view)), options.clone(), env.clone()));
    let script = |nth, _| {
        if nth == 2 {
            options.removed.set(Rejection { field: RejectedField::Removed, text: String::new() }).unwrap();
        }
        Err(NodeError::NotLeader { group: GROUP, leader: None })
    };

    let log = CallLog::new();
    let deadline = env.clock.monotonic() + Duration::from_secs(5);
    let result = calls.call_write(GROUP, deadline, 1, |node, attempt| log.respond(&node, attempt, script)).await;

    assert!(result.is_err());
    assert_eq!(log.nodes().len(), 2);
}
