//! Calls of other nodes to this node's metadata role.

use super::{Role, malformed};
use crate::roles::metadata::MetadataNode;
use crate::roles::upgrade::{UpgradeCall, UpgradeNode};
use crate::wire::codec;
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::metadata_calls_server::MetadataCalls;
use tonic::{Request, Response, Status};

pub(super) struct LocalMetadata {
    pub role: Role<dyn MetadataNode>,
    pub upgrade: Role<dyn UpgradeNode>,
}

#[tonic::async_trait]
impl MetadataCalls for LocalMetadata {
    async fn create_stream(
        &self,
        request: Request<proto::CreateStreamRequest>,
    ) -> Result<Response<proto::CreateStreamReply>, Status> {
        let (id, account, name, shards) = codec::create_stream_in(request.into_inner()).map_err(malformed)?;
        let reply = self.role.get()?.create_stream(id, account, name, shards).await;
        Ok(Response::new(codec::create_stream_reply_out(reply)))
    }

    async fn delete_stream(
        &self,
        request: Request<proto::DeleteStreamRequest>,
    ) -> Result<Response<proto::DeleteStreamReply>, Status> {
        let (account, name) = codec::delete_stream_in(request.into_inner()).map_err(malformed)?;
        Ok(Response::new(codec::delete_stream_reply_out(self.role.get()?.delete_stream(account, name).await)))
    }

    async fn propose(&self, request: Request<proto::ProposeRequest>) -> Result<Response<proto::ProposeReply>, Status> {
        let reply = self.role.get()?.propose(request.into_inner().command).await;
        Ok(Response::new(codec::propose_reply_out(reply)))
    }

    async fn version(&self, _: Request<proto::Empty>) -> Result<Response<proto::VersionReply>, Status> {
        Ok(Response::new(codec::version_reply_out(self.role.get()?.version().await)))
    }

    async fn upgrade(&self, request: Request<proto::UpgradeRequest>) -> Result<Response<proto::UpgradeReply>, Status> {
        // UNIMPLEMENTED would identify an older build, and restart the wait.
        let node = self.upgrade.get().map_err(|_| Status::unavailable("the node is starting"))?;
        let call = if request.into_inner().finish { UpgradeCall::Finish } else { UpgradeCall::Report };
        let report = node.upgrade(call).await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(proto::UpgradeReply {
            feature_level: report.feature_level.into(),
            wait_seconds: report.wait.as_secs(),
            waited_seconds: report.waited.map(|waited| waited.as_secs()),
        }))
    }
}
