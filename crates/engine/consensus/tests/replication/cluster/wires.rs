//! An in-process transport with fault injection. Each direction between two replicas can be cut.

use super::poll_pause;
use anabranch_consensus::{
    AppendMessage, AppendResponses, MessageKind, Peer, Replica, ReplicaError, Transport, TransportError,
};
use anabranch_types::{NodeId, ReplicaId};
use bytes::Bytes;
use futures::future::{BoxFuture, pending};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The replicas of one group and the links between them.
#[derive(Default)]
pub struct Wires {
    replicas: Mutex<HashMap<ReplicaId, Arc<dyn Replica>>>,
    links: Mutex<HashMap<(ReplicaId, ReplicaId), Link>>,
    /// Messages for the key are delivered to the value.
    misdirected: Mutex<HashMap<ReplicaId, ReplicaId>>,
    rejections: Mutex<Vec<String>>,
    /// Pre-votes sent by each replica, delivered or not.
    pre_votes: Mutex<HashMap<ReplicaId, u64>>,
    /// Holds back the response to a pre-vote until there is a second one. Each waiting response holds a clone.
    pre_vote_pair: Mutex<Option<Arc<tokio::sync::Notify>>>,
    /// The one-way delay of every message.
    pub delay: Mutex<Duration>,
    /// The time that each byte of an append message is in transit.
    pub byte_time: Mutex<Duration>,
    pub appended_bytes: Mutex<usize>,
    /// Heartbeats sent, delivered or not.
    pub heartbeats: Mutex<usize>,
    pieces: Mutex<Pieces>,
    /// The newest offer to each replica.
    offers: Mutex<HashMap<ReplicaId, (Peer, Bytes)>>,
}

/// Fault injection for snapshot pieces.
struct Pieces {
    carried: u64,
    /// How many more pieces pass before fetches hang.
    passing: u64,
    /// Corrupts the next piece of at least this size.
    corrupt_from_bytes: Option<usize>,
}

impl Default for Pieces {
    fn default() -> Self {
        Pieces { carried: 0, passing: u64::MAX, corrupt_from_bytes: None }
    }
}

#[derive(Default, Clone, Copy)]
struct Link {
    is_cut: bool,
    /// Counts cuts. Messages and streams from before a cut are lost.
    cuts: u64,
    /// How often each message yields to other tasks.
    yields: u32,
    /// Holds back the responses of append streams.
    holds_responses: bool,
    /// Append messages sent, delivered or not.
    appended: u64,
    /// How many more append messages pass before the next one waits. `None` means all.
    passing: Option<u64>,
}

impl Wires {
    pub fn connect(&self, replica: Arc<dyn Replica>) {
        self.replicas.lock().insert(replica.replica(), replica);
    }

    pub fn disconnect(&self, replica: ReplicaId) {
        self.replicas.lock().remove(&replica);
        self.links
            .lock()
            .iter_mut()
            .filter(|((from, to), _)| *from == replica || *to == replica)
            .for_each(|(_, link)| link.cuts += 1);
    }

    pub fn cut_one_way(&self, from: ReplicaId, to: ReplicaId) {
        let mut links = self.links.lock();
        let link = links.entry((from, to)).or_default();
        link.is_cut = true;
        link.cuts += 1;
    }

    pub fn cut(&self, one: ReplicaId, other: ReplicaId) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    pub fn heal_all(&self) {
        self.links.lock().values_mut().for_each(|link| link.is_cut = false);
    }

    pub fn slow_down(&self, from: ReplicaId, to: ReplicaId, yields: u32) {
        self.links.lock().entry((from, to)).or_default().yields = yields;
    }

    /// Holds back the append responses from `from` to `to` until they are released.
    pub fn hold_responses(&self, from: ReplicaId, to: ReplicaId) {
        self.links.lock().entry((from, to)).or_default().holds_responses = true;
    }

    pub fn release_responses(&self, from: ReplicaId, to: ReplicaId) {
        self.links.lock().entry((from, to)).or_default().holds_responses = false;
    }

