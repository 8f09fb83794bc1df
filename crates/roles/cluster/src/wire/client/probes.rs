//! Probes another node at intervals, and routes the connections to it through a relay while only that works.

use super::connection::Connection;
use super::dial::dial;
use super::lane::Lane;
use super::large_probes::{LargeProbes, Outcome, PADDING_BYTES};
use super::route::Detour;
use super::{Common, PeerLinks};
use crate::vitals::{LargePackets, NodeVitals, Probe};
use anabranch_proto::peer::v1::ProbeRequest;
use anabranch_proto::peer::v1::replica_messages_client::ReplicaMessagesClient;
use anabranch_types::NodeId;
use futures::future::{BoxFuture, join, join_all};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Code;

/// A working detour ends after this many direct probes in a row, so that a flapping path stays unused.
const DIRECT_PROBES_MIN: u32 = 3;
/// The fault that broke a path may have broken the paths to some relays too.
const RELAYS_AT_ONCE: usize = 4;

impl PeerLinks {
    /// The fastest probe of the farthest node.
    pub fn network_round_trip(&self) -> Duration {
        self.common.options.vitals.network_round_trip()
    }

    /// The median among the nodes that have synced recently. A commit does not wait for the slowest.
    pub fn sync_latency(&self) -> Duration {
        self.common.options.vitals.sync_latency()
    }

    /// Whether `node` responds, but not with TLS.
    pub async fn needs_plaintext(&self, node: NodeId) -> bool {
        let lane = Arc::clone(&self.link(node).messages);
        if lane.connection_for_probes().await.is_ok_and(|connection| connection.is_encrypted()) {
            return false;
        }

        // The open connection may be older than the repair of its path.
        let Some(peer) = self.common.peers.dial_address(node) else { return false };
        let detour = self.common.detours.lock().get(&node).cloned();
        let Ok((connection, _)) = dial(&lane, &peer.address, detour).await else { return false };
        if connection.is_encrypted() {
            lane.reconnect();
        }
        !connection.is_encrypted()
    }

    /// Probes `node` until it or this node is removed. The results are in [`crate::PeerOptions::vitals`].
    pub fn probe(&self, node: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Common { options, env, peers, identification, .. } = &*self.common;
            let lane = Arc::clone(&self.link(node).messages);
            let turn = identification.this.node.0.wrapping_add(node.0) as usize;
            let mut chooser = RouteChooser { lane: &lane, direct_probes: 0, turn, large: LargeProbes::default() };

            while peers.peer(node).is_some() && options.removed.get().is_none() {
                let began = env.clock.monotonic();
                let probe = match lane.connection_for_probes().await {
                    Ok(connection) => send_probe(&self.common, connection, 0).await,
                    Err(_) => None,
                };
                let round_trip = probe.as_ref().map(|probe| probe.round_trip);
                options.vitals.record(node, began, probe);
                join(chooser.review(round_trip), env.tick(options.ping_every)).await;
            }

            chooser.set_relay(None);
            options.vitals.forget(node);
        })
    }
}

async fn send_probe(common: &Common, connection: Connection, padding_bytes: usize) -> Option<Probe> {
    let socket = connection.route().socket;
    let relay = connection.route().detour.as_ref().map(|detour| detour.relay);
    let origin = connection.origin();
    let client = ReplicaMessagesClient::with_origin(connection, origin);
    let mut client = client.max_decoding_message_size(common.options.message_bytes_max);
    let request = ProbeRequest { padding: vec![0; padding_bytes].into() };

    let began = common.env.clock.monotonic();
    let vitals = match timeout(common.options.connect_max, client.probe(request)).await.ok()? {
        Ok(reply) => reply.into_inner().into(),
        // An older version.
        Err(status) if status.code() == Code::Unimplemented => NodeVitals::default(),
        Err(_) => return None,
    };
    Some(Probe { round_trip: common.env.clock.monotonic() - began, socket, relay, vitals })
}

/// Chooses the route to the node of `lane`.
struct RouteChooser<'a> {
    lane: &'a Lane,
    /// The direct probes in a row that have succeeded during a detour.
    direct_probes: u32,
    /// Selects the next relay to try. It differs between pairs of nodes, which spreads them over the relays.
    turn: usize,
    large: LargeProbes,
}

