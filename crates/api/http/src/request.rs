//! The path of one AWS request: head checks, body, signature, service call, response headers and metrics.
//!
//! The request continues in [`Service::call`]. `anabranch-aws-api` implements it for Kinesis.

use crate::body::{self, BodyError, Collected};
use crate::connection::ConnectionState;
use crate::gzip::{GzipError, gunzip, is_gzip};
use crate::metrics;
use crate::response::{NO_MEMORY, ResponseBody, needs_chunks};
use crate::server::HttpServer;
use crate::service::{Call, OperationInfo, RETRY_AFTER, Rejection, Reply, Service, transfer_grace};
use crate::sigv4::{BodyHash, Claim, Signer};
use crate::unauthenticated::head_bytes;
use crate::{backend, cors, dates, missing_service, trace};
use anabranch_memory::{Charge, UNCHARGED_BYTES_MAX};
use anabranch_runtime::{DeferredSpan, Env};
use anabranch_service::{ApiError, ErrorCode, Numbering, Principal, RequestContext};
use anabranch_telemetry::GaugeGuard;
use anabranch_telemetry::fields::SPAN_KIND;
use anabranch_telemetry::{continue_trace, keep_if_traced, record_response};
use anabranch_types::{Holder, Region, RequestId};
use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, DATE, EXPECT, ORIGIN};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, Version};
use http_body_util::Either;
use hyper::body::Body;
use std::time::Duration;
use tracing::field::Empty;
use tracing::{Span, debug, info_span};
use uuid::Uuid;

/// How long the server waits for a service past the request's deadline.
const DEADLINE_GRACE: Duration = Duration::from_secs(5);
/// A 503 response tells the client to wait from one to two times this long. The three attempts of an SDK then outlast
/// an election, and the second after which slow clients lose their memory. The jitter spreads the retries.
const UNAVAILABLE_RETRY_MILLIS: u64 = 500;
/// Random bytes in `x-amz-id-2`. Source: recorded AWS responses.
const ID_2_BYTES: usize = 72;

/// One request, without its body.
struct Exchange<'a> {
    service: &'a dyn Service,
    head: &'a Parts,
    connection: &'a ConnectionState,
    request_id: RequestId,
    operation: OperationInfo,
}

/// How much of the request body the server has read.
#[derive(Clone, Copy)]
enum BodyProgress {
    /// Nothing. A client that sent `Expect: 100-continue` is still waiting.
    NotStarted,
    Partial,
    TimedOut,
    Complete {
        bytes: usize,
    },
}

impl Exchange<'_> {
    fn reject(&self, rejection: Rejection) -> Reply {
        self.service.reject(self.head, self.request_id, rejection)
    }
}

impl HttpServer {
    pub(crate) async fn handle_aws<B: Body<Data = Bytes> + Unpin>(
        &self,
        service: &dyn Service,
        head: &Parts,
        body: &mut B,
        connection: &ConnectionState,
    ) -> Response<ResponseBody> {
        let (request_id, id_2) = random_ids(&self.env);
        let operation = service.operation(head);
        let span = DeferredSpan::new(
            move || info_span!("aws_request", %request_id, operation = operation.name, { SPAN_KIND } = Empty),
        );
        continue_trace(span.span(), &head.headers, trace::traffic(service, operation));
        if operation != OperationInfo::UNKNOWN {
            trace::name_span(span.span(), service, operation, connection.origin.address);
        }

        let exchange = Exchange { service, head, connection, request_id: RequestId(request_id.as_u128()), operation };
        let mut response = span.instrument(self.respond(&exchange, body)).await;

        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            let millis = UNAVAILABLE_RETRY_MILLIS + self.env.random.u64() % UNAVAILABLE_RETRY_MILLIS;
            response.headers_mut().entry(RETRY_AFTER).or_insert(millis.into());
        }
        if head.headers.contains_key(ORIGIN) && head.method != Method::OPTIONS {
            cors::expose(&mut response);
        }

