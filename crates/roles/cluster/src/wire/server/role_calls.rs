//! Calls of other nodes to this node's storage and metadata roles.

use super::{PeerServer, PeerServices, malformed};
use crate::roles::calls::{metadata_calls, storage_calls};
use crate::roles::referral::LeaderRead;
use crate::roles::upgrade::UpgradeCall;
use crate::wire::codec::{self, Field, Reply};
use crate::wire::untyped::{AnyMessage, UntypedCodec, decode};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{Holder, NodeId};
use bytes::Bytes;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use std::sync::Arc;
use tonic::body::Body;
use tonic::server::{Grpc, UnaryService};
use tonic::{Request, Response, Status};

type Handler = fn(Arc<PeerServices>, Bytes) -> BoxFuture<'static, Result<AnyMessage, Status>>;

impl PeerServer {
    /// Serves a call with the handler that `find` has for its method.
    pub(super) async fn call_role(
        &self,
        find: fn(&str) -> Option<Handler>,
        request: http::Request<Body>,
    ) -> http::Response<Body> {
        let method = request.uri().path().splitn(3, '/').nth(2);
        let Some(handler) = method.and_then(find) else { return Status::unimplemented("").into_http() };

        let bytes_max = Some(self.options.call_bytes_max);
        let mut server = Grpc::new(UntypedCodec).apply_max_message_size_config(bytes_max, bytes_max);
        server.unary(Method { roles: Arc::clone(&self.served), handler }, request).await
    }
}

struct Method {
    roles: Arc<PeerServices>,
    handler: Handler,
}

impl UnaryService<Bytes> for Method {
    type Response = AnyMessage;
    type Future = BoxFuture<'static, Result<Response<AnyMessage>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        Box::pin((self.handler)(Arc::clone(&self.roles), request.into_inner()).map_ok(Response::new))
    }
}

/// The [`Handler`] of a call that is written out below.
macro_rules! handler {
    ($serve:ident) => {
        Some(|roles, message| {
            Box::pin(async move {
                let request = decode(message)?;
                $serve(&roles, request).await.map(AnyMessage::new)
            })
        })
    };
}