impl RouteChooser<'_> {
    /// Tries the other routes, unless the direct one works. `round_trip` is `None` if the last probe failed.
    async fn review(&mut self, round_trip: Option<Duration>) {
        let Lane { common, node, .. } = self.lane;
        let works = match round_trip {
            Some(round_trip) => self.carries_large_packets(round_trip).await,
            None => false,
        };
        if works {
            let is_relayed = common.detours.lock().contains_key(node);
            self.direct_probes = if is_relayed && self.try_route(None).await { self.direct_probes + 1 } else { 0 };
            if self.direct_probes >= DIRECT_PROBES_MIN {
                self.set_relay(None);
            }
            return;
        }

        self.direct_probes = 0;
        let relays = common.options.vitals.relays_to(*node);
        if relays.is_empty() {
            return self.set_relay(None);
        }

        let candidates = relays.iter().cycle().skip(self.turn % relays.len()).take(relays.len().min(RELAYS_AT_ONCE));
        let attempts: Vec<_> = candidates.map(|relay| self.try_relay(*relay)).collect();
        // All at once: a node that has just restarted or resumed responds on every route, and needs no relay.
        let (is_direct, working) = join(self.try_route(None), join_all(attempts)).await;
        match working.into_iter().flatten().next() {
            _ if is_direct => self.set_relay(None),
            Some(relay) => self.set_relay(Some(relay)),
            None => self.turn = self.turn.wrapping_add(RELAYS_AT_ONCE),
        }
    }

    /// Sends a large probe on the current route if one is due. True unless large packets are known to be lost.
    async fn carries_large_packets(&mut self, round_trip: Duration) -> bool {
        let Lane { common, node, .. } = self.lane;
        let vitals = &common.options.vitals;
        let began = common.env.clock.monotonic();
        let is_suspected = common.suspected.lock().remove(node);
        if !is_suspected && !self.large.is_due(vitals.doubts_a_path(), began) {
            return true;
        }

        let relay = common.detours.lock().get(node).map(|detour| detour.relay);
        let has_arrived = self.try_route(relay).await;
        let now = common.env.clock.monotonic();
        let outcome = match now - began {
            _ if has_arrived => Outcome::Arrived,
            took if took >= common.options.connect_max => Outcome::TimedOut,
            _ => Outcome::Failed,
        };

        let was_lost = self.large.state() == LargePackets::Lost;
        self.large.record(outcome, round_trip, now);
        vitals.record_large_packets(*node, self.large.state(), now);
        let is_lost = self.large.state() == LargePackets::Lost;
        match (was_lost, is_lost) {
            (false, true) => tracing::warn!(%node, "the path to the node loses large packets: check the MTU along it"),
            (true, false) => tracing::info!(%node, "the path to the node no longer loses large packets"),
            _ => {}
        }
        has_arrived || !is_lost
    }

    async fn try_relay(&self, relay: NodeId) -> Option<NodeId> {
        self.try_route(Some(relay)).await.then_some(relay)
    }

    /// Whether the node responds to a large probe on a new connection through `relay`, or on a direct one.
    async fn try_route(&self, relay: Option<NodeId>) -> bool {
        let Lane { common, node, .. } = self.lane;
        let Some(peer) = common.peers.dial_address(*node) else { return false };
        let detour = relay.map(|relay| Detour::new(relay, *node));
        let Ok((connection, driver)) = dial(self.lane, &peer.address, detour).await else { return false };
        tokio::select! {
            biased;
            probe = send_probe(common, connection.to(peer.incarnation), PADDING_BYTES) => probe.is_some(),
            _ = driver => false,
        }
    }

    fn set_relay(&self, relay: Option<NodeId>) {
        let node = self.lane.node;
        let mut detours = self.lane.common.detours.lock();
        if detours.get(&node).map(|detour| detour.relay) == relay {
            return;
        }
        if let Some(previous) = detours.remove(&node) {
            previous.ended.cancel();
            tracing::info!(%node, relay = %previous.relay, "no longer connecting through a relay");
        }
        if let Some(relay) = relay {
            detours.insert(node, Detour::new(relay, node));
            // Small messages can keep a direct connection alive, and the links would follow its route.
            self.lane.reconnect();
            tracing::warn!(%node, %relay, "the direct path to the node is broken; connecting through a relay");
        }
    }
}
