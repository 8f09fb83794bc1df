//! Roles in registrations and rows. `placement.rs` has their effect on plans.

use super::world::*;
use crate::*;
use anabranch_types::*;

#[test]
fn roles_are_read_in_any_letter_case_and_an_unknown_one_is_named() {
    assert_eq!(" Storage ".parse(), Ok(NodeRole::Storage));
    let error = "store".parse::<NodeRole>().expect_err("no such role").to_string();
    assert_eq!(error, "unknown role \"store\": the roles are gateway, metadata and storage");
    assert_eq!((NodeRoles::new([]), NodeRoles::from_bits(8)), (None, None));
}

#[test]
fn a_node_with_fewer_roles_joins_only_once_every_member_knows_roles() {
    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 9, ..bootstrap(1) }).expect("the first bootstrap");
    let gateway = RegisterNodeWithRoles { node: register(12), roles: roles(&[NodeRole::Gateway]) };
    assert_eq!(world.apply(gateway.clone()), Err(RegisterNodeError::ClusterLevel { cluster: 9, needed: 10 }));
    let Node { id: node, incarnation, addresses, .. } = world.node(1);
    world.apply(UpdateNode { node, incarnation, addresses, feature_level: 10 }).expect("an upgrade");
    assert_eq!(world.apply(gateway), Ok(NodeRegistered { node: NodeId(2) }));
    assert!(world.node(2).roles.is_gateway_only());
}

#[test]
fn the_last_active_node_of_a_role_stays_active() {
    let mut world = World::of_nodes(3);
    world.set_roles(1, roles(&[NodeRole::Metadata]));
    world.set_roles(2, roles(&[NodeRole::Storage]));
    world.set_roles(3, roles(&[NodeRole::Gateway]));
    for node in [1, 2] {
        let last = SetNodeStateError::LastActive { node: NodeId(node) };
        assert_eq!(world.set_state(node, NodeState::Decommissioning), Err(last));
    }
    world.set_state(3, NodeState::Decommissioning).expect("a cluster needs no gateway");
}

#[test]
fn the_last_voter_of_the_catalog_is_not_demoted() {
    let mut world = World::of_nodes(2);
    let (group, replica) = (GroupId::METADATA, Catalog::FIRST_METADATA_REPLICA);
    assert_eq!(world.apply(DemoteReplica { replica }), Err(RemoveReplicaError::LastMember { group, replica }));
}
