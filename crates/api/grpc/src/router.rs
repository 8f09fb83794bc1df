//! Routes a request to its service, and sets up its identity, deadline and memory charge.

use crate::admission::Admission;
use crate::auth::Authenticator;
use crate::backpressure::{Backpressure, ProduceShare};
use crate::call::{Call, Shared, new_request_id};
use crate::charged_body::{CallMemory, RequestBody};
use crate::errors::CallError;
use crate::follow::FollowBody;
use crate::health::HealthService;
use crate::observed_body::{Observation, ObservedBody};
use crate::options::GrpcOptions;
use crate::reflection::Reflection;
use crate::request_messages::RequestMessages;
use crate::services::METHODS;
use crate::streaming::StreamingCalls;
use anabranch_http::{Backend, ConnectionContext, Http2Protocol, Pieces, ProtocolFuture, transfer_grace};
use anabranch_proto::health::v1::health_server::HealthServer;
use anabranch_proto::timeout;
use anabranch_proto::v1::account_server::AccountServer;
use anabranch_proto::v1::channels_server::ChannelsServer;
use anabranch_proto::v1::consumer_groups_server::ConsumerGroupsServer;
use anabranch_proto::v1::consumers_server::ConsumersServer;
use anabranch_proto::v1::queue_records_server::QueueRecordsServer;
use anabranch_proto::v1::queues_server::QueuesServer;
use anabranch_proto::v1::records_server::RecordsServer;
use anabranch_proto::v1::resources_server::ResourcesServer;
use anabranch_proto::v1::streams_server::StreamsServer;
use anabranch_runtime::{DeferredSpan, Env, Stalled};
use anabranch_service::{ApiError, Kinesis};
use anabranch_telemetry::fields::SPAN_KIND;
use anabranch_telemetry::{RpcSystem, Traffic, continue_trace, keep_if_traced, record_rpc};
use anabranch_types::{Holder, RequestId};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, Uri};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use std::convert::Infallible;
use std::future::Future;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::codegen::Service;
use tracing::field::Empty;
use tracing::info_span;
use uuid::Uuid;

/// The full names of the services.
pub(crate) const STREAMS: &str = "anabranch.v1.Streams";
pub(crate) const RECORDS: &str = "anabranch.v1.Records";
pub(crate) const CONSUMERS: &str = "anabranch.v1.Consumers";
pub(crate) const CONSUMER_GROUPS: &str = "anabranch.v1.ConsumerGroups";
pub(crate) const QUEUES: &str = "anabranch.v1.Queues";
pub(crate) const QUEUE_RECORDS: &str = "anabranch.v1.QueueRecords";
pub(crate) const CHANNELS: &str = "anabranch.v1.Channels";
pub(crate) const RESOURCES: &str = "anabranch.v1.Resources";
pub(crate) const ACCOUNT: &str = "anabranch.v1.Account";
pub(crate) const HEALTH: &str = "grpc.health.v1.Health";
pub(crate) const REFLECTION: &str = "grpc.reflection.v1.ServerReflection";
pub(crate) const REFLECTION_ALPHA: &str = "grpc.reflection.v1alpha.ServerReflection";

/// The streaming methods that need no credentials.
const WATCH: &str = "grpc.health.v1.Health/Watch";
const REFLECT: &str = "grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
const REFLECT_ALPHA: &str = "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo";
/// The methods whose responses report writes.
const PUT_RECORD: &str = "anabranch.v1.Records/PutRecord";
const PUT_RECORDS: &str = "anabranch.v1.Records/PutRecords";
const PRODUCE: &str = "anabranch.v1.Records/Produce";
/// The methods that a worker calls by itself, for as long as it runs.
const RENEW: &str = "anabranch.v1.ConsumerGroups/Renew";
const CHECKPOINT: &str = "anabranch.v1.ConsumerGroups/Checkpoint";
const UNKNOWN_METHOD: &str = "unknown";
/// The size limit of a health request, which holds only a service name.
const HEALTH_BYTES_MAX: usize = 1 << 10;
/// The size limit of a reflection request, which is the default of gRPC.
const REFLECTION_BYTES_MAX: usize = 4 << 20;

/// The methods outside `anabranch.v1`, in the form of [`METHODS`].
const STANDARD_METHODS: &[&str] = &["grpc.health.v1.Health/Check", WATCH, REFLECT, REFLECT_ALPHA];

