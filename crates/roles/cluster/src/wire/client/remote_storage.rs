//! The storage role of another node.

use super::PeerLinks;
use super::put_stream;
use super::role_call::{RoleCall, remote_methods};
use crate::error::NodeError;
use crate::roles::calls::storage_calls;
use crate::roles::feed::{FeedId, FeedPoll, FeedReply};
use crate::roles::referral::{GrantedRead, LeaderRead};
use crate::roles::reports::{GroupReport, NodeUsage, StoredShards, StreamLoad, UsageDetail, WallTimes};
use crate::roles::split::{SplitCall, SplitVerdict};
use crate::roles::storage::{
    Attempt, NewRetention, NewShards, PutReply, PutRequest, ReadGrant, ReadReply, ReadRequest, ReadStart, ShardKey,
    StateHash, StorageNode,
};
use crate::roles::tier::{TierCall, TierReply};
use crate::roles::trim::TrimCall;
use crate::wire::charged::MessageCharge;
use crate::wire::codec::{self, Decoded, Field, Reply};
use crate::wire::config::STREAMED_READS;
use crate::wire::untyped::AnyMessage;
use anabranch_catalog::Ending;
use anabranch_memory::{Grant, response_cost};
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::read_reply::Outcome;
use anabranch_proto::peer::v1::storage_calls_server::SERVICE_NAME;
use anabranch_types::{Counter, GroupId, NodeId, RecordMark, ReplicaId, ShardId, StreamUid};
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use std::pin::pin;
use std::sync::Arc;

/// Calls the storage role of one node. A call without a reply fails with [`NodeError::NotLeader`] if it was certainly
/// not sent, and with [`NodeError::Unknown`] otherwise.
#[derive(Debug, Clone)]
pub struct RemoteStorage {
    links: PeerLinks,
    node: NodeId,
}

impl RemoteStorage {
    pub(super) fn new(links: PeerLinks, node: NodeId) -> Self {
        RemoteStorage { links, node }
    }

    /// Fails if the other node would reject `message` for its size.
    fn prepare(
        &self,
        method: &'static str,
        group: GroupId,
        message: impl Message + 'static,
    ) -> Result<RoleCall, NodeError> {
        let message = AnyMessage::new(message);
        let bytes = message.bytes;
        let bytes_max = self.links.common.options.call_bytes_max;
        if bytes > bytes_max {
            return Err(NodeError::unavailable(format!("request of {bytes} bytes exceeds the limit of {bytes_max}")));
        }
        let is_streamed = STREAMED_READS.contains(&method);
        Ok(RoleCall { is_streamed, ..RoleCall::new(SERVICE_NAME, method, group, message) })
    }

    /// Makes a client's read, which shrinks to what this node's memory and the link allow.
    async fn call_read<Q: Message + 'static, T>(
        &self,
        method: &'static str,
        request: ReadRequest,
        encode: impl FnOnce(ReadRequest) -> Q,
        decode: impl FnOnce(proto::ReadReply, &Grant) -> Decoded<T>,
    ) -> Result<T, NodeError> {
        let grant = self.links.common.options.memory.of(request.holder()).grant_of_read();
        let link = self.links.link(self.node);
        let waits = !request.wait_max.is_zero();

        let wanted = if waits { request.bytes_max } else { request.bytes_max.min(link.read_size.bytes_max() as u64) };
        // A read at the tip may wait a long time, so it is charged only as it arrives.
        let bytes_max = if waits && grant.is_empty() { wanted } else { grant.reserve(wanted, !waits) };
        let message = encode(ReadRequest { bytes_max, ..request });
        let charge = Some(MessageCharge::Granted(grant.clone()));
        let call = RoleCall { charge, ..self.prepare(method, request.group, message)? };

        let lane = if waits { &link.held_reads } else { &link.reads };
        let timed = (!waits).then(|| link.read_size.begin(bytes_max as usize));
        let read = |reply: proto::ReadReply| {
            if let Some(timed) = timed {
                timed.finish(reply.encoded_len());
            }
            decode(reply, &grant)
        };
        grant.awaiting(pin!(call.run(lane, read))).await
    }
}

/// Decodes a reply whose expanded records must fit in `grant`.
fn charged(reply: proto::ReadReply, grant: &Grant) -> Decoded<ReadReply> {
    Ok(codec::read_reply_in(reply)?.and_then(|mut reply| {
        grant.cover(response_cost(reply.records.plain_bytes()))?;
        grant.pass_to(&mut reply.records);
        if reply.millis_behind_latest > 0 {
            grant.note_cut();
        }
        Ok(reply)
    }))
}

impl StorageNode for RemoteStorage {
    storage_calls!(remote_methods);

