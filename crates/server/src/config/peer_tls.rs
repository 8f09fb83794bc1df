//! The `[cluster.tls]` table: mutual TLS between nodes.

use std::path::PathBuf;

/// The PEM files and the mode of TLS between nodes. All three files are reloaded when they change.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerTlsConfig {
    /// This node's certificate, followed by its chain. The node presents it as a server and as a client.
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The CAs that issue the certificates of all nodes.
    pub authority: PathBuf,
    /// Whether plaintext is still in use.
    #[serde(default)]
    pub mode: PeerTlsMode,
}

/// The steps from plaintext to TLS. Nodes in adjacent steps can connect to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PeerTlsMode {
    /// Serve TLS and plaintext, and connect with plaintext.
    Accept,
    /// Serve TLS and plaintext, and connect with TLS.
    Prefer,
    /// Use TLS only.
    #[default]
    Require,
}