    /// Lets `count` more append messages pass. The next one waits.
    pub fn pass_messages(&self, from: ReplicaId, to: ReplicaId, count: u64) {
        self.links.lock().entry((from, to)).or_default().passing = Some(count);
    }

    fn admit_message(&self, from: ReplicaId, to: ReplicaId) -> bool {
        match &mut self.links.lock().entry((from, to)).or_default().passing {
            None => true,
            Some(0) => false,
            Some(passing) => {
                *passing -= 1;
                true
            }
        }
    }

    /// The number of append messages sent from `from` to `to`.
    pub fn appended(&self, from: ReplicaId, to: ReplicaId) -> u64 {
        self.link(from, to).appended
    }

    /// Delivers messages for `meant` to `actual` from now on.
    pub fn misdirect(&self, meant: ReplicaId, actual: ReplicaId) {
        self.misdirected.lock().insert(meant, actual);
        self.links.lock().values_mut().for_each(|link| link.cuts += 1);
    }

    /// The reasons of all rejections so far.
    pub fn rejections(&self) -> Vec<String> {
        self.rejections.lock().clone()
    }

    pub fn pre_votes_of(&self, candidate: ReplicaId) -> u64 {
        self.pre_votes.lock().get(&candidate).copied().unwrap_or(0)
    }

    /// Causes a split vote: the next two pre-votes that are pending together are granted at the same moment.
    pub fn pair_pre_votes(&self) {
        *self.pre_vote_pair.lock() = Some(Arc::default());
    }

    async fn wait_for_pair(&self) {
        let Some(pair) = self.pre_vote_pair.lock().clone() else { return };
        if Arc::strong_count(&pair) > 2 {
            *self.pre_vote_pair.lock() = None;
            pair.notify_waiters();
        } else {
            pair.notified().await;
        }
    }

    /// The number of snapshot pieces delivered so far.
    pub fn pieces_carried(&self) -> u64 {
        self.pieces.lock().carried
    }

    /// Lets `count` more pieces pass. Later fetches hang.
    pub fn pass_pieces(&self, count: u64) {
        self.pieces.lock().passing = count;
    }

    pub fn corrupt_next_piece(&self, bytes: usize) {
        self.pieces.lock().corrupt_from_bytes = Some(bytes);
    }

    pub fn was_piece_corrupted(&self) -> bool {
        self.pieces.lock().corrupt_from_bytes.is_none()
    }

    /// Repeats the last offer to `to`, even if it is stale.
    pub async fn repeat_offer(&self, to: ReplicaId) -> Result<Bytes, ReplicaError> {
        let (peer, offer) = self.offers.lock().get(&to).cloned().expect("it was offered something");
        let replica = self.replica(peer).expect("the replica is running");
        replica.handle(MessageKind::Offer, offer).await
    }

    fn admit_piece(&self) -> bool {
        let mut pieces = self.pieces.lock();
        let passes = pieces.passing > 0;
        if passes {
            pieces.passing -= 1;
            pieces.carried += 1;
        }
        passes
    }

    fn corrupted(&self, piece: Bytes) -> Bytes {
        let mut pieces = self.pieces.lock();
        if pieces.corrupt_from_bytes.is_none_or(|bytes| piece.len() < bytes) {
            return piece;
        }
        pieces.corrupt_from_bytes = None;
        let mut corrupted = piece.to_vec();
        *corrupted.last_mut().expect("not empty") ^= 1;
        corrupted.into()
    }

    fn rejected(&self, peer: Peer, rejected: &ReplicaError) -> TransportError {
        let reason = rejected.to_string();
        self.rejections.lock().push(reason.clone());
        TransportError::Rejected { peer, reason }
    }

    fn link(&self, from: ReplicaId, to: ReplicaId) -> Link {
        *self.links.lock().entry((from, to)).or_default()
    }

    fn replica(&self, peer: Peer) -> Result<Arc<dyn Replica>, TransportError> {
        let not_connected = TransportError::NotConnected { peer, reason: "it is not running".to_owned() };
        let actual = self.misdirected.lock().get(&peer.replica).copied().unwrap_or(peer.replica);
        self.replicas.lock().get(&actual).cloned().ok_or(not_connected)
    }

