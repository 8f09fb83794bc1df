//! Proposes typed catalog commands.

use anabranch_catalog::{Command, CommandKind, UPGRADE_ADVICE, kind_of};
use anabranch_cluster::{NodeError, Writable};
use anabranch_consensus::{Group, ProposeError};
use anabranch_types::{GroupId, ReplicaId};
use bytes::Bytes;

/// Proposes `command` and returns the catalog's outcome.
///
/// # Errors
/// [`NodeError`] if it was not applied or its outcome is unknown. Retrying is safe, because catalog commands are
/// idempotent or carry a request id (I12).
pub(crate) async fn propose<C: Command>(group: &Group, command: &C) -> Result<Result<C::Output, C::Error>, NodeError> {
    decoded::<C>(&propose_encoded(group, C::KIND, command.encode()).await?)
}

pub(crate) fn decoded<C: Command>(outcome: &Bytes) -> Result<Result<C::Output, C::Error>, NodeError> {
    C::decode_outcome(outcome).map_err(|error| NodeError::Corrupt { reason: error.to_string() })
}

/// Proposes an already encoded command of this `kind`.
///
/// # Errors
/// As [`propose`].
pub(crate) async fn propose_encoded(group: &Group, kind: CommandKind, command: Bytes) -> Result<Bytes, NodeError> {
    let proposed =
        if kind.uses_log_reserve() { group.propose_freeing(command).await } else { group.propose(command).await };
    Ok(proposed.map_err(|error| not_applied(group, error))?.outcome)
}

fn not_applied(group: &Group, error: ProposeError) -> NodeError {
    match error {
        ProposeError::NotLeader { leader } => not_leader(group, leader),
        ProposeError::LogFull(full) => NodeError::full(full),
        ProposeError::Unknown { reason } => NodeError::Unknown { reason },
    }
}

/// Checks that `command` may enter the log, and returns its kind.
///
/// A command above the cluster's feature level would stop older nodes, even if the catalog rejected it (D15). Every
/// version supports level 1. Client commands that need space are also rejected while this node is not writable.
///
/// # Errors
/// [`NodeError::Unavailable`] until the upgrade is finished, or until the node is writable again.
pub(crate) fn check_gate(command: &Bytes, cluster_level: u16, writable: &Writable) -> Result<CommandKind, NodeError> {
    let kind = kind_of(command).map_err(|error| NodeError::Corrupt { reason: error.to_string() })?;
    if kind.waits_for_disk_space() {
        writable.check()?;
    }
    let needed = kind.level();
    if needed <= cluster_level.max(1) {
        return Ok(kind);
    }
    let reason =
        format!("the cluster is at feature level {cluster_level}, the command needs level {needed}: {UPGRADE_ADVICE}");
    Err(NodeError::unavailable(reason))
}

/// Fails fast on a follower.
///
/// # Errors
/// [`NodeError::NotLeader`].
pub(crate) fn check_leader(group: &Group) -> Result<(), NodeError> {
    if group.is_leader() { Ok(()) } else { Err(not_leader(group, group.status().leader)) }
}

pub(crate) fn not_leader(group: &Group, leader: Option<ReplicaId>) -> NodeError {
    let leader = leader.and_then(|leader| group.status().node_of(leader));
    NodeError::NotLeader { group: GroupId::METADATA, leader }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_catalog::{
        BeginDeleteStream, CreateGroup, FEATURE_LEVEL, RetentionDirection, SetRetention, UntagStream,
        UpdateMaxRecordSize,
    };
    use anabranch_types::{AccountId, NodeId, RequestId, StreamName, StreamUid, limits};
    use std::collections::BTreeSet;

    #[test]
    fn a_command_that_some_node_does_not_know_stays_out_of_the_log() {
        let check_gate = |command: &Bytes, level| check_gate(command, level, &Writable::new());
        let create = CreateGroup { node: NodeId(1), known: 4 }.encode();
        let rejection = check_gate(&create, 2).expect_err("of level 3").to_string();
        assert!(
            rejection.ends_with(&format!("feature level 2, the command needs level 3: {UPGRADE_ADVICE}")),
            "{rejection}"
        );
        assert!(check_gate(&create, 3).is_ok());
        let name = StreamName::new("orders").expect("valid");
        let delete = BeginDeleteStream { account: AccountId::DEFAULT, name }.encode();
        assert!(check_gate(&delete, 0).is_ok(), "every build knows it");
        assert!(check_gate(&Bytes::from_static(&[1, 250]), 3).is_err());
    }

    #[test]
    fn a_full_disk_blocks_client_commands_but_not_node_commands() {
        let writable = Writable::new();
        let untag = UntagStream { uid: StreamUid(1), keys: BTreeSet::new(), request: RequestId(1) }.encode();
        let create = CreateGroup { node: NodeId(1), known: 4 }.encode();
        assert!(check_gate(&untag, 6, &writable).is_ok());
        writable.reject("the disk is full".to_owned());
        let rejection = check_gate(&untag, 6, &writable).expect_err("from a client").to_string();
        assert_eq!(rejection, "not available: the disk is full");
        assert!(check_gate(&create, 6, &writable).is_ok());
        writable.allow();
        assert!(check_gate(&untag, 6, &writable).is_ok());
    }

    #[test]
    fn a_full_disk_allows_a_shorter_retention_but_not_a_larger_record_size() {
        let writable = Writable::new();
        writable.reject("the disk is full".to_owned());
        let (uid, request) = (StreamUid(1), RequestId(1));
        let (retention, direction) = (limits::RETENTION_DEFAULT, RetentionDirection::Decrease);
        let shorter = SetRetention { uid, retention, direction, request }.encode();
        let larger = UpdateMaxRecordSize { uid, max_record_bytes: limits::RECORD_BYTES_MAX, request }.encode();
        assert!(check_gate(&shorter, FEATURE_LEVEL, &writable).is_ok());
        assert!(check_gate(&larger, FEATURE_LEVEL, &writable).is_err());
    }
}
