//! The process's limit of open files, and how clients and the node itself share it: a log or a store that meets the
//! limit ends the node.

use crate::config::NodeConfig;
use crate::node::QUOTA_BYTES_MAX;
use anabranch_cluster::PeerOptions;
use anabranch_store::StoreOptions;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Data groups that a node has in a cluster of three and more, whatever the first one was told. Source:
/// docs/internals/adr/0007-membership.md, two for each node, with three members each.
const GROUPS_MIN: u32 = 6;
/// What a store has open beside its tables: its manifest, its own log, what it is writing.
const STORE_NON_TABLE_FILES: u64 = 16;
/// Connections to other nodes, snapshots on their way, listeners, whatever else.
const OTHER_FILES: u64 = 256;
/// Clients get one part in so many in any case: hardly a store has all the tables open that it may.
const CLIENT_SHARE_DIVISOR: u64 = 8;
/// Fewer connections than this are warned of.
const CONNECTIONS_FEW: usize = 1_000;

/// Raises the soft limit to the hard one: shells and service managers hand out 1,024, which a
/// node of many groups and connections uses up.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return;
    }
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "the limit of open files stays at {:?}", limit.current);
    }
}

/// How many connections clients may have: `wanted`, or what the limit leaves them. Warns when that is little.
pub(crate) fn connections_max(config: &NodeConfig, wanted: usize) -> usize {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return wanted };
    let connections = left_for_clients(limit, config).min(wanted);
    if connections < CONNECTIONS_FEW {
        tracing::warn!(limit, connections, "few clients can connect: raise the hard limit of open files");
    }
    connections
}

fn left_for_clients(limit: u64, config: &NodeConfig) -> usize {
    let stores = u64::from(config.groups.max(GROUPS_MIN)) + 1;
    let of_store = u64::from(StoreOptions::default().open_files_max) + STORE_NON_TABLE_FILES;
    let of_log = QUOTA_BYTES_MAX / config.log.segment_bytes;
    // As many may have no call yet as have one.
    let of_peers = 2 * PeerOptions::default().connections_max as u64;
    let own = stores * of_store + of_log + of_peers + OTHER_FILES;
    let left = limit.saturating_sub(own).max(limit / CLIENT_SHARE_DIVISOR);
    usize::try_from(left).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::EXAMPLE;
    use std::path::Path;

    #[test]
    fn the_soft_limit_ends_where_the_hard_one_is() {
        raise_limit();
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current, limit.maximum);
    }

    #[test]
    fn clients_get_the_files_that_the_node_does_not_need() {
        let config = NodeConfig::from_toml(Path::new("node.toml"), EXAMPLE).expect("the example");
        let left = [1_024, 4_096, 65_536].map(|limit| left_for_clients(limit, &config));
        assert_eq!(left, [128, 1_680, 63_120]);
        let of_many_groups = left_for_clients(65_536, &NodeConfig { groups: 106, ..config });
        assert_eq!(of_many_groups, 63_120 - 100 * 144);
    }
}
