//! The client side of the peer protocol.
//!
//! Each kind of traffic to a node has its own lazily opened connection, so that none waits behind another. Appends and
//! small Raft messages each have a framed link. gRPC carries small calls, bulk puts, reads, long polls, queries
//! and snapshots, and also the Raft traffic while there is no link.

mod append_codec;
mod bulk;
mod call;
mod call_stream;
mod connection;
mod dial;
mod epochs;
mod failure;
mod introductions;
mod join;
mod key_check;
mod lane;
mod large_probes;
mod link;
mod link_lane;
mod pauses;
mod probes;
mod put_stream;
mod read_stream;
mod remote_metadata;
mod remote_storage;
mod role_call;
mod route;
mod status_details;
mod transport;

pub use join::{JoinFailed, join};
pub use remote_metadata::RemoteMetadata;
pub use remote_storage::RemoteStorage;

use crate::node_identity::NodeIdentity;
use crate::wire::config::PeerOptions;
use crate::wire::identity::Identification;
use crate::wire::link::round_trip::RoundTrip;
use crate::wire::peers::Peers;
use anabranch_runtime::Env;
use anabranch_types::{NodeId, Timestamp};
use bulk::{PutsInFlight, ReadSize};
use lane::Lane;
use link_lane::LinkLane;
use parking_lot::Mutex;
use route::Detour;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;
use tokio::sync::watch;

/// This node's links to all other nodes. Clones share them. Its tasks end with its [`Env`].
#[derive(Clone)]
pub struct PeerLinks {
    common: Arc<Common>,
    links: Arc<Mutex<HashMap<NodeId, Arc<PeerLink>>>>,
}

/// State shared by all links.
struct Common {
    identification: Identification,
    peers: Arc<dyn Peers>,
    options: PeerOptions,
    env: Env,
    /// Whether each node rejected this node's secret at the last greeting.
    secret_rejected: Mutex<HashMap<NodeId, bool>>,
    /// The nodes to which new connections go through a relay.
    detours: Mutex<HashMap<NodeId, Detour>>,
    /// The nodes to which a connection has failed since the last large probe. That is how lost packets show.
    suspected: Mutex<HashSet<NodeId>>,
    /// The node has checked its membership after every pause up to this time. `None` before the first check.
    awake_at: watch::Sender<Option<Timestamp>>,
}

/// The connections to one node. [`PeerOptions::CONNECTIONS_PER_MEMBER`] counts them.
struct PeerLink {
    append_link: Arc<LinkLane>,
    message_link: Arc<LinkLane>,
    round_trip: Arc<Mutex<RoundTrip>>,
    appends: Arc<Lane>,
    messages: Arc<Lane>,
    calls: Arc<Lane>,
    bulk_puts: Arc<Lane>,
    puts_in_flight: PutsInFlight,
    reads: Arc<Lane>,
    read_size: ReadSize,
    held_reads: Arc<Lane>,
    /// A scan of a table must not delay puts, and reads of records must not delay the renewal of a lease.
    queries: Arc<Lane>,
    snapshots: Arc<Lane>,
}

impl PeerLinks {
    /// Creates the links from `this` node to `peers`, without connecting yet.
    pub fn new(this: NodeIdentity, peers: Arc<dyn Peers>, options: PeerOptions, env: Env) -> Self {
        let secret = options.secret.clone();
        let listens_at = options.listens_at.clone();
        let identification = Identification { this, secret, listens_at, epochs: options.epochs.clone() };
        let common = Arc::new(Common {
            identification,
            peers,
            options,
            env,
            secret_rejected: Mutex::default(),
            detours: Mutex::default(),
            suspected: Mutex::default(),
            awake_at: watch::Sender::new(None),
        });
        PeerLinks { common, links: Arc::default() }
    }

    pub fn storage(&self, node: NodeId) -> RemoteStorage {
        RemoteStorage::new(self.clone(), node)
    }

    pub fn metadata(&self, node: NodeId) -> RemoteMetadata {
        RemoteMetadata::new(self.clone(), node)
    }

    /// Whether some node rejects this node's secret and none accepts it. Nodes that were never reached do not count.
    pub fn is_secret_rejected(&self) -> bool {
        let mut rejected = self.common.secret_rejected.lock();
        rejected.retain(|node, _| self.common.peers.dial_address(*node).is_some());
        !rejected.is_empty() && rejected.values().all(|is_rejected| *is_rejected)
    }

    /// The link to `node`. Creating one also drops the links to removed nodes.
    fn link(&self, node: NodeId) -> Arc<PeerLink> {
        let mut links = self.links.lock();
        if let Some(link) = links.get(&node) {
            return Arc::clone(link);
        }

        links.retain(|known, _| self.common.peers.dial_address(*known).is_some());
        let lane = |name| Arc::new(Lane::new(name, node, Arc::clone(&self.common)));
        let messages = lane("messages");
        let round_trip = Arc::default();
        let link = PeerLink {
            append_link: LinkLane::new("append link", &messages, Arc::clone(&round_trip)),
            message_link: LinkLane::new("message link", &messages, Arc::clone(&round_trip)),
            round_trip,
            appends: lane("appends"),
            messages,
            calls: lane("calls"),
            bulk_puts: lane("bulk puts"),
            puts_in_flight: PutsInFlight::default(),
            reads: lane("reads"),
            read_size: ReadSize::default(),
            held_reads: lane("held reads"),
            queries: lane("queries"),
            snapshots: lane("snapshots"),
        };

        Arc::clone(links.entry(node).or_insert(Arc::new(link)))
    }
}

impl fmt::Debug for PeerLinks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "links of node {}", self.common.identification.this.node)
    }
}
