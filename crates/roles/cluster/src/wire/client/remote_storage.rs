//! The storage role of another node.

use super::PeerLinks;
use super::connection::Connection;
use super::lane::Lane;
use super::put_stream;
use crate::call_deadline;
use crate::error::NodeError;
use crate::roles::backup::{pack, unpack};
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
use crate::wire::codec::{self, CodecError};
use anabranch_catalog::Ending;
use anabranch_proto::peer::v1::read_reply::Outcome;
use anabranch_proto::peer::v1::storage_calls_client::StorageCallsClient;
use anabranch_proto::peer::v1::{
    BackupRequest, ChargeReadRequest, CoordinationRequest, CreateShardsRequest, DropStreamRequest, Empty,
    GrantReadReply, LoadsRequest, LocateRequest, MetricsRequest, PutRequest as PutMessage, QueueRequest,
    ReadReply as ReadReplyMessage, ReadRequest as ReadMessage, SealRequest, SetRetentionRequest, SplitRequest,
    StateHashRequest, StoredBytesRequest, TierRequest, TransferLeaderRequest, TrimRequest, UsageRequest, VerifyRequest,
};
use anabranch_runtime::BudgetExhausted;
use anabranch_types::{Counter, GroupId, NodeId, RecordMark, ReplicaId, ShardId, StreamUid};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use prost::Message;
use std::future::Future;
use std::sync::Arc;
use tonic::{Code, Request, Response, Status};

/// Calls the storage role of one node. A call without a reply fails with [`NodeError::NotLeader`] if it was certainly
/// not sent, and with [`NodeError::Unknown`] otherwise.
#[derive(Debug, Clone)]
pub struct RemoteStorage {
    links: PeerLinks,
    node: NodeId,
}

type Client = StorageCallsClient<Connection>;

impl RemoteStorage {
    pub(super) fn new(links: PeerLinks, node: NodeId) -> Self {
        RemoteStorage { links, node }
    }

    /// Makes one call and decodes its reply with `read`.
    async fn call<Q, P, T, Fut>(
        &self,
        group: GroupId,
        message: Q,
        call: impl FnOnce(Client, Request<Q>) -> Fut,
        read: impl FnOnce(P) -> Result<Result<T, NodeError>, CodecError>,
    ) -> Result<T, NodeError>
    where
        Q: Message,
        Fut: Future<Output = Result<Response<P>, Status>>,
    {
        self.call_on(&self.links.link(self.node).calls, group, message, call, read).await
    }

    /// The same for a call that carries records.
    async fn call_bulk<Q, P, T, Fut>(
        &self,
        group: GroupId,
        message: Q,
        call: impl FnOnce(Client, Request<Q>) -> Fut,
        read: impl FnOnce(P) -> Result<Result<T, NodeError>, CodecError>,
    ) -> Result<T, NodeError>
    where
        Q: Message,
        Fut: Future<Output = Result<Response<P>, Status>>,
    {
        self.call_on(&self.links.link(self.node).reads, group, message, call, read).await
    }

    /// The same for a client's read, which shrinks to what this node's memory and the link allow.
    async fn call_read<Q, T, Fut>(
        &self,
        request: ReadRequest,
        encode: impl FnOnce(ReadRequest) -> Q,
        call: impl FnOnce(Client, Request<Q>) -> Fut,
        decode: impl FnOnce(ReadReplyMessage, &MessageCharge) -> Result<Result<T, NodeError>, CodecError>,
    ) -> Result<T, NodeError>
    where
        Q: Message,
        Fut: Future<Output = Result<Response<ReadReplyMessage>, Status>>,
    {
        let memory = &self.links.common.options.memory;
        let link = self.links.link(self.node);
        let waits = !request.wait_max.is_zero();
        // Expect the reply's size until it arrives. Long polls are exempt, because they may wait a long time.
        let expected = if waits {
            None
        } else {
            let wanted = usize::try_from(request.bytes_max).unwrap_or(usize::MAX).min(link.read_size.bytes_max());
            let spent = NodeError::from;
            Some(memory.expect_response(wanted, READ_BYTES_LEAST).map_err(spent)?)
        };
        let bytes_max = expected.as_ref().map_or(request.bytes_max, |answer| answer.bytes() as u64);
        // Charge bytes only as they arrive, so that a silent group holds no memory.
        let (charge, request) = (MessageCharge::new(memory.open()), ReadRequest { bytes_max, ..request });
        let call = |client: Client, mut request: Request<Q>| {
            request.extensions_mut().insert(charge.clone());
            call(client, request)
        };
        let lane = if waits { &link.held_reads } else { &link.reads };
        let timed = expected.as_ref().map(|response| link.read_size.begin(response.bytes()));
        let read = |reply: ReadReplyMessage| {
            if let Some(timed) = timed {
                timed.finish(reply.encoded_len());
            }
            decode(reply, &charge)
        };
        self.call_on(lane, request.group, encode(request), call, read).await
    }

