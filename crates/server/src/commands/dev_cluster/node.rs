//! One node of a local cluster: its planned addresses and the lines that announce them.

use super::ports::Ports;
use anabranch_types::NodeId;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Where one node keeps its data and listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NodePlan {
    /// The number of its directory, from 1. The node ID can differ: nodes that join concurrently get IDs in arrival
    /// order.
    pub(super) number: u8,
    /// An absolute path.
    pub(super) directory: String,
    /// For clients.
    pub(super) api: SocketAddr,
    /// For clients, over TLS.
    pub(super) tls: SocketAddr,
    /// For other nodes. Always a loopback address.
    pub(super) peer: SocketAddr,
}

impl NodePlan {
    /// Plans node `number` with `ports` on the first node's IP addresses.
    pub(super) fn new(number: u8, directory: String, ports: Ports, api: IpAddr, tls: IpAddr) -> Self {
        NodePlan {
            number,
            directory,
            api: SocketAddr::new(api, ports.api),
            tls: SocketAddr::new(tls, ports.tls),
            peer: SocketAddr::new(peer_ip(api), ports.peer),
        }
    }

    /// The address at which this machine reaches the node's API.
    pub(super) fn local_api(&self) -> SocketAddr {
        let ip = self.api.ip();
        let from_here = match ip {
            IpAddr::V4(_) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
            IpAddr::V6(_) if ip.is_unspecified() => IpAddr::V6(std::net::Ipv6Addr::LOCALHOST),
            IpAddr::V4(_) | IpAddr::V6(_) => ip,
        };
        SocketAddr::new(from_here, self.api.port())
    }
}

/// Peer traffic stays on loopback, whichever address clients use.
pub(super) fn peer_ip(api: IpAddr) -> IpAddr {
    if api.is_loopback() { api } else { IpAddr::V4(Ipv4Addr::LOCALHOST) }
}

/// The contents of a node's ready line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Ready {
    pub(super) id: NodeId,
    /// `http://HOST:PORT`.
    pub(super) api: String,
    /// `https://HOST:PORT`.
    pub(super) tls: String,
}

impl Ready {
    /// Parses a ready line. Returns `None` for any other line.
    pub(super) fn read(line: &str) -> Option<Self> {
        let rest = line.strip_prefix("anabranch ready api=")?;
        let (api, rest) = rest.split_once(" tls=")?;
        let (tls, rest) = rest.split_once(" node=")?;
        let (id, _data) = rest.split_once(" data=")?;
        Some(Ready { id: NodeId(id.parse().ok()?), api: api.to_owned(), tls: tls.to_owned() })
    }

    /// Formats the `anabranch node` line, which scripts parse (docs/reference/cli.md).
    pub(super) fn node_line(&self, pid: u32, plan: &NodePlan, start: &impl fmt::Display) -> String {
        format!(
            "anabranch node id={} pid={pid} api={} tls={} peer={} data={} start=\"{start}\"",
            self.id, self.api, self.tls, plan.peer, plan.directory
        )
    }

    /// Formats the `anabranch ready` line.
    pub(super) fn ready_line(&self, plan: &NodePlan) -> String {
        format!("anabranch ready api={} tls={} node={} data={}", self.api, self.tls, self.id, plan.directory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listeners::Bound;
    use proptest::prelude::*;
    use std::path::Path;

    fn plan(api: &str) -> NodePlan {
        let ip = api.parse().expect(api);
        NodePlan::new(2, "/data dir/node-2".to_owned(), Ports { api: 1, tls: 2, peer: 3 }, ip, ip)
    }

    proptest! {
        #[test]
        fn a_ready_line_round_trips(
            plain in any::<SocketAddr>(), tls in any::<SocketAddr>(), id in 1u64.., data in "/[ -~]{0,30}"
        ) {
            let line = Bound { plain, tls: Some(tls), peer: None }.ready_line(NodeId(id), Path::new(&data));
            let ready = Ready::read(&line).expect("our own line");
            prop_assert_eq!((ready.id, &ready.api), (NodeId(id), &format!("http://{plain}")));
            let plan = NodePlan { directory: data, ..plan("127.0.0.1") };
            prop_assert_eq!(ready.ready_line(&plan), line);
        }

        #[test]
        fn parsing_a_line_never_panics(line in "(anabranch ready api=)?[ -~]{0,60}") {
            let _read_or_not = Ready::read(&line);
        }
    }

    #[test]
    fn the_node_line_has_the_addresses_and_the_start_command() {
        let ready =
            Ready { id: NodeId(3), api: "http://127.0.0.1:1".to_owned(), tls: "https://127.0.0.1:2".to_owned() };
        assert_eq!(
            ready.node_line(42, &plan("127.0.0.1"), &"anabranch dev"),
            "anabranch node id=3 pid=42 api=http://127.0.0.1:1 tls=https://127.0.0.1:2 peer=127.0.0.1:3 \
             data=/data dir/node-2 start=\"anabranch dev\""
        );
    }

    #[test]
    fn peer_traffic_stays_on_loopback() {
        for (api, from_here, peer) in [
            ("127.0.0.1", "127.0.0.1:1", "127.0.0.1:3"),
            ("0.0.0.0", "127.0.0.1:1", "127.0.0.1:3"),
            ("::1", "[::1]:1", "[::1]:3"),
            ("::", "[::1]:1", "127.0.0.1:3"),
            ("192.0.2.1", "192.0.2.1:1", "127.0.0.1:3"),
        ] {
            let plan = plan(api);
            assert_eq!((plan.local_api().to_string().as_str(), plan.peer.to_string().as_str()), (from_here, peer));
        }
    }
}