    /// Returns when a message is delivered. Hangs if the link is cut or its cut count differs from `cuts`.
    async fn pass(&self, from: ReplicaId, to: ReplicaId, cuts: u64) {
        let delay = *self.delay.lock();
        wait(delay).await;
        for _ in 0..self.link(from, to).yields {
            tokio::task::yield_now().await;
        }
        let link = self.link(from, to);
        if link.is_cut || link.cuts != cuts {
            pending::<()>().await;
        }
    }
}

async fn wait(time: Duration) {
    if !time.is_zero() {
        tokio::time::sleep_until(tokio::time::Instant::now() + time).await;
    }
}

/// The transport of one replica.
#[derive(Clone)]
pub struct Wire {
    pub from: ReplicaId,
    pub wires: Arc<Wires>,
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "wire of replica {}", self.from)
    }
}

impl Transport for Wire {
    fn request(
        &self,
        to: Peer,
        kind: MessageKind,
        body: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let Wire { from, wires } = self.clone();
        if kind == MessageKind::PreVote {
            *wires.pre_votes.lock().entry(from).or_default() += 1;
        }
        *wires.heartbeats.lock() += usize::from(kind == MessageKind::Heartbeat);
        if kind == MessageKind::Offer {
            wires.offers.lock().insert(to.replica, (to, body.clone()));
        }
        async move {
            let (there, back) = (wires.link(from, to.replica).cuts, wires.link(to.replica, from).cuts);
            wires.pass(from, to.replica, there).await;
            let response = wires.replica(to)?.handle(kind, body).await.map_err(|error| wires.rejected(to, &error));
            wires.pass(to.replica, from, back).await;
            if kind == MessageKind::PreVote {
                wires.wait_for_pair().await;
            }
            response
        }
        .boxed()
    }

    fn append(
        &self,
        to: Peer,
        messages: BoxStream<'static, AppendMessage>,
        _: Duration,
    ) -> BoxFuture<'static, Result<AppendResponses, TransportError>> {
        let Wire { from, wires } = self.clone();
        async move {
            let (there, back) = (wires.link(from, to.replica).cuts, wires.link(to.replica, from).cuts);
            wires.pass(from, to.replica, there).await;
            let replica = wires.replica(to)?;
            let outward = Arc::clone(&wires);
            let messages = messages.then(move |message| {
                let wires = Arc::clone(&outward);
                wires.links.lock().entry((from, to.replica)).or_default().appended += 1;
                async move {
                    let in_transit = message.in_transit();
                    *wires.appended_bytes.lock() += message.bytes();
                    let transfer = *wires.byte_time.lock() * message.bytes() as u32;
                    wait(transfer).await;
                    drop(in_transit);
                    while !wires.admit_message(from, to.replica) {
                        poll_pause().await;
                    }
                    wires.pass(from, to.replica, there).await;
                    message.into_bytes()
                }
            });
            let responses = replica.append(messages.boxed()).then(move |response| {
                let wires = Arc::clone(&wires);
                async move {
                    while wires.link(to.replica, from).holds_responses {
                        poll_pause().await;
                    }
                    wires.pass(to.replica, from, back).await;
                    response.map_err(|error| wires.rejected(to, &error))
                }
            });
            Ok(responses.boxed())
        }
        .boxed()
    }

    fn round_trip(&self, _: NodeId) -> Duration {
        2 * *self.wires.delay.lock()
    }

    fn fetch(&self, peer: Peer, request: Bytes, within: Duration) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let Wire { from, wires } = self.clone();
        let fetching = async move {
            let (there, back) = (wires.link(from, peer.replica).cuts, wires.link(peer.replica, from).cuts);
            wires.pass(from, peer.replica, there).await;
            if !wires.admit_piece() {
                pending::<()>().await;
            }
            let response = wires.replica(peer)?.fetch(request).await.map_err(|error| wires.rejected(peer, &error));
            wires.pass(peer.replica, from, back).await;
            response.map(|piece| wires.corrupted(piece))
        };
        let late = TransportError::Timeout { peer, within };
        tokio::time::timeout(within, fetching).map(|fetched| fetched.unwrap_or(Err(late))).boxed()
    }
}
