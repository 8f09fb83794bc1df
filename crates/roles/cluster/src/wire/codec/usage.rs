//! Stored bytes and traffic.

use super::{CodecError, error_in, error_out, needed};
use crate::error::NodeError;
use crate::roles::reports::{NodeUsage, ReplicaUsage};
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::usage_reply::Outcome;
use anabranch_types::{GroupId, StreamUid};

pub(in crate::wire) fn usage_reply_out(reply: Result<NodeUsage, NodeError>) -> proto::UsageReply {
    let outcome = match reply {
        Ok(NodeUsage { free_bytes, replicas }) => {
            Outcome::Usage(proto::NodeUsage { free_bytes, replicas: replicas.into_iter().map(replica_out).collect() })
        }
        Err(error) => Outcome::Error(error_out(error)),
    };
    proto::UsageReply { outcome: Some(outcome) }
}

pub(in crate::wire) fn usage_reply_in(reply: proto::UsageReply) -> Result<Result<NodeUsage, NodeError>, CodecError> {
    Ok(match needed(reply.outcome, "outcome")? {
        Outcome::Usage(proto::NodeUsage { free_bytes, replicas }) => {
            Ok(NodeUsage { free_bytes, replicas: replicas.into_iter().map(replica_in).collect() })
        }
        Outcome::Error(error) => Err(error_in(error)?),
    })
}

fn replica_out(replica: ReplicaUsage) -> proto::ReplicaUsage {
    let ReplicaUsage { group, disk_bytes, traffic_bytes_per_second, streams } = replica;
    let streams = streams.into_iter().map(|(stream, bytes)| proto::StreamBytes { stream: stream.0, bytes }).collect();
    proto::ReplicaUsage { group: group.0, disk_bytes, traffic_bytes_per_second, streams }
}

fn replica_in(replica: proto::ReplicaUsage) -> ReplicaUsage {
    let proto::ReplicaUsage { group, disk_bytes, traffic_bytes_per_second, streams } = replica;
    let streams = streams.into_iter().map(|entry| (StreamUid(entry.stream), entry.bytes)).collect();
    ReplicaUsage { group: GroupId(group), disk_bytes, traffic_bytes_per_second, streams }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_usage_report_reads_back() {
        let streams = vec![(StreamUid(7), 1), (StreamUid(u64::MAX), 2)];
        let replica = ReplicaUsage { group: GroupId(3), disk_bytes: 4, traffic_bytes_per_second: 5, streams };
        for free_bytes in [None, Some(0), Some(6)] {
            let usage = NodeUsage { free_bytes, replicas: vec![replica.clone()] };
            assert_eq!(usage_reply_in(usage_reply_out(Ok(usage.clone()))).unwrap().unwrap(), usage);
        }
        assert!(usage_reply_in(proto::UsageReply { outcome: None }).is_err());
    }
}
