//! The addresses of other nodes, from the catalog and from their own announcements.

use crate::view::ViewWatch;
use anabranch_types::{Incarnation, NodeId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Maximum announcements kept for nodes that the catalog does not know yet.
const ANNOUNCED_MAX: usize = 64;

/// One node, as others reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    /// The `host:port` of its peer listener. Empty if it has none.
    pub address: String,
    /// The incarnation of its data directory.
    pub incarnation: Incarnation,
}

/// Looks up nodes. Consulted on every call, so changes apply at once. Must not block.
pub trait Peers: Send + Sync + 'static {
    /// The node's address in this node's catalog, or `None` if it is unknown or fenced.
    fn peer(&self, node: NodeId) -> Option<PeerAddress>;

    /// Whether an unknown node may have joined after this node's view of the catalog. False for a removed node, because
    /// ids increase and are never reused.
    fn may_be_new(&self, node: NodeId) -> bool;

    /// The number of nodes in this node's catalog. Each raises the limit of connections.
    fn member_count(&self) -> usize {
        0
    }

    /// As [`crate::ClusterView::is_below_floor`].
    fn is_below_floor(&self) -> bool {
        false
    }

    /// Records the address that an authenticated caller announced.
    fn record_address(&self, _node: NodeId, _at: PeerAddress) {}

    /// Records that a member of another cluster called from `origin` with the right secret. For a node without a
    /// cluster, that is a member of any cluster.
    fn record_foreign_call(&self, _origin: IpAddr) {}

    /// The address to connect to: the last one announced, or else that of [`Peers::peer`].
    fn dial_address(&self, node: NodeId) -> Option<PeerAddress> {
        self.peer(node)
    }
}

impl Peers for ViewWatch {
    fn peer(&self, node: NodeId) -> Option<PeerAddress> {
        let view = self.load();
        let node = view.map.node(node).filter(|_| !view.map.is_fenced(node))?;
        Some(PeerAddress { address: node.addresses.peer().to_owned(), incarnation: node.incarnation })
    }

    fn may_be_new(&self, node: NodeId) -> bool {
        node >= self.load().map.next_node()
    }

    fn member_count(&self) -> usize {
        self.load().map.nodes().count()
    }
}

/// The nodes of the catalog, overridden by the addresses that callers have announced.
///
/// The catalog alone is not enough in two cases. A new node may have to fetch the catalog as a snapshot from a node
/// that it does not know yet. And if all nodes moved while they were down, no majority can form to record their new
/// addresses.
pub struct KnownPeers {
    view: ViewWatch,
    announced: Mutex<BTreeMap<NodeId, Announcement>>,
    callers: Mutex<BTreeSet<NodeId>>,
}

/// An address that a node announced. It is valid until the node's catalog entry changes, because that entry is then at
/// least as recent. Only one process can announce for a node, because it must hold the data directory's lock.
struct Announcement {
    at: PeerAddress,
    /// The catalog's entry at the time of the announcement.
    catalog_address: Option<PeerAddress>,
}

impl KnownPeers {
    /// Starts without announcements.
    pub fn new(view: ViewWatch) -> Self {
        KnownPeers { view, announced: Mutex::default(), callers: Mutex::default() }
    }

    /// The nodes that have called this one since it started.
    pub fn callers(&self) -> BTreeSet<NodeId> {
        self.callers.lock().clone()
    }

    /// Whether the announcement is still valid. That of a removed node is not.
    fn is_current(&self, node: NodeId, announcement: &Announcement) -> bool {
        let known = self.peer(node);
        announcement.catalog_address == known && (known.is_some() || self.may_be_new(node))
    }
}

impl Peers for KnownPeers {
    fn is_below_floor(&self) -> bool {
        self.view.load().is_below_floor()
    }

    fn peer(&self, node: NodeId) -> Option<PeerAddress> {
        self.view.peer(node)
    }

    fn may_be_new(&self, node: NodeId) -> bool {
        self.view.may_be_new(node)
    }

    fn member_count(&self) -> usize {
        self.view.member_count()
    }

    fn record_address(&self, node: NodeId, at: PeerAddress) {
        self.callers.lock().insert(node);
        let catalog_address = self.peer(node);
        let mut announced = self.announced.lock();
        if catalog_address.as_ref() == Some(&at) {
            announced.remove(&node);
            return;
        }
        announced.retain(|known, announcement| self.is_current(*known, announcement));
        if catalog_address.is_some() || announced.len() < ANNOUNCED_MAX || announced.contains_key(&node) {
            announced.insert(node, Announcement { at, catalog_address });
        }
    }

