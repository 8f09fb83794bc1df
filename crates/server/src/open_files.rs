//! Divides the process's open file limit between clients and the node. The node exits if its log or a store hits the
//! limit.

use crate::config::NodeConfig;
use crate::node::QUOTA_BYTES_MAX;
use anabranch_catalog::REPLICAS_PER_NODE_MAX;
use anabranch_cluster::{ClusterView, PeerOptions, ViewWatch};
use anabranch_http::{HttpLimits, HttpServer};
use anabranch_store::StoreOptions;
use anabranch_types::NodeId;
use rustix::process::{Resource, getrlimit};
use std::sync::Arc;

/// The data groups per node in a cluster of three or more, regardless of `groups`: two groups per node with three
/// replicas each. Source: docs/internals/design/membership.md.
const GROUPS_MIN: u32 = 6;
/// The connections of this many members, in and out, fit in the fixed reserves.
const MEMBERS_COVERED: u64 = 9;
/// A store's share is fixed when it opens, so it leaves files for a cluster that grows to this size.
const MEMBERS_PLANNED: u64 = 200;
/// A store's open files other than SSTs: its MANIFEST, the scrub's file and files being written.
const STORE_NON_TABLE_FILES: u64 = 16;
/// Outgoing peer connections, snapshot transfers, listeners and the rest.
const OTHER_FILES: u64 = 256;
/// Clients always get at least this share, because stores rarely open all the files that they may.
const CLIENT_SHARE_DIVISOR: u64 = 8;
/// For the same reason, a cluster's growth does not lower the connection limit below this.
const CONNECTIONS_KEPT: u64 = 1_000;

/// The SST files of a store's open buckets, one per retention class, and of one that a reader replays. RocksDB opens a
/// file in order to skip it, so with fewer a read can reopen files that it does not need.
const STORE_TABLE_FILES_AMPLE: u32 = 384;

/// The division of one node's limit.
#[derive(Clone, Copy)]
pub(crate) struct OpenFiles {
    limit: u64,
    log_files: u64,
    replicas_min: u64,
    /// How many SST files each store may keep open.
    pub table_files: u32,
}

impl OpenFiles {
    pub fn of(config: &NodeConfig) -> Self {
        OpenFiles::within(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX), config)
    }

    fn within(limit: u64, config: &NodeConfig) -> Self {
        let least = OpenFiles {
            limit,
            log_files: config.log.quota_bytes.unwrap_or(QUOTA_BYTES_MAX) / config.log.segment_bytes,
            replicas_min: config.groups.max(GROUPS_MIN).into(),
            table_files: StoreOptions::default().open_files_max,
        };

        // Stores share the files that clients cannot use even in a large cluster.
        let members = if config.peer_listen.is_some() { MEMBERS_PLANNED } else { 1 };
        let replicas = config.groups.max(REPLICAS_PER_NODE_MAX);
        let spare = least.unreserved(members, replicas.into()).saturating_sub(connections_wanted() as u64);
        let more = u32::try_from(spare).unwrap_or(u32::MAX) / (replicas + 1);
        OpenFiles { table_files: (least.table_files + more).min(STORE_TABLE_FILES_AMPLE), ..least }
    }

    /// The files for clients, on a node with `replicas` of data groups in a cluster of `members`.
    fn unreserved(self, members: u64, replicas: u64) -> u64 {
        // The catalog and the coordination group have no buckets, so they count as one store.
        let stores = replicas.max(self.replicas_min) + 1;
        let of_stores = stores * (u64::from(self.table_files) + STORE_NON_TABLE_FILES);
        // Peers may have as many connections without an RPC yet as with one.
        let of_peers = 2 * PeerOptions::default().connections_max as u64;
        let of_members = members.saturating_sub(MEMBERS_COVERED) * 2 * PeerOptions::CONNECTIONS_PER_MEMBER as u64;
        let reserved = of_stores + self.log_files + of_peers + of_members + OTHER_FILES;
        self.limit.saturating_sub(reserved).max(self.limit / CLIENT_SHARE_DIVISOR)
    }

    /// The client connection limit of a node with `replicas` of data groups in a cluster of `members`.
    pub fn connections_max(self, members: usize, replicas: usize) -> usize {
        let kept = self.unreserved(1, 0).min(CONNECTIONS_KEPT);
        let left = self.unreserved(members as u64, replicas as u64).max(kept);
        usize::try_from(left).unwrap_or(usize::MAX).min(connections_wanted())
    }

    /// Adapts the connection limit of `server` to the catalog, and warns whenever it falls.
    pub async fn follow(self, node: NodeId, view: ViewWatch, server: Arc<HttpServer>) {
        let allowed = |view: &ClusterView| {
            let hosted = view.map.data_groups().flat_map(|group| &group.replicas).filter(|own| own.node == node);
            self.connections_max(view.map.nodes().count(), hosted.count())
        };
        let mut previous = connections_wanted();
        loop {
            let connections = allowed(&*view.wait(|view| allowed(view) != previous).await);
            server.set_connections_max(connections);
            if connections < previous {
                tracing::warn!(
                    limit = self.limit,
                    connections,
                    "the open file limit allows few client connections: raise the hard limit"
                );
            }
            previous = connections;
        }
    }
}

fn connections_wanted() -> usize {
    HttpLimits::default().connections_max
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::EXAMPLE;
    use std::path::Path;

    fn member(limit: u64) -> OpenFiles {
        let config = NodeConfig::from_toml(Path::new("node.toml"), EXAMPLE).expect("the example");
        OpenFiles::within(limit, &NodeConfig { peer_listen: Some(config.listen), ..config })
    }

    #[test]
    fn a_small_cluster_allows_as_many_clients_as_release_0_2_0() {
        for members in 1..=9 {
            let allowed = [1_024, 4_096, 8_192, 16_384].map(|limit| member(limit).connections_max(members, 6));
            assert_eq!(allowed, [128, 1_552, 5_648, 10_000]);
        }
    }

    #[test]
    fn further_members_and_replicas_take_files_from_the_clients() {
        assert_eq!(member(8_192).connections_max(10, 6), 5_648 - 20);
        assert_eq!(member(8_192).connections_max(3, 7), 5_648 - 144);
        let allowed = [1_024, 4_096, 16_384].map(|limit| member(limit).connections_max(200, 32));
        assert_eq!(allowed, [128, 1_000, 6_276]);
    }

    #[test]
    fn stores_get_only_the_files_that_the_clients_of_a_large_cluster_cannot_use() {
        assert_eq!(member(16_384).table_files, 128);
        for (limit, table_files) in [(24_000, 245), (32_768, 384), (u64::MAX, 384)] {
            assert_eq!(member(limit).table_files, table_files);
            assert_eq!(member(limit).connections_max(200, 32), 10_000);
        }
    }
}
