//! The operator's certificates, which are reloaded when their files change.

use super::credentials::Credentials;
use super::failures::certificate_remedy;
use crate::config::{ClusterStart, NodeConfig, PeerTlsConfig, PeerTlsMode};
use crate::file_watch::{self, ChangeDetector};
use crate::node::certificate_expiry;
use anabranch_http::TlsError;
use anabranch_runtime::{Env, OnFailure};
use arc_swap::ArcSwap;
use std::sync::Arc;

const REJECTED: &str = "other nodes will reject this node's certificate in cluster.tls";

pub(super) struct OwnCertificates {
    pub mode: PeerTlsMode,
    pub credentials: Arc<ArcSwap<Credentials>>,
}

impl OwnCertificates {
    /// Reads the files, and reloads them until `env` stops. `advertised` is this node's `host:port`.
    ///
    /// # Errors
    /// [`TlsError`] if a file is invalid.
    pub fn open(config: &PeerTlsConfig, advertised: String, env: &Env) -> Result<Self, TlsError> {
        let mut files = Files { config: config.clone(), advertised, seen: ChangeDetector::default() };
        let first = files.poll().expect("the first poll always loads the files")?;
        let credentials = Arc::new(ArcSwap::from_pointee(first));
        let watched = Arc::clone(&credentials);
        certificate_expiry::watch(env, "cluster.tls.certificate", move || watched.load().expiry);

        let current = Arc::clone(&credentials);
        let replace = move |loaded: Result<Credentials, TlsError>| match loaded {
            Ok(loaded) => {
                current.store(Arc::new(loaded));
                tracing::info!("reloaded the files of cluster.tls");
            }
            Err(error) => {
                tracing::error!(%error, "the new files of cluster.tls are invalid; keeping the previous ones")
            }
        };
        env.tasks.spawn("peer_tls_files", OnFailure::Log, file_watch::watch(files, Files::poll, replace, env.clone()));
        Ok(OwnCertificates { mode: config.mode, credentials })
    }
}

/// Loads the files as a start does. Returns a warning about a fault with which the nodes can still connect.
///
/// # Errors
/// If a file is invalid, or the nodes could not connect.
pub(in crate::node) fn check_files(config: &NodeConfig) -> anyhow::Result<Option<String>> {
    let Some(tls) = &config.peer_tls else { return Ok(None) };
    let advertised = config.peer_listen.map(|bound| config.advertised_peer(bound)).unwrap_or_default();
    let Some(error) = Credentials::load(tls, &advertised)?.rejection else { return Ok(None) };
    let problem = format!("{REJECTED}: {error}; {}", certificate_remedy(&error));

    let is_valid_at = |address: &str| Credentials::load(tls, address).is_ok_and(|loaded| loaded.rejection.is_none());
    let cuts_off_peers = match &config.cluster {
        _ if tls.mode == PeerTlsMode::Accept => false,
        // The check may stand in for the listed nodes under another host name, as the chart's hook does.
        ClusterStart::Join(nodes) => nodes.len() > 1 && !nodes.iter().any(|node| is_valid_at(node.as_str())),
        ClusterStart::Static { nodes, .. } => nodes.len() > 1,
        _ => false,
    };
    anyhow::ensure!(!cuts_off_peers, problem);
    Ok(Some(problem))
}

/// The three files, and their contents at the last poll.
struct Files {
    config: PeerTlsConfig,
    advertised: String,
    seen: ChangeDetector<[Option<Vec<u8>>; 3]>,
}

impl Files {
    /// Loads the files if they have changed.
    fn poll(&mut self) -> Option<Result<Credentials, TlsError>> {
        let PeerTlsConfig { certificate, key, authority, .. } = &self.config;
        let is_new = self.seen.is_new(file_watch::contents([certificate, key, authority]));
        let loaded = is_new.then(|| Credentials::load(&self.config, &self.advertised))?;
        if let Ok(Credentials { rejection: Some(error), .. }) = &loaded {
            tracing::warn!(%error, remedy = certificate_remedy(error), "{REJECTED}");
        }
        Some(loaded)
    }
}