    fn put(&self, request: Arc<PutRequest>, attempt: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>> {
        Box::pin(async move {
            let group = request.group;
            let link = self.links.link(self.node);
            let in_flight = link.puts_in_flight.add(group, put_stream::encoded_bytes_max(&request));
            let lane = if in_flight.is_bulk { &link.bulk_puts } else { &link.calls };

            if let Some(reply) = put_stream::put(lane, &request, attempt).await {
                return reply;
            }

            let call = self.prepare("Put", group, codec::put_out(&request, attempt))?;
            call.run(lane, codec::put_reply_in).await
        })
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(self.call_read("Read", request, codec::read_out, charged))
    }

    fn read_or_refer(&self, request: ReadRequest, follower: NodeId) -> BoxFuture<'_, Result<LeaderRead, NodeError>> {
        let encode = move |request| proto::ReadRequest { follower_node: Some(follower.0), ..codec::read_out(request) };
        let decode = |reply: proto::ReadReply, grant: &Grant| match reply.outcome {
            Some(Outcome::Referral(_)) => codec::leader_read_in(reply),
            _ => Ok(charged(reply, grant)?.map(LeaderRead::Served)),
        };
        Box::pin(self.call_read("Read", request, encode, decode))
    }

    fn read_granted(&self, read: GrantedRead) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        let encode = move |request| codec::granted_read_out(GrantedRead { request, ..read });
        Box::pin(self.call_read("ReadGranted", read.request, encode, charged))
    }

    fn feed(&self, group: GroupId, poll: FeedPoll) -> BoxFuture<'_, Result<Option<FeedReply>, NodeError>> {
        Box::pin(async move {
            let mut call =
                self.prepare("Feed", group, proto::FeedRequest { group: group.0, poll: poll.field_out() })?;
            // The reply is charged to the node while it arrives. The gateway then charges each page to its readers.
            call.charge = Some(MessageCharge::new(self.links.common.options.memory.open()));
            call.is_optional = true;
            call.run(&self.links.link(self.node).held_reads, Reply::reply_in).await
        })
    }

    fn remote_node(&self) -> Option<NodeId> {
        Some(self.node)
    }

    fn read_replica(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(async move {
            let grant = self.links.common.options.memory.of(request.holder()).grant_of_read();
            let mut call = self.prepare("ReadReplica", request.group, codec::read_out(request))?;
            call.charge = Some(MessageCharge::Granted(grant.clone()));
            call.run(&self.links.link(self.node).reads, |reply| charged(reply, &grant)).await
        })
    }

    fn grant_read(&self, request: ReadRequest) -> BoxFuture<'_, Result<Option<ReadGrant>, NodeError>> {
        Box::pin(async move {
            let mut call = self.prepare("GrantRead", request.group, codec::read_out(request))?;
            call.is_optional = true;
            call.run(&self.links.link(self.node).calls, Reply::reply_in).await
        })
    }

    fn create_shards(&self, group: GroupId, new: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move {
            let call = self.prepare("CreateShards", group, codec::create_shards_out(group, &new))?;
            call.run(&self.links.link(self.node).calls, Reply::reply_in).await
        })
    }

    fn set_retention(&self, group: GroupId, new: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        Box::pin(async move {
            let call = self.prepare("SetRetention", group, codec::set_retention_out(group, new))?;
            call.run(&self.links.link(self.node).calls, Reply::reply_in).await
        })
    }

    fn usage(&self, detail: UsageDetail) -> BoxFuture<'_, Result<NodeUsage, NodeError>> {
        Box::pin(async move {
            let call = self.prepare("Usage", GroupId::METADATA, codec::usage_out(detail))?;
            call.run(&self.links.link(self.node).calls, Reply::reply_in).await
        })
    }

    fn execute(&self, group: GroupId, message: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move {
            let link = self.links.link(self.node);
            let in_flight = link.puts_in_flight.add(group, message.len());
            let lane = if in_flight.is_bulk { &link.bulk_puts } else { &link.calls };

            let call = self.prepare("Execute", group, proto::CoordinationRequest { group: group.0, message })?;
            call.run(lane, Bytes::reply_in).await
        })
    }

    fn queue(&self, group: GroupId, message: Bytes, waits: bool) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        Box::pin(async move {
            let link = self.links.link(self.node);
            let lane = if waits { &link.held_reads } else { &link.reads };

            let charge = MessageCharge::new(self.links.common.options.memory.open());
            let mut call = self.prepare("Queue", group, proto::QueueRequest { group: group.0, message, waits })?;
            call.charge = Some(charge.clone());
            call.run(lane, Bytes::reply_in).await.map(|reply| charge.hold(reply))
        })
    }
}
