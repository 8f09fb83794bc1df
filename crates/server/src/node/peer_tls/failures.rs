//! Logs the cause and the remedy of a failed handshake once. Nodes retry several times a second.

use anabranch_runtime::Clock;
use anabranch_types::Monotonic;
use parking_lot::Mutex;
use rustls::{AlertDescription, CertificateError, Error};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

/// Maximum failures that are remembered.
const REMEMBERED_MAX: usize = 256;
/// A failure is remembered at least this long, which limits the log rate when many addresses fail.
const REMEMBERED_FOR_MIN: Duration = Duration::from_secs(600);

const NO_TLS: &str = "upgrade both nodes, and let any proxy between them forward TCP. Behind a service mesh, set \
                      cluster.encrypt = false on every node";
const FALLBACK: &str = "the cluster accepts plaintext only during an upgrade, or with cluster.encrypt = false";
const SKIPPED_ROUND: &str =
    "configure cluster.tls with mode prefer or require on that node, or use mode prefer on this one";
const NO_CERTIFICATES: &str = "only one of the nodes connects with cluster.tls: use mode accept until every node has it, \
                               and then prefer until every node connects with it";

/// Which side opened the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Incoming,
    Outgoing,
}

/// The failures that have been logged since the last successful handshake with the same peer.
pub(super) struct FailureLog {
    /// Oldest first.
    logged: Mutex<VecDeque<Logged>>,
    clock: Arc<dyn Clock>,
}

struct Logged {
    peer: (Direction, SocketAddr),
    /// Identifies the kind of failure. An error's own text may contain the current time.
    remedy: &'static str,
    at: Monotonic,
}

/// Each incoming connection has another source port, so the port is ignored.
fn peer_key(direction: Direction, mut peer: SocketAddr) -> (Direction, SocketAddr) {
    if direction == Direction::Incoming {
        peer.set_port(0);
    }
    (direction, peer)
}

impl FailureLog {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        FailureLog { logged: Mutex::default(), clock }
    }

    /// Records the outcome of a handshake. A connection that only broke is not a TLS failure.
    pub fn observe(&self, direction: Direction, peer: SocketAddr, error: Option<&io::Error>) {
        let Some(error) = error else {
            return self.logged.lock().retain(|logged| logged.peer != peer_key(direction, peer));
        };
        if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
            self.log(direction, peer, error, remedy(error, direction));
        }
    }

    /// Records a plaintext connection to a node that requires TLS.
    pub fn plaintext(&self, origin: SocketAddr, requires_certificate: bool) {
        let remedy = if requires_certificate { SKIPPED_ROUND } else { NO_TLS };
        self.log(Direction::Incoming, origin, &"the peer connected without TLS", remedy);
    }

    /// Records that a node without a catalog tries plaintext.
    pub fn fallback(&self, to: SocketAddr) {
        self.log(Direction::Outgoing, to, &"the peer has rejected TLS, so this node tries plaintext", FALLBACK);
    }

    fn log(&self, direction: Direction, peer: SocketAddr, cause: &dyn fmt::Display, remedy: &'static str) {
        if self.is_new(peer_key(direction, peer), remedy) {
            // The cause may quote names from the peer's certificate, so it is logged as an escaped string.
            tracing::warn!(%peer, ?direction, cause = cause.to_string(), remedy, "TLS handshake with a peer failed");
        }
    }

    fn is_new(&self, peer: (Direction, SocketAddr), remedy: &'static str) -> bool {
        let mut logged = self.logged.lock();
        let now = self.clock.monotonic();
        if logged.iter().any(|logged| logged.peer == peer && logged.remedy == remedy) {
            return false;
        }
        if logged.len() == REMEMBERED_MAX
            && logged.pop_front_if(|oldest| now >= oldest.at + REMEMBERED_FOR_MIN).is_none()
        {
            return false;
        }
        logged.push_back(Logged { peer, remedy, at: now });
        true
    }
}

fn remedy(error: &Error, direction: Direction) -> &'static str {
    match (error, direction) {
        (Error::InvalidCertificate(_), _) => certificate_remedy(error),
        (Error::NoCertificatesPresented, _) => "give the peer a certificate; only nodes may connect to this port",
        (Error::NoApplicationProtocol | Error::AlertReceived(AlertDescription::NoApplicationProtocol), _) => {
            NO_CERTIFICATES
        }
        (Error::AlertReceived(AlertDescription::UnknownCA), _) => {
            "add the CA of this node's certificate to cluster.tls.authority on the peer"
        }
        (Error::AlertReceived(_), _) => "the peer rejected this node's certificate or offer; its log has the remedy",
        (Error::InvalidMessage(_), Direction::Outgoing) => NO_TLS,
        _ => "check that the peer is an Anabranch node and that no proxy terminates TLS",
    }
}

/// The remedy for a certificate that failed verification.
pub(super) fn certificate_remedy(error: &Error) -> &'static str {
    use CertificateError as Fault;
    match error {
        Error::InvalidCertificate(Fault::UnknownIssuer | Fault::BadSignature) => {
            "add the certificate's CA to cluster.tls.authority, or issue it from a CA in that file"
        }
        Error::InvalidCertificate(
            Fault::Expired | Fault::ExpiredContext { .. } | Fault::NotValidYet | Fault::NotValidYetContext { .. },
        ) => "renew the certificate, or correct the clock",
        Error::InvalidCertificate(Fault::NotValidForName | Fault::NotValidForNameContext { .. }) => {
            "add the node's advertised host, or anabranch-peer, to the certificate's subject alternative names"
        }
        _ => "issue a certificate that is not a CA and has the extended key usages serverAuth and clientAuth",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::Env;
    use anabranch_types::Timestamp;

    fn from(host: u16, port: u16) -> SocketAddr {
        SocketAddr::from(([0, 0, 0, 0, 0, 0, 0, host], port))
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_new_once_until_a_handshake_succeeds() {
        let log = FailureLog::new(Env::simulated(Timestamp::EPOCH, 1).clock);
        let is_new = |port, remedy| log.is_new(peer_key(Direction::Incoming, from(1, port)), remedy);
        assert_eq!([is_new(1, "renew"), is_new(2, "renew"), is_new(3, "add the CA")], [true, false, true]);
        log.observe(Direction::Outgoing, from(1, 4), None);
        assert!(!is_new(5, "renew"), "the other direction has its own certificate check");
        log.observe(Direction::Incoming, from(1, 6), None);
        assert!(is_new(7, "renew"));
    }

    #[tokio::test(start_paused = true)]
    async fn failures_of_many_addresses_are_logged_at_a_limited_rate() {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let log = FailureLog::new(Arc::clone(&env.clock));
        let is_new = |host: &u16| log.is_new(peer_key(Direction::Incoming, from(*host, 1)), "renew");
        assert_eq!((0..1_000).filter(is_new).count(), REMEMBERED_MAX);
        env.sleep(REMEMBERED_FOR_MIN).await;
        assert_eq!((1_000..2_000).filter(is_new).count(), REMEMBERED_MAX);
    }
}