/// The gRPC API. Register it with `HttpServer::with_protocol`.
pub struct GrpcApi {
    backend: Backend<dyn Kinesis>,
    authenticator: Authenticator,
    shared: Arc<Shared>,
    public_streams: Arc<Semaphore>,
    /// Created by the first Produce call, whose connection has the memory budget.
    produce_share: OnceLock<ProduceShare>,
    reflection: Reflection,
    env: Env,
}

impl GrpcApi {
    /// Creates the API. Its tasks run in the server's API task group, not in that of `env`.
    pub fn new(backend: Backend<dyn Kinesis>, options: GrpcOptions, env: Env) -> Self {
        let long_streams = StreamingCalls::new(options.limits.long_streams_max, &env.pools);
        let public_streams = Arc::new(Semaphore::new(options.limits.public_streams_max.min(Semaphore::MAX_PERMITS)));
        let authenticator = Authenticator::new(&options);
        let reflection = Reflection::new();
        GrpcApi {
            backend,
            authenticator,
            shared: Arc::new(Shared { options, long_streams }),
            public_streams,
            produce_share: OnceLock::new(),
            reflection,
            env,
        }
    }

    /// Acquires a permit if `method` is a public stream.
    fn permit_for(&self, method: &str) -> Result<Option<OwnedSemaphorePermit>, Status> {
        let full = match method {
            // After UNIMPLEMENTED a client continues without health checks. After any other status it would stop
            // calling this node. Source: gRFC A17.
            WATCH => Status::unimplemented("This node has reached its limit of health watchers; call Check instead."),
            REFLECT | REFLECT_ALPHA => {
                Status::resource_exhausted("This node has reached its limit of streaming calls; retry.")
            }
            _ => return Ok(None),
        };
        Arc::clone(&self.public_streams).try_acquire_owned().map(Some).map_err(|_| full)
    }

    fn backpressure(&self, connection: &ConnectionContext, memory: CallMemory) -> Backpressure {
        let timeouts = &self.shared.options.timeouts;
        let new = || ProduceShare::new(connection.memory.usage().bytes_max, Arc::clone(&connection.waits));
        Backpressure::new(self.produce_share.get_or_init(new).clone(), memory, self.env.clone(), timeouts.request)
    }

    /// Not charged, so that probes succeed even when memory is exhausted.
    async fn serve_health(
        &self,
        request: Request<Incoming>,
        connection: &ConnectionContext,
    ) -> Result<Response<Body>, Status> {
        let calls =
            HealthService { serving: connection.resolve(&self.backend).is_ok(), stopping: connection.tasks.stopping() };
        let mut server = HealthServer::new(calls).accept_compressed(Gzip).max_decoding_message_size(HEALTH_BYTES_MAX);
        Ok(infallible(server.call(stripped_head(request)).await))
    }

    /// Health and reflection are always available, without credentials. All other services need an authenticated
    /// caller and a started node.
    async fn route(
        &self,
        request: Request<Incoming>,
        connection: ConnectionContext,
        id: RequestId,
        bytes: CallMemory,
    ) -> Result<Response<Body>, Status> {
        let (parts, body) = request.into_parts();
        let service = service_of(&parts);
        let longest = self.shared.options.timeouts.request;
        if service == HEALTH {
            return within(longest, self.serve_health(Request::from_parts(parts, body), &connection)).await;
        }

        let shared_body = RequestBody::new(body);
        let messages = |bytes_max| RequestMessages::new(&parts, shared_body.clone(), bytes.clone(), bytes_max);
        let mut body = match service {
            REFLECTION | REFLECTION_ALPHA => {
                let body = messages(REFLECTION_BYTES_MAX);
                return Ok(self.reflection.call(Request::from_parts(parts, body), bytes.evict).await);
            }
            STREAMS | RECORDS | CONSUMERS | CONSUMER_GROUPS | QUEUES | QUEUE_RECORDS | CHANNELS | RESOURCES
            | ACCOUNT
                if parts.method == Method::POST =>
            {
                let mut body = messages(self.shared.options.limits.message_bytes_max);
                let is_produce = parts.uri.path().strip_prefix('/') == Some(PRODUCE);
                body.backpressure = is_produce.then(|| self.backpressure(&connection, bytes.clone()));
                body.admission = (!is_produce).then(|| Admission::new(bytes.clone(), Arc::clone(&connection.waits)));
                body
            }
            _ => return Err(no_such_service()),
        };

        let to_status = |error: ApiError| CallError::from(error).to_status();
        let backend = connection.resolve(&self.backend).map_err(to_status)?;
        let client = connection.client_name.as_ref();
        let now = self.env.clock.wall();
        let caller = self.authenticator.identify(&parts, client, connection.origin, now).map_err(|error| {
            let action = format!("grpc:{}", method_of(parts.uri.path()));
            self.authenticator.verifier.audit_rejection(&parts, id, connection.origin, &action, error.code.name());
            to_status(error)
        })?;
        connection.authenticate(&caller.principal);
        bytes.set_holder(Holder::of_user(caller.principal.user()));

        let granted = parts.headers.get(timeout::HEADER).and_then(|value| timeout::read(value.to_str().ok()?));
        let call = Call {
            service: backend,
            caller,
            request_id: id,
            ends_at: granted.map(|granted| self.env.clock.monotonic() + granted),
            accepts_compressed: parts.headers.get("anabranch-compressed").is_some_and(|codec| codec == "zstd"),
            body: shared_body,
            bytes,
            outflow: connection.outflow,
            shared: Arc::clone(&self.shared),
            env: Env { tasks: connection.tasks, ..self.env.clone() },
        };

        let inbox = body.open_inbox();
        let operation = parts.uri.path().rsplit('/').next().unwrap_or_default();
        let progress = body.start_timeout(longest, transfer_grace(operation));
        let served = pin!(inbox.scope(serve(service, call, Request::from_parts(parts, body))));
        let served = async { progress.limit(served).await.map_err(stalled)? };
        match granted {
            Some(span) => within(span, served).await,
            None => served.await,
        }
    }
}