/// The [`Handler`] of the row named `$wanted`, which calls `$role`.
macro_rules! plain_handler {
    ($role:ident $wanted:ident $(
        $(#[$doc:meta])*
        $name:ident($request:ident) $lane:tt
            $method:ident($($field:ident: $type:ty),*) -> $output:ty $(= $default:expr)?;
    )*) => {
        match $wanted {
            $(stringify!($name) => Some(|roles, message| Box::pin(async move {
                let proto::$request { $($field),* } = decode(message)?;
                $(let $field = Field::field_in($field).map_err(malformed)?;)*
                let reply = roles.$role.get()?.$method($($field),*).await;
                Ok(AnyMessage::new(Reply::reply_out(reply)))
            })),)*
            _ => None,
        }
    };
}

pub(super) fn storage_handler(method: &str) -> Option<Handler> {
    match method {
        "Put" => handler!(put),
        "Read" => handler!(read),
        "ReadGranted" => handler!(read_granted),
        "ReadReplica" => handler!(read_replica),
        "GrantRead" => handler!(grant_read),
        "CreateShards" => handler!(create_shards),
        "SetRetention" => handler!(set_retention),
        "Usage" => handler!(usage),
        _ => storage_calls!(plain_handler storage method),
    }
}

/// The account of a call that returns records.
pub(super) fn read_holder(method: &str, message: Bytes) -> Option<Holder> {
    let request = match method {
        "Read" => codec::read_in(decode(message).ok()?).ok()?,
        "ReadGranted" => codec::granted_read_in(decode(message).ok()?).ok()?.request,
        _ => return None,
    };
    Some(request.holder())
}

pub(super) fn metadata_handler(method: &str) -> Option<Handler> {
    match method {
        "Upgrade" => handler!(upgrade),
        "Recover" => handler!(recover),
        _ => metadata_calls!(plain_handler metadata method),
    }
}

async fn put(roles: &PeerServices, request: proto::PutRequest) -> Result<proto::PutReply, Status> {
    let is_packed = !request.packed_items.is_empty();
    let (request, attempt) = codec::put_in(request).map_err(malformed)?;
    let reply = roles.storage.get()?.put(Arc::new(request), attempt).await;
    Ok(codec::put_reply_out(reply, is_packed))
}

async fn read(roles: &PeerServices, request: proto::ReadRequest) -> Result<proto::ReadReply, Status> {
    let follower = request.follower_node.map(NodeId);
    let request = codec::read_in(request).map_err(malformed)?;
    let read = match follower {
        Some(follower) => roles.storage.get()?.read_or_refer(request, follower).await,
        None => roles.storage.get()?.read(request).await.map(LeaderRead::Served),
    };
    Ok(codec::leader_read_out(read))
}

async fn read_granted(roles: &PeerServices, request: proto::GrantedRead) -> Result<proto::ReadReply, Status> {
    let read = codec::granted_read_in(request).map_err(malformed)?;
    Ok(codec::read_reply_out(roles.storage.get()?.read_granted(read).await))
}

async fn read_replica(roles: &PeerServices, request: proto::ReadRequest) -> Result<proto::ReadReply, Status> {
    let request = codec::read_in(request).map_err(malformed)?;
    Ok(codec::read_reply_out(roles.storage.get()?.read_replica(request).await))
}

async fn grant_read(roles: &PeerServices, request: proto::ReadRequest) -> Result<proto::GrantReadReply, Status> {
    let request = codec::read_in(request).map_err(malformed)?;
    Ok(Reply::reply_out(roles.storage.get()?.grant_read(request).await))
}

async fn create_shards(roles: &PeerServices, request: proto::CreateShardsRequest) -> Result<proto::DoneReply, Status> {
    let (group, new) = codec::create_shards_in(request).map_err(malformed)?;
    Ok(Reply::reply_out(roles.storage.get()?.create_shards(group, Arc::new(new)).await))
}

async fn set_retention(roles: &PeerServices, request: proto::SetRetentionRequest) -> Result<proto::DoneReply, Status> {
    let (group, new) = codec::set_retention_in(request).map_err(malformed)?;
    Ok(Reply::reply_out(roles.storage.get()?.set_retention(group, new).await))
}

async fn usage(roles: &PeerServices, request: proto::UsageRequest) -> Result<proto::UsageReply, Status> {
    let detail = codec::usage_in(request);
    Ok(Reply::reply_out(roles.storage.get()?.usage(detail).await))
}

async fn recover(roles: &PeerServices, request: proto::ProposeRequest) -> Result<proto::ProposeReply, Status> {
    Ok(Reply::reply_out(roles.recovery.get()?.serve_recovery(request.command).await))
}

async fn upgrade(roles: &PeerServices, request: proto::UpgradeRequest) -> Result<proto::UpgradeReply, Status> {
    // UNIMPLEMENTED would identify an older build, and restart the wait.
    let node = roles.upgrade.get().map_err(|_| Status::unavailable("the node is starting"))?;
    let call = if request.finish { UpgradeCall::Finish } else { UpgradeCall::Report };
    let report = node.upgrade(call).await.map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(proto::UpgradeReply {
        feature_level: report.feature_level.into(),
        wait_seconds: report.wait.as_secs(),
        waited_seconds: report.waited.map(|waited| waited.as_secs()),
        obstacles: report.obstacles,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::*;
    use anabranch_catalog::Ending;
    use anabranch_types::{Counter, MapVersion, RecordMark};

    /// The lines of `peer.proto` that declare the methods of `service`.
    fn declared(service: &str) -> Vec<&'static str> {
        let file = include_str!("../../../../../../proto/anabranch/peer/v1/peer.proto");
        let lines = file.split_once(&format!("service {service} ")).unwrap().1.lines();
        lines.take_while(|line| *line != "}").filter_map(|line| line.trim().strip_prefix("rpc ")).collect()
    }

    #[test]
    fn every_method_of_the_protocol_has_a_handler() {
        let name = |line: &'static str| line.split_once('(').unwrap().0;
        for method in declared("StorageCalls").into_iter().map(name) {
            assert!(storage_handler(method).is_some() && metadata_handler(method).is_none(), "{method}");
        }
        for method in declared("MetadataCalls").into_iter().map(name) {
            assert!(metadata_handler(method).is_some() && storage_handler(method).is_none(), "{method}");
        }
    }

    #[test]
    fn every_row_has_the_messages_that_the_protocol_declares() {
        macro_rules! assert_declared {
            ($service:ident $(
                $(#[$doc:meta])*
                $name:ident($request:ident) $lane:tt $method:ident $parameters:tt -> $output:ty $(= $default:expr)?;
            )*) => {$(
                let reply = std::any::type_name::<<$output as Reply>::Message>().rsplit("::").next().unwrap();
                let row = format!("{}({}) returns ({reply});", stringify!($name), stringify!($request));
                assert!(declared(stringify!($service)).contains(&row.as_str()), "{row}");
            )*};
        }
        storage_calls!(assert_declared StorageCalls);
        metadata_calls!(assert_declared MetadataCalls);
    }
}
