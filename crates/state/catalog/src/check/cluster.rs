//! Invariants of nodes, groups and token keys.

use super::{Violation, ensure};
use crate::catalog::Catalog;
use crate::cluster::group::ReplicaState;
use crate::cluster::token_key::TokenKeys;
use anabranch_types::{Counter, GroupId};
use std::collections::BTreeSet;

pub(super) fn check(catalog: &Catalog) -> Result<(), Violation> {
    let Some(cluster) = &catalog.cluster else {
        return ensure(*catalog == Catalog::default(), "nothing exists before the bootstrap", || {
            format!("{} rows", catalog.rows().count())
        });
    };

    let version = catalog.map.version;
    let counters = &catalog.counters;
    ensure(version == counters.map_version, "the map has the counters' version", || {
        format!("{version} and {}", counters.map_version)
    })?;

    let keys = catalog.token_keys.as_ref();
    ensure(keys.is_some(), "a bootstrapped cluster has a token key", || cluster.id.to_string())?;
    keys.map_or(Ok(()), token_keys)?;

    nodes(catalog, cluster.feature_level)?;
    groups(catalog)
}

fn token_keys(keys: &TokenKeys) -> Result<(), Violation> {
    ensure(keys.current.id > 0, "token keys count from 1", || format!("key of {}", keys.current.created))?;
    let Some(previous) = &keys.previous else { return Ok(()) };
    ensure(previous.id > 0, "token keys count from 1", || format!("key of {}", previous.created))?;
    let follows = previous.id.checked_add(1) == Some(keys.current.id) && previous.created <= keys.current.created;
    ensure(follows, "the current token key follows the previous one", || {
        format!("key {} of {} after key {} of {}", keys.current.id, keys.current.created, previous.id, previous.created)
    })
}

fn nodes(catalog: &Catalog, feature_level: u16) -> Result<(), Violation> {
    let next = catalog.counters.next_node;
    let mut incarnations = BTreeSet::new();
    for node in catalog.map.nodes() {
        ensure(node.id.0 > 0 && node.id < next, "node ids are below their counter", || {
            format!("{} of {next}", node.id)
        })?;
        ensure(incarnations.insert(node.incarnation), "each node has its own incarnation (D14)", || {
            format!("node {} has {}", node.id, node.incarnation)
        })?;
        ensure(node.feature_level >= feature_level, "every node supports the cluster's feature level (D15)", || {
            format!("node {} has {}, the cluster {feature_level}", node.id, node.feature_level)
        })?;
    }

    ensure(feature_level > 0 && !incarnations.is_empty(), "a cluster has a node and a feature level", || {
        format!("{} nodes, feature level {feature_level}", incarnations.len())
    })
}

fn groups(catalog: &Catalog) -> Result<(), Violation> {
    let counters = &catalog.counters;
    let mut replicas = BTreeSet::new();
    let mut ids = BTreeSet::new();
    let children = catalog.map.splits().map(|split| &split.child);
    for group in catalog.map.groups().chain(children).chain(catalog.map.retired_groups()) {
        ensure(ids.insert(group.id), "group ids are unique", || format!("group {}", group.id))?;
        ensure(group.id < counters.next_group, "group ids are below their counter", || {
            format!("{} of {}", group.id, counters.next_group)
        })?;

        let needs_member = catalog.map.group(group.id).is_some();
        ensure(!needs_member || group.members().next().is_some(), "a group has a member", || {
            format!("group {}", group.id)
        })?;
        let changing: Vec<_> = group.replicas.iter().filter(|replica| replica.state.is_changing()).collect();
        ensure(changing.len() <= 1, "at most one replica of a group is joining or leaving", || {
            format!("replicas {changing:?} of group {}", group.id)
        })?;

        let mut nodes = BTreeSet::new();
        for replica in &group.replicas {
            let fresh = replicas.insert(replica.id) && replica.id < counters.next_replica;
            ensure(fresh, "replica ids are unique and below their counter", || {
                format!("replica {} of group {}, next {}", replica.id, group.id, counters.next_replica)
            })?;
            let placed = nodes.insert(replica.node) && catalog.map.node(replica.node).is_some();
            ensure(placed, "a group's replicas are on different nodes of the cluster", || {
                format!("replica {} of group {} on node {}", replica.id, group.id, replica.node)
            })?;
            let may_be = replica.state != ReplicaState::Observer || group.id == GroupId::METADATA;
            ensure(may_be, "only the metadata group has observers", || {
                format!("replica {} of group {}", replica.id, group.id)
            })?;
        }
    }

    replacements(catalog)?;
    observers(catalog)?;
    recoveries(catalog)?;

    if let Some(id) = catalog.map.coordination_group {
        let exists = id != GroupId::METADATA && catalog.map.group(id).is_some();
        ensure(exists, "the coordination group is a group of its own", || format!("group {id}"))?;
    }
    if let Some(id) = catalog.map.unwritten_group {
        let is_new = catalog.map.coordination_group == Some(id) && !catalog.map.is_replicated(id);
        ensure(is_new, "only a coordination group that lacks replicas is unwritten", || format!("group {id}"))?;
    }

    let has_both = catalog.map.group(GroupId::METADATA).is_some() && catalog.map.data_groups().next().is_some();
    ensure(has_both, "a cluster has the metadata group and a data group", || {
        format!("{} groups", catalog.map.groups().count())
    })
}

/// A replica that is being moved is a member, and its replacement is joining or has joined.
fn replacements(catalog: &Catalog) -> Result<(), Violation> {
    for group in catalog.map.groups() {
        let Some(moved) = group.replacement else { continue };
        let state = |id| group.replica(id).map(|replica| replica.state);
        let joins = matches!(state(moved.new), Some(ReplicaState::Joining | ReplicaState::Member));
        let is_sound = joins && moved.new != moved.old && state(moved.old) == Some(ReplicaState::Member);
        ensure(is_sound, "a moved replica is a member and has a replacement", || {
            format!("{moved:?} of group {}", group.id)
        })?;
    }
    Ok(())
}

fn recoveries(catalog: &Catalog) -> Result<(), Violation> {
    let map = &catalog.map;
    for (&group, own) in &map.recovery.groups {
        let has_group = group != GroupId::METADATA && map.group(group).is_some();
        let is_used = map.groups().any(|row| row.replica(own.replica).is_some());
        let has_replica_id = own.replica < catalog.counters.next_replica && !(is_used && map.is_halted(group));
        let has_generation = own.generation <= map.recovery.generation.min(Counter::GENERATION_MAX);
        ensure(has_group && has_replica_id && has_generation, "a recovery has a group and ids of its own", || {
            format!("{own:?} of group {group}")
        })?;
    }
    Ok(())
}

/// Every node that stays in the cluster has a replica of the metadata group.
fn observers(catalog: &Catalog) -> Result<(), Violation> {
    let Some(metadata) = catalog.map.group(GroupId::METADATA) else { return Ok(()) };
    for node in catalog.map.nodes().filter(|node| node.state.keeps_replicas()) {
        let own = metadata.replica_on(node.id).map(|replica| replica.state);
        let sees = own.is_some_and(|state| state != ReplicaState::Leaving);
        ensure(sees, "an active or draining node has a replica of the metadata group", || {
            format!("node {} is {:?}, its replica {own:?}", node.id, node.state)
        })?;
    }
    Ok(())
}
