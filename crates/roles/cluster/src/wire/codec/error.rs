//! [`NodeError`] and budgets.

use super::{CodecError, counter_in, needed, span_in, span_out};
use crate::error::{Cause, NodeError};
use anabranch_limiter::Bucket;
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{GroupId, NodeId};
use proto::node_error::Kind;

pub(in crate::wire) fn error_out(error: NodeError) -> proto::NodeError {
    let readable_from = if let NodeError::CorruptRecords { next, .. } = error { Some(next.bits()) } else { None };
    let kind = match error {
        NodeError::NotLeader { group, leader } => {
            Kind::NotLeader(proto::NotLeader { group: group.0, leader: leader.map(|node| node.0) })
        }
        NodeError::Unknown { reason } => Kind::Unknown(reason),
        NodeError::Unavailable(cause) => Kind::Unavailable(cause.to_string()),
        NodeError::NoSuchShard { group } => Kind::NoSuchShard(group.0),
        NodeError::Moved { group } => Kind::Moved(group.0),
        NodeError::Throttled { bucket, retry_after } => Kind::Throttled(throttled_out(bucket, retry_after)),
        NodeError::SubscriptionInUse { retry_after } => Kind::SubscriptionInUse(span_out(retry_after)),
        NodeError::SubscriptionTakenOver => Kind::SubscriptionTakenOver(proto::Empty {}),
        NodeError::Corrupt { reason } | NodeError::CorruptRecords { reason, .. } => Kind::Damaged(reason),
    };
    proto::NodeError { kind: Some(kind), readable_from }
}

pub(in crate::wire) fn error_in(error: proto::NodeError) -> Result<NodeError, CodecError> {
    Ok(match needed(error.kind, "error kind")? {
        Kind::NotLeader(proto::NotLeader { group, leader }) => {
            NodeError::NotLeader { group: GroupId(group), leader: leader.map(NodeId) }
        }
        Kind::Unknown(reason) => NodeError::Unknown { reason },
        Kind::Unavailable(reason) => NodeError::Unavailable(cause_in(reason)),
        Kind::NoSuchShard(group) => NodeError::NoSuchShard { group: GroupId(group) },
        Kind::Moved(group) => NodeError::Moved { group: GroupId(group) },
        Kind::Throttled(throttled) => {
            let (bucket, retry_after) = throttled_in(throttled)?;
            NodeError::Throttled { bucket, retry_after }
        }
        Kind::SubscriptionInUse(retry_after) => {
            NodeError::SubscriptionInUse { retry_after: span_in(Some(retry_after), "retry after")? }
        }
        Kind::SubscriptionTakenOver(proto::Empty {}) => NodeError::SubscriptionTakenOver,
        Kind::Damaged(reason) => match error.readable_from {
            Some(next) => NodeError::CorruptRecords { next: counter_in(next, "readable from")?, reason },
            None => NodeError::Corrupt { reason },
        },
    })
}

/// Nodes of 0.7.0 send and compare only these texts.
fn cause_in(message: String) -> Cause {
    use Cause::{Fetching, Forming, NoGroup, NoMemory, Overloaded, PlaintextRejected, StaleRouting, TablesBusy};
    if let Some(details) = message.strip_prefix(&Cause::UnreadableObject(String::new()).to_string()) {
        return Cause::UnreadableObject(details.to_owned());
    }
    if ["the disk is nearly full", "the log is full"].iter().any(|start| message.starts_with(start)) {
        return Cause::Full(message);
    }
    let known = [Overloaded, Fetching, PlaintextRejected, StaleRouting, TablesBusy, NoGroup, NoMemory, Forming];
    known.into_iter().find(|cause| cause.to_string() == message).unwrap_or(Cause::Other(message))
}

/// Flattens a decoded reply. An invalid reply leaves the outcome unknown.
pub(in crate::wire) fn replied<T>(reply: Result<Result<T, NodeError>, CodecError>) -> Result<T, NodeError> {
    reply.unwrap_or_else(|error| Err(NodeError::Unknown { reason: format!("invalid reply: {error}") }))
}

pub(super) fn throttled_out(bucket: Bucket, retry_after: std::time::Duration) -> proto::Throttled {
    proto::Throttled {
        bucket: bucket_out(bucket).into(),
        retry_after: Some(span_out(retry_after)),
        is_disk_busy: bucket == Bucket::DiskReads,
    }
}

pub(super) fn throttled_in(throttled: proto::Throttled) -> Result<(Bucket, std::time::Duration), CodecError> {
    let bucket = if throttled.is_disk_busy { Bucket::DiskReads } else { bucket_in(throttled.bucket)? };
    Ok((bucket, span_in(throttled.retry_after, "retry after")?))
}

fn bucket_out(bucket: Bucket) -> proto::Bucket {
    match bucket {
        Bucket::WriteBytes => proto::Bucket::WriteBytes,
        Bucket::WriteRecords => proto::Bucket::WriteRecords,
        Bucket::ReadBytes | Bucket::DiskReads => proto::Bucket::ReadBytes,
        Bucket::ReadCalls => proto::Bucket::ReadCalls,
    }
}

fn bucket_in(bucket: i32) -> Result<Bucket, CodecError> {
    match proto::Bucket::try_from(bucket) {
        Ok(proto::Bucket::WriteBytes) => Ok(Bucket::WriteBytes),
        Ok(proto::Bucket::WriteRecords) => Ok(Bucket::WriteRecords),
        Ok(proto::Bucket::ReadBytes) => Ok(Bucket::ReadBytes),
        Ok(proto::Bucket::ReadCalls) => Ok(Bucket::ReadCalls),
        Ok(proto::Bucket::Unspecified) | Err(_) => {
            Err(CodecError::invalid("bucket", format!("unknown bucket {bucket}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_travels_as_the_message_that_version_0_3_0_sends_and_compares() {
        let fixture = [
            (Cause::Overloaded, "the shard's replication group is getting more writes than it can replicate"),
            (Cause::Fetching, "the records are still being fetched from the tier"),
            (Cause::UnreadableObject("a/b: gone".into()), "an object of the tier is missing or corrupt: a/b: gone"),
            (Cause::PlaintextRejected, "the nodes do not agree yet on whether the stream is encrypted"),
            (Cause::StaleRouting, "this node has not yet seen the stream's latest settings"),
            (Cause::TablesBusy, "too many expensive table requests are waiting"),
            (Cause::NoGroup, "every data group has lost its majority: see `anabranch health`"),
            (
                Cause::Forming,
                "the new cluster has not replicated its groups yet, which needs the nodes of `cluster.nodes` to run",
            ),
            (Cause::NoMemory, "the node's memory budget for requests is exhausted"),
            (Cause::Other("the disk is full".into()), "the disk is full"),
        ];
        for (cause, message) in fixture {
            let sent = proto::NodeError { kind: Some(Kind::Unavailable(message.to_owned())), readable_from: None };
            assert_eq!(error_out(NodeError::Unavailable(cause.clone())), sent);
            assert!(matches!(error_in(sent), Ok(NodeError::Unavailable(received)) if received == cause), "{cause:?}");
        }
    }
}
