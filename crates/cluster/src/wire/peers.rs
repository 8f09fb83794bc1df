//! Who the other nodes are and where they listen, as the catalog knows it and as they say themselves.

use crate::view::ViewWatch;
use anabranch_types::{Incarnation, NodeId};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Nodes that are remembered although the catalog does not know them yet.
const ANNOUNCED_MAX: usize = 64;

/// One node, as others reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    /// `host:port` of its listener for nodes; empty when it has none.
    pub address: String,
    /// Of its directory.
    pub incarnation: Incarnation,
}

/// Looks nodes up. Asked at every call, so that what it says holds at once; it must not block.
pub trait Peers: Send + Sync + 'static {
    /// The node of that id; none when the cluster has no such node, as far as this one knows.
    fn peer(&self, node: NodeId) -> Option<PeerAddress>;

    /// Whether an unknown node may be one that joined after what this node knows of the catalog. Ids grow
    /// and are never used again, so that a node that was removed is none.
    fn may_be_new(&self, node: NodeId) -> bool;

    /// A node has called, has proved who it is, and says that it listens there.
    fn record_address(&self, _node: NodeId, _at: PeerAddress) {}

    /// Where to call the node: where it said last that it listens, or as [`Peers::peer`] says.
    fn dial_address(&self, node: NodeId) -> Option<PeerAddress> {
        self.peer(node)
    }
}

impl Peers for ViewWatch {
    fn peer(&self, node: NodeId) -> Option<PeerAddress> {
        let view = self.load();
        let node = view.map.node(node)?;
        Some(PeerAddress { address: node.addresses.peer().to_owned(), incarnation: node.incarnation })
    }

    fn may_be_new(&self, node: NodeId) -> bool {
        node >= self.load().map.next_node()
    }
}

/// The nodes of the catalog as this node sees it, and where those are that have called from elsewhere.
///
/// A node that has just joined has no catalog. The catalog's leader brings it; where the log no longer
/// reaches back to its beginning it comes as a snapshot, which the new node has to pull: from a node
/// that only the catalog would tell it of. And nodes that have all moved while they were down have catalogs
/// that lead nowhere, and no majority that could record where they are.
pub struct KnownPeers {
    view: ViewWatch,
    announced: Mutex<BTreeMap<NodeId, Announcement>>,
}

/// What a node has said of itself. It counts until the catalog says something new of the node, which is the same or
/// newer. No two processes say it of one node: they would need its directory, which the first has locked.
struct Announcement {
    at: PeerAddress,
    /// What the catalog said of it then.
    catalog_address: Option<PeerAddress>,
}

impl KnownPeers {
    /// Nobody has called yet.
    pub fn new(view: ViewWatch) -> Self {
        KnownPeers { view, announced: Mutex::default() }
    }

    /// Whether the claim counts still. An id that was removed is nobody's.
    fn is_current(&self, node: NodeId, announcement: &Announcement) -> bool {
        let known = self.peer(node);
        announcement.catalog_address == known && (known.is_some() || self.may_be_new(node))
    }
}

impl Peers for KnownPeers {
    fn peer(&self, node: NodeId) -> Option<PeerAddress> {
        self.view.peer(node)
    }

    fn may_be_new(&self, node: NodeId) -> bool {
        self.view.may_be_new(node)
    }

    fn record_address(&self, node: NodeId, at: PeerAddress) {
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
            // The node may come back to where it was before: an old claim must not count again.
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
        assert!(outcome.is_ok(), "nothing is refused here");
    }

    fn addresses(host: u8) -> NodeAddresses {
        NodeAddresses::new(&format!("10.0.0.{host}:4600"), "").expect("valid")
    }

    /// Of a cluster of one node, at the first address.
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
    fn a_node_is_called_where_it_said_last_until_the_catalog_says_something_new() {
        let (mut catalog, node, incarnation) = (founded(), NodeId(1), Incarnation(11));
        let peers = KnownPeers::new(ViewWatch::new(view(&catalog)));
        let at = |host: u8| PeerAddress { address: addresses(host).peer().to_owned(), incarnation };
        peers.record_address(node, at(2));
        assert_eq!((peers.dial_address(node), peers.peer(node)), (Some(at(2)), Some(at(1))), "it has moved");
        // That, then another place, then where it was at first.
        for host in [2, 3, 1] {
            let (addresses, feature_level) = (addresses(host), FEATURE_LEVEL);
            apply(&mut catalog, UpdateNode { node, incarnation, addresses, feature_level });
            peers.view.publish(view(&catalog));
            assert_eq!(peers.dial_address(node), Some(at(host)));
        }
        peers.record_address(node, at(2));
        peers.record_address(node, at(1));
        assert_eq!(peers.dial_address(node), Some(at(1)), "it is back before anybody has recorded that it moved");
    }

    #[test]
    fn the_newest_node_is_not_taken_for_a_new_one_once_it_is_removed() {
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
    fn a_node_without_a_catalog_calls_back_whoever_has_called_but_does_not_know_it() {
        let peers = KnownPeers::new(ViewWatch::new(ClusterView { map: Arc::default(), keys: None, feature_level: 0 }));
        assert_eq!(peers.dial_address(NodeId(1)), None);
        let at = |port: u16| PeerAddress { address: format!("127.0.0.1:{port}"), incarnation: Incarnation(7) };
        peers.record_address(NodeId(1), at(1));
        peers.record_address(NodeId(1), at(2));
        assert_eq!(peers.dial_address(NodeId(1)), Some(at(2)), "where it is now");
        assert_eq!(peers.peer(NodeId(1)), None, "it may do no more than before");
        for node in 2..1_000 {
            peers.record_address(NodeId(node), at(3));
        }
        assert_eq!(peers.announced.lock().len(), ANNOUNCED_MAX);
    }
}
