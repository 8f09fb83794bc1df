//! Startup errors.

use crate::config::ConfigError;
use crate::data_dir::DataDirError;
use crate::data_dir::REMEDY;
use anabranch_http::TlsError;
use anabranch_metadata::MetadataError;
use anabranch_storage::HostingError;
use anabranch_store::StoreError;
use anabranch_types::{DATA_LOSS_REMEDY, GroupId};
use std::path::PathBuf;
use std::sync::Arc;

/// A node failed to start. No data was deleted.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A listening socket is unusable.
    #[error("cannot read the address of a listener")]
    Listener(#[from] std::io::Error),
    /// The users file became invalid after the configuration was checked.
    #[error(transparent)]
    Users(#[from] ConfigError),
    #[error("cannot open the tier at {location}: {reason}")]
    Tier { location: String, reason: String },
    #[error("cannot open the log")]
    Log(#[from] anabranch_walog::OpenError),
    #[error("the log is corrupt: {reason}. Its files are preserved in {dir} and will not be served")]
    Quarantined {
        /// The corruption that was found.
        reason: String,
        /// The log's directory.
        dir: PathBuf,
    },
    #[error("cannot open the state of group {group}")]
    Store {
        group: GroupId,
        #[source]
        source: anabranch_store::ProviderError,
    },
    /// The resources that all stores share cannot be created.
    #[error("cannot prepare the state stores")]
    SharedStore(#[source] anabranch_store::OpenError),
    #[error("cannot read the catalog")]
    Catalog(#[source] anabranch_metadata::OpenError),
    #[error("the catalog is corrupt: {reason}. {REMEDY}")]
    CatalogCorrupt { reason: String },
    #[error("the metadata service did not start")]
    Metadata(#[from] MetadataError),
    /// The data directory cannot be initialized.
    #[error(transparent)]
    Directory(#[from] DataDirError),
    /// The data directory was restored from an old copy, or its epochs cannot be read.
    #[error(transparent)]
    Epochs(#[from] anabranch_cluster::EpochError),
    #[error("cannot use the mark of the restored data directory")]
    Mark(#[source] std::io::Error),
    /// The directory is empty, and neither bootstrap nor join is configured.
    #[error("{dir} belongs to no cluster: use --bootstrap to create a cluster, or --join to join an existing one")]
    NoCluster { dir: PathBuf },
    /// The directory is empty, and members of an existing cluster call the node's peer address.
    #[error(
        "{dir} is empty, but a member of an existing cluster is calling this node from {caller}, so no new cluster was \
         created. To rejoin, start with --join HOST:PORT and another node's peer address instead of bootstrap. To \
         create a new cluster, stop the old nodes first"
    )]
    ClusterExists {
        dir: PathBuf,
        /// The address of a member.
        caller: std::net::IpAddr,
    },
    #[error("the cluster rejected this node: {reason}")]
    Rejected { reason: String },
    #[error(transparent)]
    Zone(#[from] anabranch_catalog::InvalidZone),
    /// The cluster does not know this node, or has a different node with its ID.
    #[error(transparent)]
    NotAMember(#[from] anabranch_metadata::NotAMember),
    #[error(transparent)]
    OlderNode(#[from] anabranch_operations::OlderNode),
    #[error("a replica did not start")]
    Hosting(#[from] Arc<HostingError>),
    #[error(transparent)]
    Task(#[from] anabranch_runtime::TaskFailure),
    /// The catalog's replica stopped during startup.
    #[error("the catalog replica stopped: {reason}")]
    CatalogStopped { reason: String },
    /// The node has had the catalog, but its log no longer contains it.
    #[error("the log in {dir} has lost the catalog of a cluster that exists: {DATA_LOSS_REMEDY}")]
    CatalogLost { dir: PathBuf },
    /// The catalog records that a group holds shards, but its log and state are gone.
    #[error("group {group} holds shards, but its log and state in {dir} are gone: {DATA_LOSS_REMEDY}")]
    Lost { group: GroupId, dir: PathBuf },
    /// A stream from `--stream` could not be created.
    #[error("stream {name} could not be created: {reason}")]
    Stream { name: String, reason: String },
    /// The TLS certificate cannot be loaded or generated.
    #[error("cannot load the certificate for the TLS port")]
    Tls(#[from] TlsError),
    /// The files for TLS between nodes are invalid.
    #[error("cannot load the files of cluster.tls")]
    PeerTls(#[source] TlsError),
    #[error(transparent)]
    Address(#[from] anabranch_catalog::InvalidAddress),
    #[error("a component panicked during startup: {0}")]
    Panicked(String),
}

impl From<anabranch_metadata::OpenError> for StartError {
    fn from(error: anabranch_metadata::OpenError) -> Self {
        match error {
            anabranch_metadata::OpenError::Store(StoreError::Corrupt { reason, .. }) => {
                StartError::CatalogCorrupt { reason }
            }
            other => StartError::Catalog(other),
        }
    }
}

impl From<tokio::task::JoinError> for StartError {
    fn from(error: tokio::task::JoinError) -> Self {
        StartError::Panicked(error.to_string())
    }
}
