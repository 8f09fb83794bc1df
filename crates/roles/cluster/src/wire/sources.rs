//! The IP addresses from which other nodes have connected.
//!
//! A pod keeps its host name across a restart and gets a new IP address. DNS returns the old one until its cache
//! expires, so the source of the node's own connections is the earliest news. It is only a candidate, because NAT or a
//! proxy may have replaced it. The greeting decides whether the right node listens there.

use anabranch_proto::peer::v1 as proto;
use anabranch_types::Monotonic;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::sync::watch;

/// How long a source stays a candidate. It exceeds the usual lifetimes of DNS cache entries.
const LIFETIME: Duration = Duration::from_secs(300);
/// Maximum entries. With [`ADDRESS_BYTES_MAX`], it keeps an introduction's reply within the limit of a small message.
const SOURCES_MAX: usize = 128;
/// The longest host name, a colon and a port.
const ADDRESS_BYTES_MAX: usize = 261;

/// The latest source IP address of each advertised `host:port`.
#[derive(Debug, Default)]
pub struct SourceAddresses(watch::Sender<BTreeMap<String, Source>>);

/// The source of a node's latest connection. Each new connection changes the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Source {
    ip: IpAddr,
    expires_at: Monotonic,
}

impl Source {
    /// The socket address to try for the advertised `address`. There is none if `address` needs no name lookup.
    pub fn candidate(self, address: &str, now: Monotonic) -> Option<SocketAddr> {
        let port = address.rsplit_once(':')?.1.parse().ok()?;
        (now < self.expires_at && address.parse::<SocketAddr>().is_err()).then_some(SocketAddr::new(self.ip, port))
    }
}

impl SourceAddresses {
    /// Records that the authenticated node which advertises `address` has connected from `ip`.
    pub(super) fn record(&self, address: String, ip: IpAddr, now: Monotonic) {
        self.insert(address, Source { ip: ip.to_canonical(), expires_at: now + LIFETIME });
    }

    pub(super) fn get(&self, address: &str) -> Option<Source> {
        self.0.borrow().get(address).copied()
    }

    /// Notifies of every change, for any address.
    pub(super) fn changes(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.0.subscribe()
    }

    /// The unexpired entries, for another node.
    pub(super) fn export(&self, now: Monotonic) -> Vec<proto::SourceAddress> {
        let sources = self.0.borrow();
        let current = sources.iter().filter(|(_, source)| now < source.expires_at);
        let entry = |(address, source): (&String, &Source)| proto::SourceAddress {
            address: address.clone(),
            ip: source.ip.to_string(),
            valid_for_ms: u64::try_from((source.expires_at - now).as_millis()).unwrap_or(u64::MAX),
        };
        current.map(entry).collect()
    }

    /// Adds another node's entries, unless this node has later ones. Skips malformed entries.
    pub(super) fn import(&self, entries: Vec<proto::SourceAddress>, now: Monotonic) {
        for entry in entries.into_iter().take(SOURCES_MAX) {
            let Ok(ip) = entry.ip.parse() else { continue };
            let expires_at = now + Duration::from_millis(entry.valid_for_ms).min(LIFETIME);
            self.insert(entry.address, Source { ip, expires_at });
        }
    }

    fn insert(&self, address: String, source: Source) {
        if address.is_empty() || address.len() > ADDRESS_BYTES_MAX {
            return;
        }
        self.0.send_if_modified(|sources| {
            if sources.get(&address).is_some_and(|known| known.expires_at > source.expires_at) {
                return false;
            }
            sources.insert(address, source);
            if sources.len() > SOURCES_MAX
                && let Some((oldest, _)) = sources.iter().min_by_key(|(_, source)| source.expires_at)
            {
                let oldest = oldest.clone();
                sources.remove(&oldest);
            }
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn candidate(sources: &SourceAddresses, address: &str, seconds: u64) -> Option<SocketAddr> {
        sources.get(address)?.candidate(address, Monotonic::from_secs(seconds))
    }

    #[test]
    fn a_source_is_a_candidate_for_a_host_name_until_it_expires() {
        let sources = SourceAddresses::default();
        for address in ["pod-1:4569", "10.9.9.9:4569", "[::1]:4569"] {
            sources.record(address.to_owned(), ip(1), Monotonic::ZERO);
        }
        assert_eq!(candidate(&sources, "pod-1:4569", 299), Some(SocketAddr::new(ip(1), 4569)));
        assert_eq!(candidate(&sources, "pod-1:4569", 300), None);
        assert_eq!(candidate(&sources, "10.9.9.9:4569", 0), None);
        assert_eq!(candidate(&sources, "[::1]:4569", 0), None);
    }

    #[test]
    fn the_later_source_wins_although_the_clocks_of_two_nodes_differ() {
        let (own, other, at) = (SourceAddresses::default(), SourceAddresses::default(), Monotonic::from_secs);
        own.record("a:1".to_owned(), ip(1), at(1));
        own.record("b:1".to_owned(), ip(1), at(9));
        for address in ["a:1", "b:1"] {
            other.record(address.to_owned(), ip(2), at(1_005));
        }
        own.import(other.export(at(1_010)), at(10));
        assert_eq!(candidate(&own, "a:1", 10), Some(SocketAddr::new(ip(2), 1)));
        assert_eq!(candidate(&own, "b:1", 10), Some(SocketAddr::new(ip(1), 1)));
    }

    #[test]
    fn a_full_table_drops_its_oldest_entry_and_fits_a_small_message() {
        let sources = SourceAddresses::default();
        let address = |number: u64| format!("{number:0>255}:65535");
        for number in 0..1_000 {
            sources.record(address(number), IpAddr::from([0xffff_u16; 8]), Monotonic::from_millis(number));
        }
        assert!(sources.get(&address(0)).is_none() && sources.get(&address(999)).is_some());
        let reply = proto::IntroduceReply { sources: sources.export(Monotonic::from_secs(1)) };
        assert_eq!(reply.sources.len(), SOURCES_MAX);
        assert!(prost::Message::encoded_len(&reply) < crate::PeerOptions::default().message_bytes_max);
    }
}