        let headers = response.headers_mut();
        headers.insert("x-amzn-requestid", HeaderValue::try_from(request_id.to_string()).expect("a UUID is ASCII"));
        headers.insert("x-amz-id-2", id_2);
        // `anabranch mirror` relies on ordered and deduplicated puts only if it gets this header back.
        if head.headers.contains_key("anabranch-identify") {
            headers.insert("anabranch-identify", HeaderValue::from_static("1"));
        }
        let now = dates::format_http(self.env.clock.wall());
        headers.insert(DATE, HeaderValue::try_from(now).expect("dates are ASCII"));
        response
    }

    /// Produces the response, and counts and logs the request once.
    async fn respond<B: Body<Data = Bytes> + Unpin>(
        &self,
        exchange: &Exchange<'_>,
        body: &mut B,
    ) -> Response<ResponseBody> {
        let Exchange { head, connection, .. } = *exchange;
        if self.check_origin(head).is_ok()
            && let Some(response) = cors::preflight(head)
        {
            return response;
        }

        let _in_flight = GaugeGuard::enter(metrics::requests_in_flight());
        let started = self.env.clock.monotonic();
        let (reply, progress) = self.read_and_call(exchange, body).await;
        let elapsed = self.env.clock.monotonic().saturating_sub(started);

        let operation = reply.operation.unwrap_or(exchange.operation);
        metrics::requests(operation.name, reply.code).increment(1);
        metrics::request_seconds(operation.name).record(elapsed);

        let span = keep_if_traced(Span::current);
        // Some protocols name the operation only in the body.
        if exchange.operation == OperationInfo::UNKNOWN {
            trace::name_span(&span, exchange.service, operation, connection.origin.address);
        }
        record_response(&span, reply.code, reply.status.is_server_error());

        let body_bytes = if let BodyProgress::Complete { bytes } = progress { Some(bytes) } else { None };
        debug!(code = reply.code, body_bytes, elapsed_us = elapsed.as_micros() as u64, "request completed");

        let is_body_consumed = self.discard_rest(exchange, body, progress).await;
        let is_chunked = matches!(&reply.body, Either::Left(bytes) if needs_chunks(head, bytes.len()));
        let mut response = Response::new(match reply.body {
            Either::Left(bytes) => self.hold_if_unauthenticated(bytes, head, connection).await,
            Either::Right(stream) => Either::Right(stream),
        });
        *response.status_mut() = reply.status;
        *response.headers_mut() = reply.headers;
        if is_chunked {
            response.headers_mut().remove(CONTENT_LENGTH);
        }
        if head.version < Version::HTTP_2 && !is_body_consumed {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn read_and_call<B: Body<Data = Bytes> + Unpin>(
        &self,
        exchange: &Exchange<'_>,
        body: &mut B,
    ) -> (Reply, BodyProgress) {
        let Exchange { service, head, connection, .. } = *exchange;
        // One of our own operations with a wrong scope gets the signature error of AWS.
        if exchange.operation == OperationInfo::UNKNOWN
            && let Some(error) = missing_service::error(service, head)
        {
            return (missing_service::reply(head, &self.audited(exchange, error)), BodyProgress::NotStarted);
        }
        if let Err(rejection) = self.check_head(exchange) {
            return (exchange.reject(rejection), BodyProgress::NotStarted);
        }

        let claim = self.verifier.check_head(head, service.signing_name(), self.env.clock.wall());
        let has_length = body.size_hint().exact().is_some();
        let user = claim.as_ref().ok().and_then(Claim::user);
        let collected = if claim.is_ok() {
            let holder = connection.last_signer.holder_for(user.clone());
            self.reader.of_client(holder, connection).admit_and_collect(body, head.version).await
        } else {
            self.collect_unauthenticated(head, body, connection).await
        };
        let Collected { bytes, hash, mut charge } = match collected {
            Ok(collected) => collected,
            Err(body_error) => {
                let progress = match body_error {
                    BodyError::TooLarge if has_length => BodyProgress::NotStarted,
                    BodyError::NotAdmitted => BodyProgress::NotStarted,
                    BodyError::TooSlow => BodyProgress::TimedOut,
                    BodyError::TooLarge | BodyError::NoMemory | BodyError::Broken => BodyProgress::Partial,
                };
                let rejection = match claim {
                    // A retry would not help this client, so report the signature error.
                    Err(error) if body_error == BodyError::NoMemory => Rejection::Other(self.audited(exchange, error)),
                    Ok(_) | Err(_) => self.body_rejection(body_error),
                };
                return (exchange.reject(rejection), progress);
            }
        };

        let progress = BodyProgress::Complete { bytes: bytes.len() };
        let signer = claim.and_then(|claim| self.verifier.verify_claim(head, claim, &hash));
        connection.last_signer.set(user.clone().filter(|_| signer.is_ok()));
        let reply = match signer {
            Ok(signer) => {
                charge.transfer(Holder::of_user(user));
                match self.decompress(exchange, bytes, &mut charge) {
                    Ok(bytes) => self.call(exchange, signer, bytes, &hash, charge).await,
                    Err(error) => exchange.reject(Rejection::Other(error)),
                }
            }
            // A compressed body would look malformed to the service, and that error could hide this one.
            Err(error) if is_gzip(&head.headers) => exchange.reject(Rejection::Other(self.audited(exchange, error))),
            Err(error) => self.call_unauthenticated(exchange, error, bytes),
        };
        (reply, progress)
    }

    /// Rejects the request with `error`, unless it has no signature and its operation needs none.
    fn call_unauthenticated(&self, exchange: &Exchange<'_>, error: ApiError, body: Bytes) -> Reply {
        if error.code == ErrorCode::MissingAuthenticationToken {
            let context = RequestContext {
                request_id: exchange.request_id,
                principal: Principal::anonymous(exchange.connection.origin),
                account: self.options.account,
                region: self.options.region.clone().unwrap_or_else(|| Region::parse("us-east-1").expect("a region")),
                deadline: self.env.clock.monotonic() + self.options.timeouts.request,
                numbering: Numbering::None,
                spans: std::collections::BTreeMap::new(),
                stream_uid: None,
                outflow: None,
            };
            if let Some(reply) = exchange.service.call_unsigned(&body, &context, self.env.clock.wall()) {
                return reply;
            }
        }
        exchange.reject(Rejection::Unauthenticated { error: self.audited(exchange, error), body })
    }

    /// Writes a failed authentication to the audit log, and returns its error.
    fn audited(&self, exchange: &Exchange<'_>, error: ApiError) -> ApiError {
        let Exchange { service, head, connection, request_id, operation } = *exchange;
        let action = format!("{}:{}", service.signing_name(), operation.name);
        self.verifier.audit_rejection(head, request_id, connection.origin, &action, error.code.name());
        error
    }

    /// Undoes `Content-Encoding: gzip`. The signature covers the compressed bytes and is verified first, so only
    /// authenticated clients can cause this work.
    fn decompress(&self, exchange: &Exchange<'_>, bytes: Bytes, charge: &mut Charge) -> Result<Bytes, ApiError> {
        if !is_gzip(&exchange.head.headers) {
            return Ok(bytes);
        }
        let bytes_max = self.options.limits.body_bytes_max.min(exchange.service.body_bytes_max());
        let plain = gunzip(&bytes, bytes_max, |bytes| charge.grow_to(body::cost(bytes)));
        plain.map(Bytes::from).map_err(|error| match error {
            GzipError::TooLarge => {
                let message = format!("The request body is larger than {bytes_max} bytes after decompression.");
                ApiError::new(ErrorCode::RequestEntityTooLarge, message)
            }
            GzipError::NoMemory(_) => ApiError::new(ErrorCode::ServiceUnavailable, NO_MEMORY),
            GzipError::Invalid(cause) => {
                ApiError::new(ErrorCode::Serialization, format!("The request body is not valid gzip: {cause}."))
            }
        })
    }

    /// Runs before the body is read, so that these rejections cost no memory.
    fn check_head(&self, exchange: &Exchange<'_>) -> Result<(), Rejection> {
        if head_bytes(exchange.head) > self.options.limits.header_bytes_max as usize {
            return Err(Rejection::HeadTooLarge);
        }
        if exchange.head.method != Method::POST {
            return Err(Rejection::NotPost);
        }
        self.check_origin(exchange.head).map_err(|error| Rejection::Other(self.audited(exchange, error)))?;
        if exchange.connection.opened_during_drain {
            return Err(Rejection::Other(backend::draining()));
        }
        if !exchange.service.is_ready() {
            return Err(Rejection::Other(backend::starting()));
        }
        Ok(())
    }

    /// If any credentials are accepted, any web page that the user visits could read and delete streams.
    fn check_origin(&self, head: &Parts) -> Result<(), ApiError> {
        if !self.verifier.accepts_anyone() || cors::is_origin_allowed(head, &self.options.allowed_origins) {
            return Ok(());
        }
        let message = "This node accepts any credentials, so a web page from another host may call it only if the \
                       page's origin is allowed. Start the node with --allow-origin to allow one.";
        Err(ApiError::new(ErrorCode::AccessDenied, message))
    }

    async fn call(
        &self,
        exchange: &Exchange<'_>,
        signer: Signer,
        body: Bytes,
        hash: &BodyHash,
        charge: Charge,
    ) -> Reply {
        let Exchange { service, head, connection, request_id, operation } = *exchange;
        let timeout = self.options.timeouts.request;
        let (principal, region) = signer.into_caller(connection.origin);
        connection.authenticate(&principal);
        let context = RequestContext {
            request_id,
            principal,
            account: self.options.account,
            region,
            deadline: self.env.clock.monotonic() + timeout,
            numbering: Numbering::None,
            spans: std::collections::BTreeMap::new(),
            stream_uid: None,
            outflow: Some(connection.outflow.clone()),
        };

        let env = &self.api_env;
        let memory = charge.budget();
        let body_hash = self.verifier.needs_body_hash().then_some(hash);
        let call =
            service.call(Call { head, body, body_hash, context, env, memory, evict: connection.outflow.evict() });
        let reply = tokio::time::timeout(timeout + transfer_grace(operation.name) + DEADLINE_GRACE, call).await;
        match reply {
            Ok(reply) => charge_reply(exchange, reply, charge),
            Err(_) => exchange.reject(Rejection::Other(timed_out(operation))),
        }
    }

    fn body_rejection(&self, error: BodyError) -> Rejection {
        let (code, message) = match error {
            BodyError::TooSlow => return Rejection::BodyTooSlow,
            BodyError::TooLarge => (
                ErrorCode::RequestEntityTooLarge,
                format!("The request body is larger than {} bytes.", self.options.limits.body_bytes_max),
            ),
            BodyError::NotAdmitted | BodyError::NoMemory => (ErrorCode::ServiceUnavailable, NO_MEMORY.to_owned()),
            BodyError::Broken => (ErrorCode::Serialization, String::new()),
        };
        Rejection::Other(ApiError::new(code, message))
    }

    /// Reads and drops the rest of a rejected body. Returns whether the body has ended.
    ///
    /// An HTTP/1.1 client that writes before it reads would otherwise see a reset instead of the error.
    async fn discard_rest<B: Body<Data = Bytes> + Unpin>(
        &self,
        exchange: &Exchange<'_>,
        body: &mut B,
        progress: BodyProgress,
    ) -> bool {
        let is_sending = match progress {
            BodyProgress::Complete { .. } => return true,
            BodyProgress::NotStarted => !exchange.head.headers.contains_key(EXPECT),
            BodyProgress::Partial => true,
            BodyProgress::TimedOut => false,
        };
        body.is_end_stream() || (is_sending && self.discard(exchange.head, body, exchange.connection).await)
    }
}

/// A read is safe to retry. A write may have taken effect.
fn timed_out(operation: OperationInfo) -> ApiError {
    if operation.is_read {
        return ApiError::new(ErrorCode::ServiceUnavailable, "The request timed out; retry.");
    }
    ApiError::new(ErrorCode::InternalFailure, "The request timed out; its outcome is unknown.")
}

/// Moves the request's memory charge to a large successful reply until the client has read it.
///
/// If the budget is exhausted, a read gets a retryable error. The result of a write is always sent.
fn charge_reply(exchange: &Exchange<'_>, mut reply: Reply, mut charge: Charge) -> Reply {
    let Either::Left(bytes) = &mut reply.body else { return reply };
    if reply.is_charged || !reply.status.is_success() || bytes.len() <= UNCHARGED_BYTES_MAX {
        return reply;
    }
    let operation = reply.operation.unwrap_or(exchange.operation);
    if charge.grow_to(bytes.len()).is_err() && operation.is_read {
        let error = ApiError::new(ErrorCode::ServiceUnavailable, NO_MEMORY);
        return exchange.reject(Rejection::Other(error)).with_operation(operation);
    }
    charge.shrink_to(bytes.len());
    *bytes = charge.hold_for_client(std::mem::take(bytes), exchange.connection.outflow.evict().clone());
    reply
}

/// Returns the values of `x-amzn-RequestId` and `x-amz-id-2`.
pub(crate) fn random_ids(env: &Env) -> (Uuid, HeaderValue) {
    let mut random = [0; 16 + ID_2_BYTES];
    env.random.fill(&mut random);
    let (for_request_id, for_id_2) = random.split_at(16);
    let request_id = uuid::Builder::from_random_bytes(for_request_id.try_into().expect("split at 16")).into_uuid();
    let id_2: String = base64_simd::STANDARD.encode_type(for_id_2);
    (request_id, HeaderValue::try_from(id_2).expect("base64 is ASCII"))
}