impl Http2Protocol for GrpcApi {
    /// `application/grpc`, alone or with `+` and an encoding. Source: gRPC over HTTP/2, Content-Type.
    fn matches(&self, head: &Parts) -> bool {
        let text = head.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
        let rest = text.strip_prefix(b"application/grpc");
        rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
    }

    fn serve(&self, request: Request<Incoming>, connection: ConnectionContext) -> ProtocolFuture<'_> {
        Box::pin(async move {
            let id = new_request_id(&self.env);
            let uuid = Uuid::from_u128(id.0);
            let method = method_of(request.uri().path());
            let mut observation = Observation::begin(method, Arc::clone(&self.env.clock));
            let span = DeferredSpan::new(
                move || info_span!("grpc_request", request_id = %uuid, method, { SPAN_KIND } = Empty),
            );
            continue_trace(span.span(), request.headers(), traffic_of(method));
            let known_method = || (method != UNKNOWN_METHOD).then(|| method.to_owned());
            record_rpc(span.span(), RpcSystem::Grpc, known_method, connection.origin.address);
            observation.span = keep_if_traced(|| span.span().clone());
            let bytes = if matches!(method, REFLECT | REFLECT_ALPHA) {
                // An unauthenticated caller may share its connection with authenticated ones, so eviction must
                // never close that.
                CallMemory::new(connection.unauthenticated_memory.clone(), connection.tasks.stopping().child_token())
            } else {
                CallMemory::new(connection.memory.clone(), connection.outflow.evict().clone())
            };
            let result = match self.permit_for(method) {
                Ok(permit) => {
                    observation.permit = permit;
                    span.instrument(self.route(request, connection, id, bytes.clone())).await
                }
                Err(full) => Err(full),
            };
            let mut response = result.unwrap_or_else(Status::into_http);
            let is_charged = FollowBody::install(&mut response);
            observation.head(response.headers());
            let uuid = HeaderValue::try_from(uuid.to_string()).expect("a UUID is ASCII");
            response.headers_mut().insert("x-amzn-requestid", uuid);
            let reports_writes = matches!(method, PUT_RECORD | PUT_RECORDS | PRODUCE);
            // The request is processed, however slowly the client reads the response. Release its charge, or pass it
            // to a response that reports writes.
            let request_charge = (!matches!(method, PRODUCE | REFLECT | REFLECT_ALPHA)).then(|| bytes.take_charge());
            let request_charge = request_charge.filter(|_| reports_writes);
            let evict = bytes.evict.clone();
            response.map(|body| {
                let body = ObservedBody {
                    body,
                    bytes,
                    request_charge,
                    reports_writes,
                    is_charged,
                    is_out_of_memory: false,
                    observation,
                }
                .boxed_unsync();
                if matches!(method, REFLECT | REFLECT_ALPHA) && !body.is_end_stream() {
                    return Pieces::of(body, evict, &self.env.tasks, || ()).boxed_unsync();
                }
                body
            })
        })
    }
}

fn stalled(_: Stalled) -> Status {
    Status::deadline_exceeded("The request timed out because it made no progress; its outcome is unknown.")
}

/// Applies a timeout to a call.
async fn within(
    span: Duration,
    result: impl Future<Output = Result<Response<Body>, Status>>,
) -> Result<Response<Body>, Status> {
    tokio::time::timeout(span, result).await.unwrap_or_else(|_| {
        Err(Status::deadline_exceeded(format!("The request timed out after {span:?}; its outcome is unknown.")))
    })
}

