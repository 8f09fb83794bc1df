//! Options of the network between nodes.

use crate::epochs::Epochs;
use crate::vitals::Vitals;
use crate::wire::names::HostNames;
use crate::wire::network::{PeerNetwork, TcpNetwork};
use crate::wire::rejection::Rejection;
use crate::wire::secret::SharedSecret;
use crate::wire::sources::SourceAddresses;
use crate::writable::Hold;
use anabranch_kms::Kms;
use anabranch_memory::MemoryBudget;
use anabranch_runtime::BackoffLimits;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::SetOnce;

/// Maximum size of a message on a put stream. It is part of the peer protocol.
pub(super) const STREAMED_PUT_BYTES_MAX: usize = 64 << 10;

/// The methods of the storage role that a read stream carries.
pub(super) const STREAMED_READS: [&str; 6] = ["Read", "ReadGranted", "GrantRead", "ChargeRead", "Feed", "WakeFeed"];
/// Maximum size of a piece of a reply on a read stream. It is part of the peer protocol.
pub(super) const REPLY_PIECE_BYTES_MAX: usize = 64 << 10;

/// Options of the peer protocol. Both ends normally use the same values. If they differ, the stricter end enforces the
/// limit.
#[derive(Debug, Clone)]
pub struct PeerOptions {
    /// The shared cluster secret. Without it only loopback peers are allowed (D14).
    pub secret: Option<SharedSecret>,
    /// The peer address that this node advertises, as `host:port`. Empty if it does not listen.
    pub listens_at: String,
    /// Set to a peer's rejection once this node has been removed from the cluster or has the wrong incarnation. Clones
    /// share it.
    pub removed: Arc<SetOnce<Rejection>>,
    /// The epochs of this node's data directory. `None` while it has no identity.
    pub epochs: Option<Arc<Epochs>>,
    /// While it is held, the node sends no Raft message.
    pub hold: Hold,
    /// How often the epochs are raised, synced and announced.
    pub epoch_every: Duration,
    /// How long a start waits for a member that may object to its epoch.
    pub epoch_check_max: Duration,
    /// The IP addresses from which other nodes have connected. The server fills it and the links read it. Clones share
    /// it.
    pub sources: Arc<SourceAddresses>,
    /// The results of name lookups. Clones share it.
    pub names: Arc<HostNames>,
    /// The results of the probes. The links fill it and the server reads it. Clones share it.
    pub vitals: Arc<Vitals>,
    /// This node's master keys, for the key checks of its peers. Set once the node has started.
    pub kms: Arc<OnceLock<Arc<dyn Kms>>>,
    /// The budget that incoming calls and replies are charged to (D16). Replication has its own limits, because it must
    /// continue when clients have exhausted this budget.
    pub memory: MemoryBudget,
    /// How connections are made.
    pub network: Arc<dyn PeerNetwork>,
    /// How long one attempt to connect may take. A name lookup that takes longer serves the next attempt.
    pub connect_max: Duration,
    /// Waits between attempts to connect. A call during a wait fails at once.
    pub reconnect: BackoffLimits,
    /// The interval of keep-alive pings, also on idle connections.
    pub ping_every: Duration,
    /// A connection is closed if it stays silent for this long after a ping is due.
    pub ping_timeout: Duration,
    /// A new connection is closed if it has no authenticated call within this time.
    pub first_call_max: Duration,
    /// The timeout of a call without a deadline.
    pub call_max: Duration,
    /// Upper bound of every call's time, including a slow transfer.
    pub transfer_max: Duration,
    /// How long open calls may continue after the node starts to stop.
    pub drain_max: Duration,
    /// Maximum size of an append message. It must exceed one page of the log, whose entries can be half a segment.
    pub append_bytes_max: usize,
    /// Maximum size of a vote, heartbeat or other small message.
    pub message_bytes_max: usize,
    /// Maximum size of a call's request or reply. The public API allows 10 MiB of records plus their keys.
    pub call_bytes_max: usize,
    /// Maximum total size of a call's headers.
    pub header_bytes_max: u32,
    /// Maximum concurrent calls per connection; further calls wait. It exceeds the long polls that clients can hold:
    /// 5,461 gRPC calls that read a shard, and one subscription on each of 10,000 connections.
    pub streams_max: u32,
    /// Maximum authenticated connections, in addition to [`PeerOptions::CONNECTIONS_PER_MEMBER`] for each member. The
    /// same number may be unauthenticated, and beyond that a new connection evicts the oldest.
    pub connections_max: usize,
    /// The HTTP/2 flow-control window of a stream. It fits the largest call, because each further window costs a round
    /// trip. Calls are read and charged to `memory` as they arrive, so the window itself holds little.
    pub stream_window_bytes: u32,
    /// The HTTP/2 flow-control window of a connection. It bounds the unread bytes of all streams, and is large enough
    /// that a stalled group does not block the others.
    pub connection_window_bytes: u32,
}

impl PeerOptions {
    /// The most connections that one node opens to another: one for each kind of traffic.
    pub const CONNECTIONS_PER_MEMBER: usize = 10;

    /// A connection that shows no sign of life for this long is dead.
    pub(super) fn silence_max(&self) -> Duration {
        self.ping_every + self.ping_timeout
    }
}

impl Default for PeerOptions {
    fn default() -> Self {
        PeerOptions {
            secret: None,
            listens_at: String::new(),
            removed: Arc::default(),
            epochs: None,
            hold: Hold::default(),
            epoch_every: Duration::from_secs(2),
            epoch_check_max: Duration::from_secs(1),
            sources: Arc::default(),
            names: Arc::default(),
            kms: Arc::default(),
            vitals: Arc::default(),
            memory: MemoryBudget::unbounded(),
            network: Arc::new(TcpNetwork),
            connect_max: Duration::from_secs(2),
            reconnect: BackoffLimits {
                first: Duration::from_millis(20),
                longest: Duration::from_secs(1),
                waits_max: None,
            },
            ping_every: Duration::from_secs(1),
            ping_timeout: Duration::from_secs(3),
            first_call_max: Duration::from_secs(10),
            call_max: Duration::from_secs(30),
            transfer_max: Duration::from_secs(120),
            drain_max: Duration::from_secs(2),
            append_bytes_max: 64 << 20,
            message_bytes_max: 64 << 10,
            call_bytes_max: 16 << 20,
            header_bytes_max: 16 << 10,
            streams_max: 16_384,
            connections_max: 384,
            stream_window_bytes: 16 << 20,
            connection_window_bytes: 128 << 20,
        }
    }
}
