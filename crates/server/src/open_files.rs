//! Divides the process's open file limit between clients and the node. The node exits if its log or a store hits the
//! limit.

use crate::config::NodeConfig;
use crate::node::QUOTA_BYTES_MAX;
use anabranch_catalog::REPLICAS_PER_NODE_MAX;
use anabranch_cluster::PeerOptions;
use anabranch_http::HttpLimits;
use anabranch_store::StoreOptions;
use rustix::process::{Resource, getrlimit};

/// The data groups per node in a cluster of three or more, regardless of `groups`: two groups per node with three
/// replicas each. Source: docs/internals/adr/0007-membership.md.
const GROUPS_MIN: u32 = 6;
/// The limit for clients is fixed at startup, so files are reserved for a cluster that grows to this size.
const NODES_RESERVED: u64 = 200;
/// A store's open files other than SSTs: its MANIFEST, the scrub's file and files being written.
const STORE_NON_TABLE_FILES: u64 = 16;
/// Outgoing peer connections, snapshot transfers, listeners and the rest.
const OTHER_FILES: u64 = 256;
/// Clients always get at least this share, because stores rarely open all the files that they may.
const CLIENT_SHARE_DIVISOR: u64 = 8;
/// A lower connection limit is logged as a warning.
const CONNECTIONS_FEW: usize = 1_000;

/// The SST files of a store's open buckets, one per retention class, and of one that a reader replays. RocksDB opens a
/// file in order to skip it, so with fewer a read can reopen files that it does not need.
const STORE_TABLE_FILES_AMPLE: u32 = 384;

/// Returns how many SST files each store may keep open. Stores share the files that clients cannot use.
pub(crate) fn table_files_max(config: &NodeConfig) -> u32 {
    table_files_within(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX), config)
}

fn table_files_within(limit: u64, config: &NodeConfig) -> u32 {
    let spare = left_for_clients(limit, config).saturating_sub(HttpLimits::default().connections_max);
    let stores = config.groups.max(REPLICAS_PER_NODE_MAX) + 1;
    let more = u32::try_from(spare).unwrap_or(u32::MAX) / stores;
    (StoreOptions::default().open_files_max + more).min(STORE_TABLE_FILES_AMPLE)
}

/// Returns the client connection limit: `wanted`, or less if the open file limit requires it.
pub(crate) fn connections_max(config: &NodeConfig, wanted: usize) -> usize {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return wanted };
    let connections = left_for_clients(limit, config).min(wanted);
    if connections < CONNECTIONS_FEW {
        tracing::warn!(limit, connections, "the open file limit allows few client connections: raise the hard limit");
    }
    connections
}

fn left_for_clients(limit: u64, config: &NodeConfig) -> usize {
    let stores = u64::from(config.groups.max(GROUPS_MIN)) + 1;
    let of_store = u64::from(StoreOptions::default().open_files_max) + STORE_NON_TABLE_FILES;
    let of_log = config.log.quota_bytes.unwrap_or(QUOTA_BYTES_MAX) / config.log.segment_bytes;
    // Peers may have as many connections without an RPC yet as with one.
    let of_peers = 2 * PeerOptions::default().connections_max as u64;
    let own = stores * of_store + of_log + of_peers + OTHER_FILES;
    let left = limit.saturating_sub(own).max(limit / CLIENT_SHARE_DIVISOR);

    let further_stores = (REPLICAS_PER_NODE_MAX as u64 + 1).saturating_sub(stores);
    let members = if config.peer_listen.is_some() { NODES_RESERVED } else { 0 };
    let in_and_out = 2 * PeerOptions::CONNECTIONS_PER_MEMBER as u64;
    let for_growth = further_stores * of_store + members * in_and_out;
    // Growth may never come, so it does not take the last connections of a node with a low limit.
    let spare = left.saturating_sub(CONNECTIONS_FEW as u64);
    usize::try_from(left - for_growth.min(spare)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::EXAMPLE;
    use std::path::Path;

    #[test]
    fn clients_get_the_files_that_the_node_does_not_need() {
        let config = NodeConfig::from_toml(Path::new("node.toml"), EXAMPLE).expect("the example");
        let left = [1_024, 4_096, 65_536].map(|limit| left_for_clients(limit, &config));
        assert_eq!(left, [128, 1_000, 59_248]);
        let member = NodeConfig { peer_listen: Some(config.listen), ..config.clone() };
        assert_eq!([16_384, 32_768].map(|limit| left_for_clients(limit, &member)), [6_096, 22_480]);
        assert_eq!(
            [16_384, 24_000, 32_768, u64::MAX].map(|limit| table_files_within(limit, &member)),
            [128, 240, 384, 384]
        );
        let of_many_groups = left_for_clients(65_536, &NodeConfig { groups: 106, ..config });
        assert_eq!(of_many_groups, 62_992 - 100 * 144);
    }
}
