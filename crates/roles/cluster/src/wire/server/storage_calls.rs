//! Calls of other nodes to this node's storage role.

use super::{Role, malformed};
use crate::roles::backup::{pack, unpack};
use crate::roles::referral::LeaderRead;
use crate::roles::storage::StorageNode;
use crate::wire::codec;
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::storage_calls_server::StorageCalls;
use anabranch_types::{GroupId, NodeId, ReplicaId, StreamUid};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(super) struct LocalStorage(pub Role<dyn StorageNode>);

#[tonic::async_trait]
impl StorageCalls for LocalStorage {
    async fn put(&self, request: Request<proto::PutRequest>) -> Result<Response<proto::PutReply>, Status> {
        let is_packed = !request.get_ref().packed_items.is_empty();
        let (request, attempt) = codec::put_in(request.into_inner()).map_err(malformed)?;
        let reply = self.0.get()?.put(Arc::new(request), attempt).await;
        Ok(Response::new(codec::put_reply_out(reply, is_packed)))
    }

    async fn read(&self, request: Request<proto::ReadRequest>) -> Result<Response<proto::ReadReply>, Status> {
        let accepts_chunks = request.get_ref().accepts_chunks;
        let follower = request.get_ref().follower_node.map(NodeId);
        let request = codec::read_in(request.into_inner()).map_err(malformed)?;
        let read = match follower {
            Some(follower) => self.0.get()?.read_or_refer(request, follower).await,
            None => self.0.get()?.read(request).await.map(LeaderRead::Served),
        };
        Ok(Response::new(match read {
            Ok(LeaderRead::Referred(referral)) => {
                proto::ReadReply { outcome: Some(proto::read_reply::Outcome::Referral(codec::referral_out(referral))) }
            }
            Ok(LeaderRead::Served(reply)) => codec::read_reply_out(Ok(reply), accepts_chunks),
            Err(error) => codec::read_reply_out(Err(error), accepts_chunks),
        }))
    }

    async fn read_granted(&self, request: Request<proto::GrantedRead>) -> Result<Response<proto::ReadReply>, Status> {
        let read = codec::granted_read_in(request.into_inner()).map_err(malformed)?;
        Ok(Response::new(codec::read_reply_out(self.0.get()?.read_granted(read).await, true)))
    }

    async fn read_replica(&self, request: Request<proto::ReadRequest>) -> Result<Response<proto::ReadReply>, Status> {
        let accepts_chunks = request.get_ref().accepts_chunks;
        let request = codec::read_in(request.into_inner()).map_err(malformed)?;
        Ok(Response::new(codec::read_reply_out(self.0.get()?.read_replica(request).await, accepts_chunks)))
    }

    async fn grant_read(
        &self,
        request: Request<proto::ReadRequest>,
    ) -> Result<Response<proto::GrantReadReply>, Status> {
        let request = codec::read_in(request.into_inner()).map_err(malformed)?;
        Ok(Response::new(codec::grant_reply_out(self.0.get()?.grant_read(request).await)))
    }

    async fn charge_read(
        &self,
        request: Request<proto::ChargeReadRequest>,
    ) -> Result<Response<proto::DoneReply>, Status> {
        let (request, bytes) = codec::charge_read_in(request.into_inner()).map_err(malformed)?;
        Ok(Response::new(codec::done_out(self.0.get()?.charge_read(request, bytes).await)))
    }

    async fn locate(&self, request: Request<proto::LocateRequest>) -> Result<Response<proto::LocateReply>, Status> {
        let (group, shard, start) = codec::locate_in(request.into_inner()).map_err(malformed)?;
        Ok(Response::new(codec::locate_reply_out(self.0.get()?.locate(group, shard, start).await)))
    }

    async fn create_shards(
        &self,
        request: Request<proto::CreateShardsRequest>,
    ) -> Result<Response<proto::DoneReply>, Status> {
        let (group, new) = codec::create_shards_in(request.into_inner()).map_err(malformed)?;
        Ok(Response::new(codec::done_out(self.0.get()?.create_shards(group, Arc::new(new)).await)))
    }

    async fn seal(&self, request: Request<proto::SealRequest>) -> Result<Response<proto::SealReply>, Status> {
        let (group, stream, shards) = codec::seal_in(request.into_inner());
        Ok(Response::new(codec::seal_reply_out(self.0.get()?.seal(group, stream, shards).await)))
    }

    async fn drop_stream(
        &self,
        request: Request<proto::DropStreamRequest>,
    ) -> Result<Response<proto::DoneReply>, Status> {
        let proto::DropStreamRequest { group, stream } = request.into_inner();
        Ok(Response::new(codec::done_out(self.0.get()?.drop_stream(GroupId(group), StreamUid(stream)).await)))
    }

    async fn set_retention(
        &self,
        request: Request<proto::SetRetentionRequest>,
    ) -> Result<Response<proto::DoneReply>, Status> {
        let (group, new) = codec::set_retention_in(request.into_inner()).map_err(malformed)?;
        Ok(Response::new(codec::done_out(self.0.get()?.set_retention(group, new).await)))
    }

    async fn loads(&self, request: Request<proto::LoadsRequest>) -> Result<Response<proto::LoadsReply>, Status> {
        let (group, streams) = codec::loads_in(request.into_inner());
        Ok(Response::new(codec::loads_reply_out(self.0.get()?.loads(group, streams).await)))
    }

