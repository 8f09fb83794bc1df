//! Binds ports, prints the ready line, and warns about insecure addresses.

use crate::config::{Access, NodeConfig};
use anabranch_types::NodeId;
use std::io::{self, ErrorKind, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use tokio::net::TcpListener;

#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// Another process listens there.
    #[error("port {} is in use: another process is listening on {address}", address.port())]
    PortTaken {
        /// The address as configured.
        address: SocketAddr,
    },
    /// Any other bind error.
    #[error("cannot listen on {address}")]
    Bind {
        /// The address as configured.
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
}

/// Listens on `address`. Port 0 picks a free port.
pub async fn listen(address: SocketAddr) -> Result<TcpListener, ListenError> {
    TcpListener::bind(address).await.map_err(|source| match source.kind() {
        ErrorKind::AddrInUse => ListenError::PortTaken { address },
        _ => ListenError::Bind { address, source },
    })
}

/// Listens on `::1` at the port of `listener`, if that serves 127.0.0.1. Some clients try only the first address of
/// `localhost`. Returns `None` if the machine has no IPv6 or the port is taken.
pub(crate) fn on_ipv6_loopback(listener: &TcpListener) -> Option<TcpListener> {
    let address = listener.local_addr().ok()?;
    if address.ip() != Ipv4Addr::LOCALHOST && address.ip() != Ipv4Addr::UNSPECIFIED {
        return None;
    }
    let bound = std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, address.port()));
    if bound.as_ref().is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
        tracing::warn!(
            port = address.port(),
            "the port is in use on ::1, so connect to 127.0.0.1 and not to localhost"
        );
    }
    let second = bound.ok()?;
    second.set_nonblocking(true).ok()?;
    TcpListener::from_std(second).ok()
}

/// The addresses that a node is bound to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bound {
    /// Without TLS.
    pub plain: SocketAddr,
    /// With TLS.
    pub tls: Option<SocketAddr>,
    /// For other nodes.
    pub peer: Option<SocketAddr>,
}

impl Bound {
    /// Formats the line that scripts wait for (docs/reference/cli.md): `anabranch ready api=http://127.0.0.1:4567
    /// tls=https://127.0.0.1:4568 node=1 data=./anabranch-data`.
    ///
    /// `tls=` is omitted without a TLS port. The directory comes last because it may contain spaces.
    pub fn ready_line(&self, node: NodeId, data_dir: &Path) -> String {
        let tls = self.tls.map(|address| format!(" tls=https://{address}")).unwrap_or_default();
        format!("anabranch ready api=http://{}{tls} node={node} data={}", self.plain, data_dir.display())
    }

    /// The URL at which a browser on this machine finds the web console.
    pub fn console_url(&self) -> String {
        let address = self.plain;
        let path = anabranch_console::ROOT;
        if address.ip().is_unspecified() {
            return format!("http://localhost:{}{path}", address.port());
        }
        format!("http://{address}{path}")
    }
}

/// Prints the ready line, which is a node's only output on stdout. Call it once every component serves.
pub fn announce_ready(bound: &Bound, node: NodeId, data_dir: &Path) {
    announce(&bound.ready_line(node, data_dir));
}

/// Prints `line` to stdout. A closed stdout is logged and does not stop the process.
pub fn announce(line: &str) {
    let mut stdout = io::stdout().lock();
    if let Err(error) = writeln!(stdout, "{line}").and_then(|()| stdout.flush()) {
        tracing::warn!(%error, line, "cannot write to stdout");
    }
}

/// Returns a warning if other machines can reach a port that lacks authentication or TLS.
pub fn exposure_warning(config: &NodeConfig) -> Option<String> {
    let exposed = |address: SocketAddr| !address.ip().is_loopback();
    let plain = exposed(config.listen) && !config.require_tls;
    let tls = config.tls_listen.filter(|address| exposed(*address));
    match &config.access {
        Access::Anyone if plain || tls.is_some() => {
            let address = if plain { Some(config.listen) } else { tls };
            let address = address.map(|address| address.to_string()).unwrap_or_default();
            Some(format!(
                "{address} is reachable from other machines and accepts any credentials: anyone who can connect can read, write and delete every stream"
            ))
        }
        Access::Credentials(_) if plain => Some(format!(
            "{} is reachable from other machines without TLS: anyone on the network path can read every record",
            config.listen
        )),
        Access::Anyone | Access::Credentials(_) => None,
    }
}

/// Prints the warning to stderr, regardless of the log filter.
#[allow(clippy::print_stderr, reason = "no log filter may hide this warning")]
pub fn warn_of_exposure(config: &NodeConfig) {
    if let Some(warning) = exposure_warning(config) {
        eprintln!("\nWARNING: {warning}\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::EXAMPLE;

    fn config(listen: &str, tls_listen: &str, access: Option<Access>) -> NodeConfig {
        let config = NodeConfig::from_toml(Path::new("node.toml"), EXAMPLE).expect("the example");
        let access = access.unwrap_or(config.access);
        let parse = |text: &str| text.parse().expect("an address");
        NodeConfig { listen: parse(listen), tls_listen: Some(parse(tls_listen)), access, ..config }
    }

    #[tokio::test]
    async fn a_port_that_is_taken_is_named() {
        let first = listen("127.0.0.1:0".parse().expect("an address")).await.expect("a free port");
        let address = first.local_addr().expect("it is bound");
        let error = listen(address).await.expect_err("the port is taken");
        let port = address.port();
        assert_eq!(
            error.to_string(),
            format!("port {port} is in use: another process is listening on 127.0.0.1:{port}")
        );
    }

    #[tokio::test]
    async fn binding_an_address_of_another_machine_fails() {
        let error = listen("192.0.2.1:0".parse().expect("an address")).await.expect_err("not ours");
        assert!(matches!(error, ListenError::Bind { .. }), "{error}");
    }

    #[test]
    fn the_ready_line_names_every_port() {
        let plain = "127.0.0.1:4567".parse().expect("an address");
        let tls = "[::1]:4568".parse().ok();
        let line = Bound { plain, tls, peer: None }.ready_line(NodeId(1), Path::new("/data dir"));
        assert_eq!(line, "anabranch ready api=http://127.0.0.1:4567 tls=https://[::1]:4568 node=1 data=/data dir");
        let line = Bound { plain, tls: None, peer: None }.ready_line(NodeId(1), Path::new("d"));
        assert_eq!(line, "anabranch ready api=http://127.0.0.1:4567 node=1 data=d");
    }

    #[test]
    fn loopback_needs_no_warning() {
        assert_eq!(exposure_warning(&config("127.0.0.1:1", "[::1]:2", Some(Access::Anyone))), None);
    }

    #[test]
    fn an_exposed_dev_node_gets_a_warning_with_and_without_tls() {
        for (listen, tls_listen, named) in
            [("0.0.0.0:1", "127.0.0.1:2", "0.0.0.0:1"), ("127.0.0.1:1", "[::]:2", "[::]:2")]
        {
            let warning = exposure_warning(&config(listen, tls_listen, Some(Access::Anyone))).expect("a warning");
            assert!(warning.starts_with(named) && warning.contains("accepts any credentials"), "{warning}");
        }
    }

    #[test]
    fn an_exposed_server_gets_a_warning_only_without_tls() {
        assert_eq!(exposure_warning(&config("127.0.0.1:1", "0.0.0.0:2", None)), None);
        assert!(
            exposure_warning(&config("0.0.0.0:1", "0.0.0.0:2", None)).is_some_and(|text| text.contains("without TLS"))
        );
    }
}
