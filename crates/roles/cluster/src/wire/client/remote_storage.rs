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
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::read_reply::Outcome;
use anabranch_proto::peer::v1::storage_calls_server::SERVICE_NAME;
use anabranch_types::{Counter, GroupId, NodeId, RecordMark, ReplicaId, ShardId, StreamUid};
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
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
        decode: impl FnOnce(proto::ReadReply, &MessageCharge) -> Decoded<T>,
    ) -> Result<T, NodeError> {
        let memory = self.links.common.options.memory.of(request.holder());
        let link = self.links.link(self.node);
        let waits = !request.wait_max.is_zero();

        // Expect the reply's size until it arrives. Long polls are exempt, because they may wait a long time.
        let expected = if waits {
            None
        } else {
            let wanted = usize::try_from(request.bytes_max).unwrap_or(usize::MAX).min(link.read_size.bytes_max());
            Some(memory.expect_response(wanted, READ_BYTES_LEAST)?)
        };
        let bytes_max = expected.as_ref().map_or(request.bytes_max, |answer| answer.bytes() as u64);
        let message = encode(ReadRequest { bytes_max, ..request });

        // Charge bytes only as they arrive, so that a silent group holds no memory.
        let charge = MessageCharge::new(memory.open());
        let call = RoleCall { charge: Some(charge.clone()), ..self.prepare(method, request.group, message)? };

        let lane = if waits { &link.held_reads } else { &link.reads };
        let timed = expected.as_ref().map(|response| link.read_size.begin(response.bytes()));

        let read = |reply: proto::ReadReply| {
            if let Some(timed) = timed {
                timed.finish(reply.encoded_len());
            }
            if let (Some(expected), Some(Outcome::Records(records))) = (&expected, &reply.outcome)
                && records.millis_behind_latest > 0
            {
                expected.note_cut();
            }
            decode(reply, &charge)
        };
        call.run(lane, read).await
    }
}

/// The smallest size that a read shrinks to when memory is short. Below this it is rejected.
const READ_BYTES_LEAST: usize = 64 << 10;

/// Decodes a reply whose records keep its charge alive.
fn charged(reply: proto::ReadReply, charge: &MessageCharge) -> Decoded<ReadReply> {
    Ok(codec::read_reply_in(reply)?.and_then(|mut reply| {
        let held = charge.hold_records(&mut reply.records);
        held.map(|()| reply).map_err(NodeError::from)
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

            let is_packed = put_stream::packs(lane, &request);
            if let Some(reply) = put_stream::put(lane, &request, attempt, is_packed).await {
                return reply;
            }

            let call = self.prepare("Put", group, codec::put_out(&request, attempt, is_packed))?;
            call.run(lane, |reply| put_stream::read_reply(lane, group, is_packed, reply)).await
        })
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        Box::pin(self.call_read("Read", request, codec::read_out, charged))
    }

    fn read_or_refer(&self, request: ReadRequest, follower: NodeId) -> BoxFuture<'_, Result<LeaderRead, NodeError>> {
        let encode = move |request| proto::ReadRequest { follower_node: Some(follower.0), ..codec::read_out(request) };
        let decode = |reply: proto::ReadReply, charge: &MessageCharge| match reply.outcome {
            Some(Outcome::Referral(_)) => codec::leader_read_in(reply),
            _ => Ok(charged(reply, charge)?.map(LeaderRead::Served)),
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
            let charge = MessageCharge::new(self.links.common.options.memory.of(request.holder()).open());
            let mut call = self.prepare("ReadReplica", request.group, codec::read_out(request))?;
            call.charge = Some(charge.clone());
            call.run(&self.links.link(self.node).reads, |reply| charged(reply, &charge)).await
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