    async fn call_on<Q, P, T, Fut>(
        &self,
        lane: &Arc<Lane>,
        group: GroupId,
        message: Q,
        call: impl FnOnce(Client, Request<Q>) -> Fut,
        read: impl FnOnce(P) -> Result<Result<T, NodeError>, CodecError>,
    ) -> Result<T, NodeError>
    where
        Q: Message,
        Fut: Future<Output = Result<Response<P>, Status>>,
    {
        let options = &self.links.common.options;
        let within = call_deadline::left(self.links.common.env.clock.monotonic()).unwrap_or(options.call_max);
        let (bytes, bytes_max) = (message.encoded_len(), options.call_bytes_max);
        if bytes > bytes_max {
            return Err(NodeError::unavailable(format!("request of {bytes} bytes exceeds the limit of {bytes_max}")));
        }
        let send = |connection: Connection, request| {
            let origin = connection.origin();
            call(StorageCallsClient::with_origin(connection, origin).max_decoding_message_size(bytes_max), request)
        };
        lane.call_role((group, within), message, send, read).await
    }
}

/// The smallest size that a read shrinks to when memory is short. Below this it is rejected.
const READ_BYTES_LEAST: usize = 64 << 10;

/// Decodes a reply whose records keep its charge alive.
fn charged(reply: ReadReplyMessage, charge: &MessageCharge) -> Result<Result<ReadReply, NodeError>, CodecError> {
    Ok(codec::read_reply_in(reply)?.and_then(|mut reply| {
        let held = charge.hold_records(&mut reply.records);
        held.map(|()| reply).map_err(NodeError::from)
    }))
}