    fn dial_address(&self, node: NodeId) -> Option<PeerAddress> {
        let mut announced = self.announced.lock();
        if let Some(announcement) = announced.get(&node) {
            if self.is_current(node, announcement) {
                return Some(announcement.at.clone());
            }
            // Remove it, so that it does not become valid again if the node returns to its old address.
            announced.remove(&node);
        }
        drop(announced);
        self.peer(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::ClusterView;
    use anabranch_catalog::{
        Bootstrap, Catalog, Command, FEATURE_LEVEL, NodeAddresses, NodeState, RegisterNode, RemoveNode, RemoveReplica,
        ReplicaLeft, SetNodeState, TokenSecret, UpdateNode,
    };
    use anabranch_types::{ClusterId, GroupId, Timestamp};
    use std::sync::Arc;

    fn apply<C: Command>(catalog: &mut Catalog, command: C) {
        let outcome = catalog.apply(catalog.changed_at() + 1, &command.encode(), &mut Vec::new());
        let outcome = C::decode_outcome(&outcome.expect("of this build")).expect("its outcome");
        assert!(outcome.is_ok(), "the command is accepted");
    }

    fn addresses(host: u8) -> NodeAddresses {
        NodeAddresses::new(&format!("10.0.0.{host}:4600"), "").expect("valid")
    }

    /// The catalog of a single-node cluster at the first address.
    fn founded() -> Catalog {
        let mut catalog = Catalog::default();
        apply(
            &mut catalog,
            Bootstrap {
                cluster: ClusterId(7),
                node: NodeId(1),
                incarnation: Incarnation(11),
                addresses: addresses(1),
                feature_level: FEATURE_LEVEL,
                data_groups: 1,
                token_secret: TokenSecret::new([1; 32]),
                now: Timestamp::from_millis(1),
            },
        );
        catalog
    }

    fn view(catalog: &Catalog) -> ClusterView {
        ClusterView { map: catalog.shard_map(), keys: None, feature_level: 0 }
    }

    #[test]
    fn an_announced_address_is_used_until_the_catalog_entry_changes() {
        let (mut catalog, node, incarnation) = (founded(), NodeId(1), Incarnation(11));
        let peers = KnownPeers::new(ViewWatch::new(view(&catalog)));
        let at = |host: u8| PeerAddress { address: addresses(host).peer().to_owned(), incarnation };
        peers.record_address(node, at(2));
        assert_eq!((peers.dial_address(node), peers.peer(node)), (Some(at(2)), Some(at(1))), "it has moved");
        // The announced address, then another one, then the original.
        for host in [2, 3, 1] {
            let (addresses, feature_level) = (addresses(host), FEATURE_LEVEL);
            apply(&mut catalog, UpdateNode { node, incarnation, addresses, feature_level });
            peers.view.publish(view(&catalog));
            assert_eq!(peers.dial_address(node), Some(at(host)));
        }
        peers.record_address(node, at(2));
        peers.record_address(node, at(1));
        assert_eq!(peers.dial_address(node), Some(at(1)), "it returned before the move was recorded");
    }

    #[test]
    fn a_removed_node_is_not_mistaken_for_a_new_one() {
        let (mut catalog, node, incarnation) = (founded(), NodeId(2), Incarnation(12));
        let now = Timestamp::from_millis(1);
        let peers = ViewWatch::new(view(&catalog));
        assert!(peers.may_be_new(node), "it has not been heard of");

        apply(&mut catalog, RegisterNode { incarnation, addresses: addresses(2), feature_level: FEATURE_LEVEL, now });
        apply(&mut catalog, SetNodeState { node, incarnation, state: NodeState::Decommissioning });
        let map = catalog.shard_map();
        let group = GroupId::METADATA;
        let observer = map.group(group).and_then(|group| group.replica_on(node)).expect("each node has one");
        apply(&mut catalog, RemoveReplica { group, replica: observer.id });
        apply(&mut catalog, ReplicaLeft { group, replica: observer.id });
        apply(&mut catalog, RemoveNode { node });
        peers.publish(view(&catalog));
        assert!(!peers.may_be_new(node), "it was removed");
        assert!(peers.may_be_new(NodeId(3)));
    }

    #[test]
    fn a_node_without_a_catalog_can_call_back_an_unknown_caller() {
        let peers = KnownPeers::new(ViewWatch::new(ClusterView { map: Arc::default(), keys: None, feature_level: 0 }));
        assert_eq!(peers.dial_address(NodeId(1)), None);
        let at = |port: u16| PeerAddress { address: format!("127.0.0.1:{port}"), incarnation: Incarnation(7) };
        peers.record_address(NodeId(1), at(1));
        peers.record_address(NodeId(1), at(2));
        assert_eq!(peers.dial_address(NodeId(1)), Some(at(2)), "where it is now");
        assert_eq!(peers.peer(NodeId(1)), None, "an announcement grants no membership");
        for node in 2..1_000 {
            peers.record_address(NodeId(node), at(3));
        }
        assert_eq!(peers.announced.lock().len(), ANNOUNCED_MAX);
    }
}
