//! The lookups and checks that commands share.
//!
//! Each failure is a small struct, which `?` converts to a variant of the command's own error. `command_errors!`
//! defines and documents those variants.

use crate::apply::Apply;
use crate::catalog::Catalog;
use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::cluster::node::{Node, NodeState};
use crate::command::Command;
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::shard_map::ShardMap;
use crate::stream::{Stream, StreamMap, StreamStatus};
use anabranch_types::{GroupId, Incarnation, NodeId, ReplicaId, StreamUid};
use std::sync::Arc;

pub(crate) struct NotBootstrapped;

pub(crate) struct BelowLevel {
    pub cluster: u16,
    pub needed: u16,
}

pub(crate) struct NoStream {
    pub uid: StreamUid,
}

pub(crate) struct WrongStatus {
    pub status: StreamStatus,
}

pub(crate) struct Deleting {
    pub uid: StreamUid,
}

pub(crate) struct NoGroup {
    pub group: GroupId,
}

pub(crate) struct NoReplica {
    pub group: GroupId,
    pub replica: ReplicaId,
}

pub(crate) struct NoNode {
    pub node: NodeId,
}

pub(crate) struct WrongIncarnation {
    pub node: NodeId,
    pub registered: Incarnation,
}

pub(crate) struct NotActive {
    pub node: NodeId,
    pub state: NodeState,
}

pub(crate) struct Changing {
    pub replica: ReplicaId,
}

pub(crate) struct Splitting {
    pub group: GroupId,
}

/// A command that is rejected until the cluster is bootstrapped and every node supports it (D15).
pub(crate) trait Gated: Command<Error: From<NotBootstrapped> + From<BelowLevel>> {
    /// The command's effect, as in [`Apply::apply`].
    fn change(self, edit: &mut Edit<'_>) -> Result<Self::Output, Self::Error>;
}

impl<C: Gated> Apply for C {
    fn apply(self, edit: &mut Edit<'_>) -> Result<C::Output, C::Error> {
        let cluster = edit.catalog().cluster().ok_or(NotBootstrapped)?.feature_level;
        let needed = C::KIND.level();
        if cluster < needed {
            return Err(BelowLevel { cluster, needed }.into());
        }
        self.change(edit)
    }
}

pub(crate) fn find_stream(catalog: &Catalog, uid: StreamUid) -> Result<Arc<StreamMap>, NoStream> {
    catalog.map.stream(uid).cloned().ok_or(NoStream { uid })
}

pub(crate) fn check_stream_active(stream: &Stream) -> Result<(), WrongStatus> {
    if stream.status == StreamStatus::Active { Ok(()) } else { Err(WrongStatus { status: stream.status }) }
}

/// Checks that the stream accepts reads and writes, which it also does while it is updating.
pub(crate) fn check_stream_serving(stream: &Stream) -> Result<(), WrongStatus> {
    match stream.status {
        StreamStatus::Active | StreamStatus::Updating => Ok(()),
        status @ (StreamStatus::Creating | StreamStatus::Deleting) => Err(WrongStatus { status }),
    }
}

pub(crate) fn check_not_deleting(stream: &Stream) -> Result<(), Deleting> {
    if stream.status == StreamStatus::Deleting { Err(Deleting { uid: stream.uid }) } else { Ok(()) }
}

pub(crate) fn find_group(map: &ShardMap, group: GroupId) -> Result<&Group, NoGroup> {
    map.group(group).ok_or(NoGroup { group })
}

pub(crate) fn find_node(map: &ShardMap, node: NodeId) -> Result<&Node, NoNode> {
    map.node(node).ok_or(NoNode { node })
}

/// Checks that the command refers to this node, and not to another with the same id.
pub(crate) fn check_incarnation(node: &Node, expected: Incarnation) -> Result<(), WrongIncarnation> {
    let registered = node.incarnation;
    if registered == expected { Ok(()) } else { Err(WrongIncarnation { node: node.id, registered }) }
}

/// Checks that the node may receive new replicas or votes.
pub(crate) fn check_active(node: &Node) -> Result<(), NotActive> {
    let state = node.state;
    if state == NodeState::Active { Ok(()) } else { Err(NotActive { node: node.id, state }) }
}

/// Checks that no membership change of the group is in progress.
pub(crate) fn check_settled(group: &Group) -> Result<(), Changing> {
    group.changing().map_or(Ok(()), |changing| Err(Changing { replica: changing.id }))
}

/// Checks that the group has no pending split, which needs a copy from each of its members.
pub(crate) fn check_not_splitting(map: &ShardMap, group: GroupId) -> Result<(), Splitting> {
    map.split_of(group).map_or(Ok(()), |_| Err(Splitting { group }))
}

/// A replica with its group and node.
pub(crate) struct Found<'a> {
    pub group: &'a Group,
    pub replica: &'a Replica,
    pub node: &'a Node,
}

/// Moves a replica to the state that `next` returns. For a repeated command, `next` returns the current state.
pub(crate) fn transition_replica<E: From<NoGroup> + From<NoReplica>>(
    edit: &mut Edit<'_>,
    group: GroupId,
    replica: ReplicaId,
    next: impl FnOnce(Found<'_>) -> Result<ReplicaState, E>,
) -> Result<Recorded, E> {
    let map = edit.catalog().shard_map();
    let group = find_group(&map, group)?;
    let replica = group.replica(replica).ok_or(NoReplica { group: group.id, replica })?;
    let node = map.node(replica.node).expect("check(): a replica's node is a member");
    let state = next(Found { group, replica, node })?;
    if state != replica.state {
        edit.set_replica_state(group, replica.id, state);
    }
    Ok(edit.recorded())
}