/// Passes the request to the generated server of `service`.
async fn serve(service: &str, call: Call, request: Request<RequestMessages>) -> Result<Response<Body>, Status> {
    let bytes_max = call.shared.options.limits.message_bytes_max;
    // The messages arrive decompressed, but tonic still checks the `grpc-encoding` header.
    macro_rules! serve_with {
        ($server:ident) => {
            $server::new(call).accept_compressed(Gzip).max_decoding_message_size(bytes_max).call(request).await
        };
    }
    Ok(infallible(match service {
        STREAMS => serve_with!(StreamsServer),
        RECORDS => serve_with!(RecordsServer),
        CONSUMERS => serve_with!(ConsumersServer),
        CONSUMER_GROUPS => serve_with!(ConsumerGroupsServer),
        QUEUES => serve_with!(QueuesServer),
        QUEUE_RECORDS => serve_with!(QueueRecordsServer),
        CHANNELS => serve_with!(ChannelsServer),
        RESOURCES => serve_with!(ResourcesServer),
        ACCOUNT => serve_with!(AccountServer),
        _ => return Err(no_such_service()),
    }))
}

/// Drops all of the head but the path and a gzip encoding. Anyone can open a health request and stall it, and it is not
/// charged.
fn stripped_head<B>(request: Request<B>) -> Request<B> {
    let path: Uri = request.uri().path().parse().unwrap_or_default();
    let is_gzip = request.headers().get("grpc-encoding").is_some_and(|name| name == "gzip");
    let mut stripped = Request::new(request.into_body());
    if is_gzip {
        stripped.headers_mut().insert("grpc-encoding", HeaderValue::from_static("gzip"));
    }
    *stripped.uri_mut() = path;
    stripped
}

fn no_such_service() -> Status {
    Status::unimplemented("This server has no such service.")
}

/// The service that a path names, or an empty string if it is unknown.
fn service_of(parts: &Parts) -> &'static str {
    let name = parts.uri.path().trim_start_matches('/').split('/').next();
    let services = [
        STREAMS,
        RECORDS,
        CONSUMERS,
        CONSUMER_GROUPS,
        QUEUES,
        QUEUE_RECORDS,
        CHANNELS,
        RESOURCES,
        ACCOUNT,
        HEALTH,
        REFLECTION,
        REFLECTION_ALPHA,
    ];
    services.into_iter().find(|service| Some(*service) == name).unwrap_or_default()
}

/// The `method` label for a path.
fn method_of(path: &str) -> &'static str {
    let name = path.strip_prefix('/').unwrap_or(path);
    METHODS.iter().chain(STANDARD_METHODS).find(|method| **method == name).copied().unwrap_or(UNKNOWN_METHOD)
}

fn traffic_of(method: &str) -> Traffic {
    if matches!(method, RENEW | CHECKPOINT | UNKNOWN_METHOD) || STANDARD_METHODS.contains(&method) {
        Traffic::Routine
    } else {
        Traffic::Application
    }
}

fn infallible(result: Result<Response<Body>, Infallible>) -> Response<Body> {
    result.unwrap_or_else(|never| match never {})
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_proto::PUBLIC_DESCRIPTORS;
    use prost::Message;
    use prost_types::FileDescriptorSet;

    #[test]
    fn a_health_request_keeps_only_its_path() {
        let input = Request::post("http://broker/grpc.health.v1.Health/Check?x=y").header("x", "y").body(());
        let (kept, ()) = stripped_head(input.expect("well formed")).into_parts();
        assert_eq!((kept.uri.to_string().as_str(), kept.headers.len()), ("/grpc.health.v1.Health/Check", 0));
    }

    #[test]
    fn every_public_method_has_a_name_for_metrics() {
        let set = FileDescriptorSet::decode(PUBLIC_DESCRIPTORS).expect("the build wrote it");
        let mut paths = Vec::new();
        for file in &set.file {
            for service in &file.service {
                let methods = service.method.iter().map(|method| method.name());
                paths.extend(methods.map(|method| format!("{}.{}/{method}", file.package(), service.name())));
            }
        }
        assert_eq!(paths.len(), METHODS.len() + STANDARD_METHODS.len() - 2, "all but reflection, which is not ours");
        for path in paths {
            assert_eq!(method_of(&format!("/{path}")), path);
        }
        assert_eq!(method_of("/anabranch.v1.Records/Drop"), "unknown");
    }
}