impl StorageNode for RemoteStorage {
    fn put(&self, request: Arc<PutRequest>, attempt: Attempt) -> BoxFuture<'_, Result<PutReply, NodeError>> {
        async move {
            let link = self.links.link(self.node);
            let in_flight = link.puts_in_flight.add(request.group, put_stream::encoded_bytes_max(&request));
            let lane = if in_flight.is_bulk { &link.bulk_puts } else { &link.calls };
            let is_packed = put_stream::packs(lane, &request);
            if let Some(reply) = put_stream::put(lane, &request, attempt, is_packed).await {
                return reply;
            }
            let (group, message) = (request.group, codec::put_out(&request, attempt, is_packed));
            let call = |mut client: Client, request: Request<PutMessage>| async move { client.put(request).await };
            self.call_on(lane, group, message, call, |reply| put_stream::read_reply(lane, group, is_packed, reply))
                .await
        }
        .boxed()
    }

    fn read(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        let call = |mut client: Client, request| async move { client.read(request).await };
        self.call_read(request, codec::read_out, call, charged).boxed()
    }

    fn read_or_refer(&self, request: ReadRequest, follower: NodeId) -> BoxFuture<'_, Result<LeaderRead, NodeError>> {
        let encode = move |request| ReadMessage { follower_node: Some(follower.0), ..codec::read_out(request) };
        let call = |mut client: Client, request| async move { client.read(request).await };
        let decode = |reply: ReadReplyMessage, charge: &MessageCharge| match reply.outcome {
            Some(Outcome::Referral(referral)) => Ok(Ok(LeaderRead::Referred(codec::referral_in(referral)?))),
            _ => Ok(charged(reply, charge)?.map(LeaderRead::Served)),
        };
        self.call_read(request, encode, call, decode).boxed()
    }

    fn read_granted(&self, read: GrantedRead) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        let encode = move |request| codec::granted_read_out(GrantedRead { request, ..read });
        let call = |mut client: Client, request| async move { client.read_granted(request).await };
        self.call_read(read.request, encode, call, charged).boxed()
    }

    fn remote_node(&self) -> Option<NodeId> {
        Some(self.node)
    }

    fn read_replica(&self, request: ReadRequest) -> BoxFuture<'_, Result<ReadReply, NodeError>> {
        async move {
            let charge = MessageCharge::new(self.links.common.options.memory.open());
            let call = |mut client: Client, mut request: Request<ReadMessage>| {
                request.extensions_mut().insert(charge.clone());
                async move { client.read_replica(request).await }
            };
            self.call_bulk(request.group, codec::read_out(request), call, |reply| charged(reply, &charge)).await
        }
        .boxed()
    }

    fn grant_read(&self, request: ReadRequest) -> BoxFuture<'_, Result<Option<ReadGrant>, NodeError>> {
        let call = |mut client: Client, request| async move {
            match client.grant_read(request).await {
                // An older node.
                Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(GrantReadReply::default())),
                reply => reply,
            }
        };
        self.call(request.group, codec::read_out(request), call, codec::grant_reply_in).boxed()
    }

    fn charge_read(&self, request: ReadRequest, bytes: u64) -> BoxFuture<'_, Result<(), NodeError>> {
        let call = |mut client: Client, request| async move { client.charge_read(request).await };
        let message = ChargeReadRequest { read: Some(codec::read_out(request)), bytes };
        self.call(request.group, message, call, codec::done_in).boxed()
    }

    fn locate(&self, group: GroupId, shard: ShardKey, start: ReadStart) -> BoxFuture<'_, Result<Counter, NodeError>> {
        async move {
            let call =
                |mut client: Client, request: Request<LocateRequest>| async move { client.locate(request).await };
            self.call(group, codec::locate_out(group, shard, start), call, codec::locate_reply_in).await
        }
        .boxed()
    }

    fn create_shards(&self, group: GroupId, new: Arc<NewShards>) -> BoxFuture<'_, Result<(), NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<CreateShardsRequest>| async move {
                client.create_shards(request).await
            };
            self.call(group, codec::create_shards_out(group, &new), call, codec::done_in).await
        }
        .boxed()
    }

    fn seal(
        &self,
        group: GroupId,
        stream: StreamUid,
        shards: Arc<[ShardId]>,
    ) -> BoxFuture<'_, Result<Vec<Ending>, NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<SealRequest>| async move { client.seal(request).await };
            self.call(group, codec::seal_out(group, stream, &shards), call, codec::seal_reply_in).await
        }
        .boxed()
    }

    fn drop_stream(&self, group: GroupId, stream: StreamUid) -> BoxFuture<'_, Result<(), NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<DropStreamRequest>| async move {
                client.drop_stream(request).await
            };
            let message = DropStreamRequest { group: group.0, stream: stream.0 };
            self.call(group, message, call, codec::done_in).await
        }
        .boxed()
    }

    fn set_retention(&self, group: GroupId, new: NewRetention) -> BoxFuture<'_, Result<(), NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<SetRetentionRequest>| async move {
                client.set_retention(request).await
            };
            self.call(group, codec::set_retention_out(group, new), call, codec::done_in).await
        }
        .boxed()
    }

    fn loads(&self, group: GroupId, streams: Arc<[StreamUid]>) -> BoxFuture<'_, Result<Vec<StreamLoad>, NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<LoadsRequest>| async move { client.loads(request).await };
            self.call(group, codec::loads_out(group, &streams), call, codec::loads_reply_in).await
        }
        .boxed()
    }

    fn execute(&self, group: GroupId, message: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let call = |mut client: Client, request| async move { client.execute(request).await };
        async move {
            let link = self.links.link(self.node);
            let in_flight = link.puts_in_flight.add(group, message.len());
            let lane = if in_flight.is_bulk { &link.bulk_puts } else { &link.calls };
            self.call_on(lane, group, CoordinationRequest { group: group.0, message }, call, codec::propose_reply_in)
                .await
        }
        .boxed()
    }

    fn query(&self, group: GroupId, message: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let call = |mut client: Client, request| async move { client.query(request).await };
        let request = CoordinationRequest { group: group.0, message };
        let link = self.links.link(self.node);
        async move { self.call_on(&link.queries, group, request, call, codec::propose_reply_in).await }.boxed()
    }

    fn backup(&self, group: GroupId, message: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let call = |mut client: Client, request| async move { client.backup(request).await };
        self.call_bulk(group, BackupRequest { group: group.0, message }, call, codec::propose_reply_in).boxed()
    }

    fn queue(&self, group: GroupId, message: Bytes, waits: bool) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        async move {
            let charge = MessageCharge::new(self.links.common.options.memory.open());
            let call = |mut client: Client, mut request: Request<QueueRequest>| {
                request.extensions_mut().insert(charge.clone());
                async move { client.queue(request).await }
            };
            let (link, request) = (self.links.link(self.node), QueueRequest { group: group.0, message, waits });
            let lane = if waits { &link.held_reads } else { &link.reads };
            self.call_on(lane, group, request, call, codec::propose_reply_in).await.map(|reply| charge.hold(reply))
        }
        .boxed()
    }

    fn split(&self, group: GroupId, call: SplitCall) -> BoxFuture<'_, Result<SplitVerdict, NodeError>> {
        let request = SplitRequest { group: group.0, message: pack(&call, &[]) };
        let call = |mut client: Client, request| async move { client.split(request).await };
        self.call(group, request, call, codec::propose_reply_in).map(|reply| Ok(unpack(&reply?)?.0)).boxed()
    }

    fn trim(&self, group: GroupId, call: TrimCall) -> BoxFuture<'_, Result<Option<RecordMark>, NodeError>> {
        let request = TrimRequest { group: group.0, message: pack(&call, &[]) };
        let call = |mut client: Client, request| async move { client.trim(request).await };
        async move {
            let (found, _) = unpack::<Option<_>>(&self.call(group, request, call, codec::propose_reply_in).await?)?;
            Ok(found.map(|(counter, arrival)| RecordMark { counter, arrival }))
        }
        .boxed()
    }

    fn tier(&self, group: GroupId, call: TierCall) -> BoxFuture<'_, Result<TierReply, NodeError>> {
        let request = TierRequest { group: group.0, message: pack(&call, &[]) };
        let call = |mut client: Client, request| async move { client.tier(request).await };
        self.call(group, request, call, codec::propose_reply_in).map(|reply| Ok(unpack(&reply?)?.0)).boxed()
    }

    fn transfer_leader(&self, group: GroupId, to: ReplicaId) -> BoxFuture<'_, Result<(), NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<TransferLeaderRequest>| async move {
                client.transfer_leader(request).await
            };
            let message = TransferLeaderRequest { group: group.0, to_replica: to.0 };
            self.call(group, message, call, codec::done_in).await
        }
        .boxed()
    }

    fn report(&self) -> BoxFuture<'_, Result<Vec<GroupReport>, NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<Empty>| async move { client.report(request).await };
            self.call(GroupId::METADATA, Empty {}, call, codec::report_reply_in).await
        }
        .boxed()
    }

    fn usage(&self, detail: UsageDetail) -> BoxFuture<'_, Result<NodeUsage, NodeError>> {
        let call = |mut client: Client, request: Request<UsageRequest>| async move { client.usage(request).await };
        self.call(GroupId::METADATA, codec::usage_out(detail), call, codec::usage_reply_in).boxed()
    }

    fn stored_bytes(&self, group: GroupId, stream: StreamUid) -> BoxFuture<'_, Result<StoredShards, NodeError>> {
        let call = |mut client: Client, request: Request<StoredBytesRequest>| async move {
            client.stored_bytes(request).await
        };
        let request = StoredBytesRequest { group: group.0, stream: stream.0 };
        self.call(group, request, call, codec::stored_bytes_reply_in).boxed()
    }

    fn verify(&self, group: GroupId) -> BoxFuture<'_, Result<(), NodeError>> {
        async move {
            let call =
                |mut client: Client, request: Request<VerifyRequest>| async move { client.verify(request).await };
            self.call(group, VerifyRequest { group: group.0 }, call, codec::done_in).await
        }
        .boxed()
    }

    fn state_hash(&self, group: GroupId) -> BoxFuture<'_, Result<StateHash, NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<StateHashRequest>| async move {
                client.state_hash(request).await
            };
            self.call(group, StateHashRequest { group: group.0 }, call, codec::state_hash_reply_in).await
        }
        .boxed()
    }

    fn wall_times(&self) -> BoxFuture<'_, Result<WallTimes, NodeError>> {
        async move {
            let call = |mut client: Client, request: Request<Empty>| async move { client.wall_times(request).await };
            self.call(GroupId::METADATA, Empty {}, call, codec::wall_times_reply_in).await
        }
        .boxed()
    }

    fn query_metrics(&self, query: Bytes) -> BoxFuture<'_, Result<Bytes, NodeError>> {
        let call = |mut client: Client, request| async move { client.query_metrics(request).await };
        self.call(GroupId::METADATA, MetricsRequest { query }, call, codec::propose_reply_in).boxed()
    }
}
