//! Votes, heartbeats and other small messages for the replicas of this node.

use super::{Replicas, malformed};
use crate::epochs::Epochs;
use crate::node_identity::NodeIdentity;
use crate::vitals::Vitals;
use crate::wire::codec::CodecError;
use crate::wire::config::PeerOptions;
use crate::wire::sources::SourceAddresses;
use anabranch_consensus::MessageKind;
use anabranch_kms::Kms;
use anabranch_proto::peer::v1::ask_reply::Outcome;
use anabranch_proto::peer::v1::replica_messages_server::ReplicaMessages;
use anabranch_proto::peer::v1::{
    AskReply, AskRequest, CheckKeyReply, CheckKeyRequest, Empty, EpochReply, EpochRequest, IntroduceReply, ProbeReply,
    ProbeRequest,
};
use anabranch_runtime::Clock;
use anabranch_types::{KmsKeyId, StreamUid, WrappedKey};
use std::sync::{Arc, OnceLock};
use tonic::{Request, Response, Status};

pub(super) struct Messages {
    replicas: Replicas,
    sources: Arc<SourceAddresses>,
    epochs: Option<Arc<Epochs>>,
    vitals: Arc<Vitals>,
    kms: Arc<OnceLock<Arc<dyn Kms>>>,
    clock: Arc<dyn Clock>,
}

impl Messages {
    pub fn new(replicas: Replicas, options: &PeerOptions, clock: Arc<dyn Clock>) -> Self {
        let vitals = Arc::clone(&options.vitals);
        Messages {
            replicas,
            sources: Arc::clone(&options.sources),
            epochs: options.epochs.clone(),
            vitals,
            kms: Arc::clone(&options.kms),
            clock,
        }
    }

    async fn handle(&self, request: AskRequest, kind: MessageKind) -> Outcome {
        let replica = match self.replicas.get(request.group, request.to_replica) {
            Ok(replica) => replica,
            Err(reason) => return Outcome::Refused(reason),
        };
        match replica.handle(kind, request.body).await {
            Ok(body) => Outcome::Answer(body),
            Err(rejection) => Outcome::Refused(rejection.to_string()),
        }
    }
}

#[tonic::async_trait]
impl ReplicaMessages for Messages {
    async fn ask(&self, request: Request<AskRequest>) -> Result<Response<AskReply>, Status> {
        let request = request.into_inner();
        let kind = u8::try_from(request.kind).ok().and_then(MessageKind::from_code);
        let kind = kind.ok_or_else(|| {
            let reason = format!("unknown kind {}", request.kind);
            malformed(CodecError::Invalid { field: "kind", reason })
        })?;
        Ok(Response::new(AskReply { outcome: Some(self.handle(request, kind).await) }))
    }

    async fn introduce(&self, _: Request<Empty>) -> Result<Response<IntroduceReply>, Status> {
        Ok(Response::new(IntroduceReply { sources: self.sources.export(self.clock.monotonic()) }))
    }

    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        let padding = request.into_inner().padding;
        Ok(Response::new(ProbeReply { padding, ..self.vitals.own(self.clock.monotonic()).into() }))
    }

    async fn check_key(&self, request: Request<CheckKeyRequest>) -> Result<Response<CheckKeyReply>, Status> {
        let CheckKeyRequest { master, wrapped, stream } = request.into_inner();
        let kms = self.kms.get().ok_or_else(|| Status::unavailable("the node is starting"))?;
        let master = KmsKeyId::new(&master).map_err(|_| Status::invalid_argument("the master key's id is invalid"))?;
        let wrapped = WrappedKey { master, bytes: wrapped.into() };
        Ok(Response::new(CheckKeyReply { is_usable: kms.unwrap_data_key(&wrapped, StreamUid(stream)).await.is_ok() }))
    }

    async fn exchange_epoch(&self, request: Request<EpochRequest>) -> Result<Response<EpochReply>, Status> {
        let caller = request.extensions().get::<NodeIdentity>().copied();
        let caller = caller.ok_or_else(|| Status::internal("the request has no caller identity"))?;
        let epochs = self.epochs.as_ref().ok_or_else(|| Status::unimplemented("this node has no epochs"))?;
        epochs.remember(caller.node, request.get_ref().epoch);
        Ok(Response::new(EpochReply { remembered: epochs.remembered(caller.node) }))
    }
}
