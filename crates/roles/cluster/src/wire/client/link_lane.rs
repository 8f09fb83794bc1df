//! Opens a link to another node, and reopens it after failures.
//!
//! A link is opened to the address at which the HTTP/2 connection for messages found the node. Callers use gRPC while
//! there is no link. gRPC therefore reports why a node cannot be reached, and an older node needs no special case.

use super::connection::{Connection, OpenError};
use super::lane::{Lane, NoLink};
use super::link::Link;
use crate::wire::link;
use crate::wire::link::round_trip::RoundTrip;
use crate::wire::peers::PeerAddress;
use crate::wire::rejection::RejectedField;
use anabranch_runtime::OnFailure;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::watch;

/// After a failed attempt, the next one waits for this many ping intervals, or for a new HTTP/2 connection. A node that
/// is upgraded restarts, so it gets its links at once.
const PAUSE_PINGS: u32 = 5;

pub(super) struct LinkLane {
    /// For logs.
    name: &'static str,
    messages: Arc<Lane>,
    round_trip: Arc<Mutex<RoundTrip>>,
    state: watch::Sender<State>,
}

enum State {
    Closed,
    Opening,
    Open(Link, PeerAddress),
}

impl LinkLane {
    pub fn new(name: &'static str, messages: &Arc<Lane>, round_trip: Arc<Mutex<RoundTrip>>) -> Arc<Self> {
        Arc::new(LinkLane {
            name,
            messages: Arc::clone(messages),
            round_trip,
            state: watch::Sender::new(State::Closed),
        })
    }

    /// The link, if it is open and leads to the node's current address and incarnation.
    pub fn current(&self) -> Option<Link> {
        self.state.borrow().link_to(&self.peer()?).filter(|_| !self.messages.is_closed()).cloned()
    }

    /// Waits for the link, unless an attempt has failed since the HTTP/2 connection was opened. Cancel-safe.
    ///
    /// # Errors
    /// [`NoLink`] if the node cannot be reached at all.
    pub async fn wait(self: &Arc<Self>) -> Result<Option<Link>, NoLink> {
        if let Some(link) = self.current() {
            return Ok(Some(link));
        }
        let connection = self.messages.connection().await?;
        if connection.link_failed_at().lock().is_none() {
            self.open_in_background();
            drop(self.state.subscribe().wait_for(|state| !matches!(state, State::Opening)).await);
        }
        Ok(self.current())
    }

    /// Keeps trying until the link is open. Cancel-safe.
    pub async fn retry(self: Arc<Self>) {
        let common = &self.messages.common;
        loop {
            common.env.sleep(common.options.ping_every).await;
            if self.current().is_some() {
                return;
            }
            self.open_in_background();
        }
    }

    /// Starts an attempt if one is needed and due.
    pub fn open_in_background(self: &Arc<Self>) {
        let (Some(connection), Some(peer)) = (self.messages.connected(), self.peer()) else { return };
        let env = &self.messages.common.env;
        let pause = self.messages.common.options.ping_every * PAUSE_PINGS;
        if connection.link_failed_at().lock().is_some_and(|failed_at| env.clock.monotonic() < failed_at + pause) {
            return;
        }

        let starts = self.state.send_if_modified(|state| {
            let starts = !matches!(state, State::Opening) && state.link_to(&peer).is_none();
            if starts {
                *state = State::Opening;
            }
            starts
        });
        if starts {
            let lane = Arc::clone(self);
            env.tasks.spawn_until_stopped("peer_link", OnFailure::Log, async move {
                lane.run(connection, peer).await;
            });
        }
    }

    fn peer(&self) -> Option<PeerAddress> {
        self.messages.common.peers.dial_address(self.messages.node)
    }

    /// Opens the link and drives it until it ends.
    async fn run(self: Arc<Self>, connection: Connection, peer: PeerAddress) {
        let common = Arc::clone(&self.messages.common);
        let node = self.messages.node;
        let lane = self.name;
        let route = connection.route().clone();
        let connect_max = route.connect_max(&common.options);
        let opened = tokio::select! {
            biased;
            opened = connection.open_link() => opened,
            // The node may be at another address now, and append streams wait for this attempt.
            () = self.messages.changed() => Err(OpenError::Unreached("the HTTP/2 connection has ended".to_owned())),
            () = common.env.sleep(connect_max) => Err(OpenError::Unreached("it timed out".to_owned())),
        };

        let stream = match opened {
            Ok(stream) => stream,
            Err(error) => {
                tracing::debug!(%node, lane, %error, "no link");
                // A rejected identity fails over gRPC too, and does not show that the node is too old for links.
                if !matches!(&error, OpenError::Rejected(rejection) if rejection.field != RejectedField::Connection) {
                    *connection.link_failed_at().lock() = Some(common.env.clock.monotonic());
                }
                self.state.send_replace(State::Closed);
                return;
            }
        };

        let (link, mut calls) = Link::new(&common.options, Arc::clone(&self.round_trip));
        self.state.send_replace(State::Open(link, peer));
        // This task must keep neither the connection nor its own link in use.
        drop((self, connection));
        tracing::info!(%node, lane, "connected");

        let ended = tokio::select! {
            biased;
            ended = link::run(stream, &mut calls, &common.options) => ended,
            () = route.replaced(&common) => Err(std::io::Error::other("its relay is no longer used")),
        };
        if let Err(error) = ended {
            tracing::info!(%node, lane, reason = %error, "connection lost");
            calls.fail(&error.to_string());
            common.suspected.lock().insert(node);
        }
    }
}

impl State {
    fn link_to(&self, peer: &PeerAddress) -> Option<&Link> {
        let State::Open(link, leads_to) = self else { return None };
        (leads_to == peer && !link.is_closed()).then_some(link)
    }
}
