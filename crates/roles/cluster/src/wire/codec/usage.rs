//! Stored bytes and traffic.

use super::replies;
use crate::roles::reports::{NodeUsage, ReplicaUsage, StoredShards, UsageDetail};
use anabranch_catalog::{GroupUsage, ShardUsage};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{GroupId, ShardId, StreamUid};
use std::time::Duration;

replies! {
    NodeUsage as UsageReply(usage_reply::Usage):
        |usage| proto::NodeUsage {
            free_bytes: usage.free_bytes,
            replicas: usage.replicas.into_iter().map(replica_out).collect(),
            shards: usage.shards.into_iter().map(shard_out).collect(),
        },
        |usage| NodeUsage {
            free_bytes: usage.free_bytes,
            replicas: usage.replicas.into_iter().map(replica_in).collect(),
            shards: usage.shards.into_iter().map(shard_in).collect(),
        };

    StoredShards as StoredBytesReply(stored_bytes_reply::Stored):
        |StoredShards { is_current, shards, expiry_delay }| {
            let shards = shards.into_iter().map(|(id, bytes)| proto::stored_shards::Shard { id: id.0, bytes });
            let expiry_delay_ms = expiry_delay.as_millis() as u64;
            proto::StoredShards { is_current, shards: shards.collect(), expiry_delay_ms }
        },
        |proto::StoredShards { is_current, shards, expiry_delay_ms }| {
            let shards = shards.into_iter().map(|shard| (ShardId(shard.id), shard.bytes));
            StoredShards { is_current, shards: shards.collect(), expiry_delay: Duration::from_millis(expiry_delay_ms) }
        };
}

pub(in crate::wire) fn usage_out(detail: UsageDetail) -> proto::UsageRequest {
    proto::UsageRequest { with_streams: detail == UsageDetail::Streams, with_shards: detail == UsageDetail::Shards }
}

pub(in crate::wire) fn usage_in(request: proto::UsageRequest) -> UsageDetail {
    match request {
        proto::UsageRequest { with_shards: true, .. } => UsageDetail::Shards,
        proto::UsageRequest { with_streams: true, .. } => UsageDetail::Streams,
        _ => UsageDetail::Groups,
    }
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

fn shard_out(ShardUsage { stream, shard, usage }: ShardUsage) -> proto::ShardUsage {
    proto::ShardUsage { stream: stream.0, shard: shard.0, bytes: usage.bytes, traffic_bytes_per_second: usage.traffic }
}

fn shard_in(shard: proto::ShardUsage) -> ShardUsage {
    let usage = GroupUsage { bytes: shard.bytes, traffic: shard.traffic_bytes_per_second };
    ShardUsage { stream: StreamUid(shard.stream), shard: ShardId(shard.shard), usage }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::codec::Reply;

    #[test]
    fn a_usage_report_reads_back() {
        let streams = vec![(StreamUid(7), 1), (StreamUid(u64::MAX), 2)];
        let replica = ReplicaUsage { group: GroupId(3), disk_bytes: 4, traffic_bytes_per_second: 5, streams };
        let shard = ShardUsage { stream: StreamUid(7), shard: ShardId(8), usage: GroupUsage { bytes: 9, traffic: 10 } };
        for detail in [UsageDetail::Groups, UsageDetail::Streams, UsageDetail::Shards] {
            assert_eq!(usage_in(usage_out(detail)), detail);
        }
        for free_bytes in [None, Some(0), Some(6)] {
            let usage = NodeUsage { free_bytes, replicas: vec![replica.clone()], shards: vec![shard] };
            assert_eq!(NodeUsage::reply_in(NodeUsage::reply_out(Ok(usage.clone()))).unwrap().unwrap(), usage);
        }
        assert!(NodeUsage::reply_in(proto::UsageReply { outcome: None }).is_err());
    }
}
