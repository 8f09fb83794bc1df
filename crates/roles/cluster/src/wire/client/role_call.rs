//! One call to the storage or metadata role of another node.

use super::connection::Connection;
use super::failure::CallFailure;
use super::lane::Lane;
use super::read_stream;
use crate::call_deadline;
use crate::error::NodeError;
use crate::wire::charged::MessageCharge;
use crate::wire::codec::{self, Decoded};
use crate::wire::untyped::{self, AnyMessage, UntypedCodec};
use anabranch_telemetry::fields::SPAN_KIND;
use anabranch_telemetry::{OTHER, RpcSystem, is_in_trace, propagate_trace, record_failure, record_rpc};
use anabranch_types::GroupId;
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tonic::client::Grpc;
use tonic::{Code, Request, Response};
use tracing::{Instrument, Span, info_span};

/// The read stream copies a reply once more on each node. Above this size that costs about as much as a call.
const STREAMED_REPLY_BYTES_MAX: usize = 128 << 10;

pub(super) struct RoleCall {
    pub service: &'static str,
    pub method: &'static str,
    pub group: GroupId,
    pub message: AnyMessage,
    /// Charged with the reply's bytes as they arrive.
    pub charge: Option<MessageCharge>,
    /// Whether an older node may lack the method. Its reply is then the empty message.
    pub is_optional: bool,
    /// Whether the read stream may carry it.
    pub is_streamed: bool,
}

impl RoleCall {
    pub fn new(service: &'static str, method: &'static str, group: GroupId, message: AnyMessage) -> Self {
        RoleCall { service, method, group, message, charge: None, is_optional: false, is_streamed: false }
    }

    /// Makes the call and converts its reply with `read`. This is compiled for each reply type, so keep it small.
    pub async fn run<M: Message + Default, T>(
        self,
        lane: &Arc<Lane>,
        read: impl FnOnce(M) -> Decoded<T>,
    ) -> Result<T, NodeError> {
        let group = self.group;
        let span = self.span(lane);
        let reply = self.send(lane).instrument(span.clone()).await;
        let result = match reply.and_then(|reply| untyped::decode(reply).map_err(CallFailure::of_status)) {
            Ok(reply) => codec::replied(read(reply)),
            Err(failure) => Err(failure.into_node_error(group)),
        };
        result.inspect_err(|error| record_failure(&span, OTHER, error))
    }

    /// Within a trace, the call has its own span, and the other node continues it.
    fn span(&self, lane: &Lane) -> Span {
        if !is_in_trace() {
            return Span::none();
        }
        let span = info_span!("peer_call", node = %lane.node, group = %self.group, { SPAN_KIND } = "client");
        record_rpc(&span, RpcSystem::Grpc, || Some(format!("{}/{}", self.service, self.method)), None);
        span
    }

    fn send(self, lane: &Arc<Lane>) -> BoxFuture<'_, Result<Bytes, CallFailure>> {
        // A trace continues in the headers of a call.
        if !self.is_streamed || is_in_trace() {
            return self.send_unary(lane);
        }
        Box::pin(async move {
            let is_large = lane.has_large_reads.load(Ordering::Relaxed);
            let streamed = if is_large { None } else { read_stream::call(lane, &self).await? };
            let reply = match streamed {
                Some(reply) => reply,
                None => self.send_unary(lane).await?,
            };
            lane.has_large_reads.store(reply.len() > STREAMED_REPLY_BYTES_MAX, Ordering::Relaxed);
            Ok(reply)
        })
    }

    fn send_unary(self, lane: &Arc<Lane>) -> BoxFuture<'_, Result<Bytes, CallFailure>> {
        let RoleCall { service, method, message, charge, is_optional, .. } = self;
        let path = format!("/{service}/{method}").try_into().expect("names of peer.proto form a path");
        let options = &lane.common.options;
        let within = call_deadline::left(lane.common.env.clock.monotonic()).unwrap_or(options.call_max);

        let call = move |connection: Connection, mut request: Request<AnyMessage>| async move {
            propagate_trace(request.metadata_mut().as_mut());
            if let Some(charge) = charge {
                request.extensions_mut().insert(charge);
            }
            let origin = connection.origin();
            let mut client = Grpc::with_origin(connection, origin).max_decoding_message_size(options.call_bytes_max);
            match client.unary(request, path, UntypedCodec).await {
                Err(status) if is_optional && status.code() == Code::Unimplemented => Ok(Response::new(Bytes::new())),
                reply => reply,
            }
        };
        Box::pin(lane.call(within, message, call))
    }
}

/// Implements the rows of a table of calls, with the `prepare` method of the remote role.
macro_rules! remote_methods {
    (@method [custom] $($row:tt)*) => {};
    (
        @method [on $lane:ident for $group:expr] $name:ident($request:ident)
            $method:ident($($field:ident: $type:ty),*) -> $output:ty
    ) => {
        fn $method(&self, $($field: $type),*) -> BoxFuture<'_, Result<$output, NodeError>> {
            Box::pin(async move {
                let message = proto::$request { $($field: $field.field_out()),* };
                let call = self.prepare(stringify!($name), $group, message)?;
                call.run(&self.links.link(self.node).$lane, <$output>::reply_in).await
            })
        }
    };
    ($(
        $(#[$doc:meta])*
        $name:ident $request:tt $lane:tt $method:ident $parameters:tt -> $output:ty $(= $default:expr)?;
    )*) => {
        $(remote_methods!(@method $lane $name $request $method $parameters -> $output);)*
    };
}
pub(super) use remote_methods;