    async fn execute(
        &self,
        request: Request<proto::CoordinationRequest>,
    ) -> Result<Response<proto::ProposeReply>, Status> {
        let proto::CoordinationRequest { group, message } = request.into_inner();
        Ok(Response::new(codec::propose_reply_out(self.0.get()?.execute(GroupId(group), message).await)))
    }

    async fn query(
        &self,
        request: Request<proto::CoordinationRequest>,
    ) -> Result<Response<proto::ProposeReply>, Status> {
        let proto::CoordinationRequest { group, message } = request.into_inner();
        Ok(Response::new(codec::propose_reply_out(self.0.get()?.query(GroupId(group), message).await)))
    }

    async fn backup(&self, request: Request<proto::BackupRequest>) -> Result<Response<proto::ProposeReply>, Status> {
        let proto::BackupRequest { group, message } = request.into_inner();
        Ok(Response::new(codec::propose_reply_out(self.0.get()?.backup(GroupId(group), message).await)))
    }

    async fn queue(&self, request: Request<proto::QueueRequest>) -> Result<Response<proto::ProposeReply>, Status> {
        let proto::QueueRequest { group, message, waits } = request.into_inner();
        Ok(Response::new(codec::propose_reply_out(self.0.get()?.queue(GroupId(group), message, waits).await)))
    }

    async fn split(&self, request: Request<proto::SplitRequest>) -> Result<Response<proto::ProposeReply>, Status> {
        let proto::SplitRequest { group, message } = request.into_inner();
        let (call, _) =
            unpack(&message).map_err(|_| Status::invalid_argument("the split call is malformed or too new"))?;
        let verdict = self.0.get()?.split(GroupId(group), call).await;
        Ok(Response::new(codec::propose_reply_out(verdict.map(|verdict| pack(&verdict, &[])))))
    }

    async fn trim(&self, request: Request<proto::TrimRequest>) -> Result<Response<proto::ProposeReply>, Status> {
        let proto::TrimRequest { group, message } = request.into_inner();
        let (call, _) =
            unpack(&message).map_err(|_| Status::invalid_argument("the trim call is malformed or too new"))?;
        let found = self.0.get()?.trim(GroupId(group), call).await;
        let reply = found.map(|found| pack(&found.map(|record| (record.counter, record.arrival)), &[]));
        Ok(Response::new(codec::propose_reply_out(reply)))
    }

    async fn tier(&self, request: Request<proto::TierRequest>) -> Result<Response<proto::ProposeReply>, Status> {
        let proto::TierRequest { group, message } = request.into_inner();
        let (call, _) =
            unpack(&message).map_err(|_| Status::invalid_argument("the tier call is malformed or too new"))?;
        let reply = self.0.get()?.tier(GroupId(group), call).await;
        Ok(Response::new(codec::propose_reply_out(reply.map(|reply| pack(&reply, &[])))))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> Result<Response<proto::DoneReply>, Status> {
        let proto::TransferLeaderRequest { group, to_replica } = request.into_inner();
        let done = self.0.get()?.transfer_leader(GroupId(group), ReplicaId(to_replica)).await;
        Ok(Response::new(codec::done_out(done)))
    }

    async fn report(&self, _: Request<proto::Empty>) -> Result<Response<proto::ReportReply>, Status> {
        Ok(Response::new(codec::report_reply_out(self.0.get()?.report().await)))
    }

    async fn usage(&self, request: Request<proto::UsageRequest>) -> Result<Response<proto::UsageReply>, Status> {
        let detail = codec::usage_in(request.into_inner());
        Ok(Response::new(codec::usage_reply_out(self.0.get()?.usage(detail).await)))
    }

    async fn stored_bytes(
        &self,
        request: Request<proto::StoredBytesRequest>,
    ) -> Result<Response<proto::StoredBytesReply>, Status> {
        let proto::StoredBytesRequest { group, stream } = request.into_inner();
        let reply = self.0.get()?.stored_bytes(GroupId(group), StreamUid(stream)).await;
        Ok(Response::new(codec::stored_bytes_reply_out(reply)))
    }

    async fn verify(&self, request: Request<proto::VerifyRequest>) -> Result<Response<proto::DoneReply>, Status> {
        let group = GroupId(request.into_inner().group);
        Ok(Response::new(codec::done_out(self.0.get()?.verify(group).await)))
    }

    async fn state_hash(
        &self,
        request: Request<proto::StateHashRequest>,
    ) -> Result<Response<proto::StateHashReply>, Status> {
        let group = GroupId(request.into_inner().group);
        Ok(Response::new(codec::state_hash_reply_out(self.0.get()?.state_hash(group).await)))
    }

    async fn wall_times(&self, _: Request<proto::Empty>) -> Result<Response<proto::WallTimesReply>, Status> {
        Ok(Response::new(codec::wall_times_reply_out(self.0.get()?.wall_times().await)))
    }

    async fn query_metrics(
        &self,
        request: Request<proto::MetricsRequest>,
    ) -> Result<Response<proto::ProposeReply>, Status> {
        Ok(Response::new(codec::propose_reply_out(self.0.get()?.query_metrics(request.into_inner().query).await)))
    }
}
