//! Keeps a node that lost its disk from creating a second cluster (D14).
//!
//! The members of its old cluster still call its peer address. A node that would create a cluster without asking anyone
//! therefore listens first. This cannot help while the members are down or use an outdated address.

use super::error::StartError;
use crate::config::{ClusterStart, NodeConfig};
use anabranch_runtime::Env;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use tokio::sync::watch;

/// How long to listen. Members reconnect at least once a second.
const LISTEN_FOR: Duration = Duration::from_secs(3);
/// The calls that prove a cluster. A joining node whose connection breaks can look like a member once.
const CALLS_MIN: u32 = 2;

/// The number of calls from members of a cluster, and where the last one came from. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct MemberCalls(watch::Sender<(u32, Option<IpAddr>)>);

impl MemberCalls {
    pub(super) fn record(&self, origin: IpAddr) {
        self.0.send_modify(|(count, last)| (*count, *last) = (count.saturating_add(1), Some(origin)));
    }

    /// Listens for members if `config` creates a cluster in the empty directory `dir` without asking other nodes.
    ///
    /// # Errors
    /// [`StartError::ClusterExists`] if members call.
    pub(crate) async fn check(&self, config: &NodeConfig, dir: &Path, env: &Env) -> Result<(), StartError> {
        let asks_nobody = match &config.cluster {
            ClusterStart::Bootstrap => true,
            ClusterStart::Static { nodes, .. } => nodes.len() == 1,
            ClusterStart::Alone | ClusterStart::Existing | ClusterStart::Join(_) => false,
        };
        // No member can know a port that was picked at random.
        if !asks_nobody || config.peer_listen.is_none_or(|address| address.port() == 0) {
            return Ok(());
        }
        tracing::info!(duration = ?LISTEN_FOR, "listening for an existing cluster before creating one");
        let mut calls = self.0.subscribe();
        let caller = tokio::select! {
            () = env.sleep(LISTEN_FOR) => None,
            called = calls.wait_for(|(count, _)| *count >= CALLS_MIN) => called.ok().and_then(|calls| calls.1),
        };
        caller.map_or(Ok(()), |caller| Err(StartError::ClusterExists { dir: dir.to_owned(), caller }))
    }
}
