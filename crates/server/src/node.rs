//! A node: every component in one process, whatever its roles. It serves health endpoints first, then starts from the log upwards. It drains in
//! the reverse order.
//!
//! The first start and later starts take the same steps: open what exists and create what is missing. `startup.rs`
//! has those steps.

mod certificate_expiry;
mod clock;
mod connection_memory;
mod delivery;
mod disk_space;
mod disk_watch;
mod erasure;
mod error;
mod frontends;
mod groups;
mod join;
mod keys;
mod log;
mod log_witness;
mod machine;
mod membership_watch;
mod memory;
mod peer_tls;
mod peers;
mod rejoin;
mod restored;
mod roles;
mod second_cluster;
mod startup;
mod streams;
mod tier;
mod upgrade;

pub(crate) use disk_space::{first_start_shortage, fit_to_disk, shortage_for_new_nodes};
pub use error::StartError;
pub use frontends::Listeners;
pub(crate) use frontends::check_certificates;
pub(crate) use join::join_or_bootstrap;
pub(crate) use log::QUOTA_BYTES_MAX;
pub(crate) use peers::{PeerTransport, serve_without_cluster};
pub(crate) use rejoin::reset_if_removed;
pub(crate) use second_cluster::MemberCalls;

use crate::config::NodeConfig;
use crate::data_dir::DataDir;
use crate::endpoints::Render;
use crate::listeners::Bound;
use crate::run::shut_down_in_order;
use anabranch_cluster::{Epochs, Writable};
use anabranch_metadata::{CatalogStore, Metadata};
use anabranch_operations::{Health, Phase};
use anabranch_runtime::{Env, Stragglers};
use anabranch_storage::Storage;
use anabranch_walog::Walog;
use frontends::Frontends;
use memory::MemoryShares;
use peers::PeerNet;
use startup::Startup;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How long a stopping node waits for leadership transfers.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// A node and its started components.
pub struct Node {
    env: Env,
    work: Env,
    writable: Writable,
    health: Health,
    memory: MemoryShares,
    frontends: Frontends,
    transport: PeerTransport,
    log: Option<Walog>,
    peers: Option<PeerNet>,
    metadata: Option<Metadata>,
    catalog_store: Option<CatalogStore>,
    storage: Option<Arc<Storage>>,
}

impl Node {
    /// Creates a node that only serves its health and metrics endpoints.
    ///
    /// # Errors
    /// [`StartError`] if the users file or a certificate is invalid, or a listener is unusable.
    pub fn new(
        env: Env,
        config: &NodeConfig,
        data_dir: &Path,
        listeners: &Listeners,
        health: &Health,
        render_metrics: Render,
    ) -> Result<Self, StartError> {
        if config.is_dev {
            env.wall.expect_sleep();
        }
        let work = env.in_group("work");
        let frontend_env = env.in_group("frontends");
        let memory = MemoryShares::of(config, &env.pools);
        memory.watch(&frontend_env);

        let frontends = Frontends::open(config, frontend_env, listeners, &memory.requests, health, render_metrics)?;
        frontends.open_tls(config, data_dir, listeners)?;
        let transport = PeerTransport::open(config, listeners.bound()?, &work)?;
        Ok(Node {
            frontends,
            writable: Writable::unless(transport.options().hold.clone()),
            transport,
            env,
            work,
            health: health.clone(),
            memory,
            log: None,
            peers: None,
            metadata: None,
            catalog_store: None,
            storage: None,
        })
    }

    /// How this node connects to others.
    pub(crate) fn transport(&self) -> &PeerTransport {
        &self.transport
    }

    /// Starts every role on `directory`, serves on `listeners`, and marks the node as serving. If the future is
    /// dropped, the started components run until [`Node::drain`].
    ///
    /// # Errors
    /// [`StartError`] names the component that failed.
    pub async fn start(
        &mut self,
        config: &NodeConfig,
        directory: &DataDir,
        listeners: Listeners,
    ) -> Result<Bound, StartError> {
        let epochs = Epochs::open(Arc::clone(&self.env.fs), directory.path(), directory.identity().incarnation)?;
        self.transport.set_epochs(Arc::clone(&epochs));

        let bound = listeners.bound()?;
        let mut startup = Startup { node: self, config, directory, bound };
        // Several steps wait for the cluster, which a restored node cannot reach.
        tokio::select! {
            biased;
            error = epochs.restored() => return Err(error.into()),
            started = startup.run(listeners) => started?,
        }
        self.health.enter(Phase::Serving);
        Ok(bound)
    }

    /// Transfers leadership, finishes client requests, stops the controllers and flushes. The health endpoints respond
    /// until the end.
    ///
    /// # Errors
    /// [`Stragglers`] names tasks that did not end within `deadline`.
    pub async fn drain(self, deadline: Duration) -> Result<(), Stragglers> {
        self.hand_over(deadline).await;
        let groups = [self.frontends.calls(), self.work.tasks];
        let stopped = shut_down_in_order(&*self.env.clock, &groups, deadline).await;
        // Reject puts that outlived their connection instead of starting them.
        self.writable.reject("the node is draining".to_owned());
        if let Some(storage) = &self.storage {
            storage.shutdown().await;
        }
        if let (Some(metadata), Some(store)) = (&self.metadata, &self.catalog_store) {
            metadata.flush(store).await;
            metadata.shutdown().await;
        }
        if let Some(peers) = self.peers {
            peers.close().await;
        }
        if let Some(log) = self.log
            && let Err(error) = tokio::task::spawn_blocking(move || log.close()).await
        {
            tracing::warn!(%error, "failed to close the log");
        }
        self.frontends.close().await;
        stopped
    }

    /// Transfers leadership before stopping, which spares the other nodes an election timeout.
    async fn hand_over(&self, deadline: Duration) {
        let timeout = HANDOVER_TIMEOUT.min(deadline / 4);
        if let Some(storage) = &self.storage {
            storage.hand_over(timeout).await;
        }
        if let Some(metadata) = &self.metadata {
            metadata.group().hand_over(timeout).await;
        }
    }
}

#[cfg(test)]
mod tests;
