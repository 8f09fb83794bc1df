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
    /// Whether some nodes still lack a certificate.
    #[serde(default)]
    pub mode: PeerTlsMode,
}

/// The steps to the operator's certificates. Nodes in adjacent steps can connect to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PeerTlsMode {
    /// Serve callers with and without a certificate, and connect without one.
    Accept,
    /// Serve both, and connect with the certificate.
    Prefer,
    /// Use only certificates.
    #[default]
    Require,
}
