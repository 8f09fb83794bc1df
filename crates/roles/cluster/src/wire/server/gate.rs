//! Authenticates each call, applies its deadline and dispatches it to its service.

use super::PeerServer;
use super::role_calls::{metadata_handler, storage_handler};
use super::slots::Slot;
use crate::node_identity::NodeIdentity;
use crate::wire::charged::{Charged, MessageCharge, OnExhaustion};
use crate::wire::greeting::SERVICE as GREETING;
use crate::wire::identity::{RELAYED, advertised_address};
use crate::wire::rejection::{RejectedField, Rejection};
use crate::wire::secret::Nonce;
use anabranch_proto::peer::v1::joining_server::SERVICE_NAME as JOINING;
use anabranch_proto::peer::v1::metadata_calls_server::SERVICE_NAME as METADATA;
use anabranch_proto::peer::v1::replica_appends_server::SERVICE_NAME as APPENDS;
use anabranch_proto::peer::v1::replica_messages_server::SERVICE_NAME as MESSAGES;
use anabranch_proto::peer::v1::replica_snapshots_server::SERVICE_NAME as SNAPSHOTS;
use anabranch_proto::peer::v1::storage_calls_server::SERVICE_NAME as STORAGE;
use anabranch_proto::peer::v1::storage_puts_server::SERVICE_NAME as PUTS;
use anabranch_proto::peer::v1::storage_reads_server::SERVICE_NAME as READS;
use anabranch_proto::timeout;
use anabranch_telemetry::fields::SPAN_KIND;
use anabranch_telemetry::{RpcSystem, Traffic, carries_trace, continue_trace, record_failure, record_rpc};
use http::{HeaderMap, Request, Response};
use hyper::body::Incoming;
use std::convert::Infallible;
use std::net::IpAddr;
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;
use tracing::field::Empty;
use tracing::{Instrument, Span, info_span};

/// The flag and the length that precede a gRPC message.
const PREFIX_BYTES: usize = 5;

/// The memory cost of a call: its message, and the command that copies its records into the log.
///
/// The request for a report is empty and so costs nothing. A node without free memory would otherwise count as down.
fn call_cost(bytes: usize) -> usize {
    bytes.saturating_sub(PREFIX_BYTES).saturating_mul(2)
}

impl PeerServer {
    /// Handles one call from `origin`, on the connection with `slot` and this node's `nonce`.
    ///
    /// A successful check marks the slot authenticated and puts the caller's `NodeIdentity` in the request's
    /// extensions.
    pub(super) async fn handle(
        &self,
        mut request: Request<Incoming>,
        origin: IpAddr,
        slot: &Slot,
        nonce: Nonce,
    ) -> Response<Body> {
        let caller = match self.authenticate(service_of(&request), request.headers(), origin, slot, nonce) {
            Ok(caller) => caller,
            Err(response) => return *response,
        };
        request.extensions_mut().insert(caller);

        let granted = request.headers().get(timeout::HEADER).and_then(|value| timeout::read(value.to_str().ok()?));
        let within = granted.map_or(self.options.call_max, |granted| granted.min(self.options.transfer_max));
        let span = span_of(&request, origin);
        let mut response = match tokio::time::timeout(within, self.dispatch(request).instrument(span.clone())).await {
            Ok(response) => response,
            Err(_) => {
                let text = format!("the call exceeded its timeout of {within:?}");
                record_failure(&span, "DEADLINE_EXCEEDED", &text);
                Status::deadline_exceeded(text).into_http()
            }
        };

        let (name, value) = self.identification.responder_header();
        response.headers_mut().insert(name, value);
        response
    }

    /// Checks the `headers` of a call to `service`, and returns its caller.
    ///
    /// # Errors
    /// The whole response, if the call is a greeting or is rejected.
    pub(super) fn authenticate(
        &self,
        service: &str,
        headers: &HeaderMap,
        origin: IpAddr,
        slot: &Slot,
        nonce: Nonce,
    ) -> Result<NodeIdentity, Box<Response<Body>>> {
        let identification = &self.identification;
        let checked = match service {
            GREETING => match identification.respond_to_greeting(headers, nonce, slot.binding.get().copied()) {
                Ok(response) => {
                    slot.mark_greeted();
                    return Err(Box::new(response));
                }
                Err(rejection) => Err(rejection),
            },
            JOINING => identification.check_joiner(headers, origin, nonce, &*self.peers),
            service => {
                let from_new = matches!(service, MESSAGES | APPENDS);
                identification.check_caller(headers, origin, nonce, &*self.peers, from_new)
            }
        };

        let is_first_call = !slot.is_authenticated();
        let members = || self.peers.member_count();
        let caller = match checked.and_then(|caller| self.slots.authenticate(slot, members).map(|()| caller)) {
            Ok(caller) => caller,
            Err(rejection) => {
                if rejection.field == RejectedField::Cluster {
                    self.peers.record_foreign_call(origin);
                }
                slot.count_rejection(&rejection);
                self.log_rejection(&rejection, origin);
                return Err(Box::new(rejection.into_status().into_http()));
            }
        };

        if is_first_call
            && !headers.contains_key(RELAYED)
            && let Some(address) = advertised_address(headers)
        {
            self.options.sources.record(address, origin, self.env.clock.monotonic());
        }
        Ok(caller)
    }

    /// Warns of a rejection, unless it is a normal part of a join: this node does not know its own id or the caller yet.
    fn log_rejection(&self, rejection: &Rejection, origin: IpAddr) {
        let is_joining = self.identification.this.is_joining() && rejection.field == RejectedField::Cluster;
        if is_joining || rejection.field == RejectedField::SenderNode {
            tracing::debug!(%origin, %rejection, "rejected a call during a join");
        } else {
            rejection.log(&origin);
        }
    }

    async fn dispatch(&self, request: Request<Incoming>) -> Response<Body> {
        let result = match service_of(&request) {
            MESSAGES => self.messages.clone().call(request).await,
            APPENDS => self.appends.clone().call(request).await,
            SNAPSHOTS => self.fetches.clone().call(request).await,
            STORAGE => {
                let charge = MessageCharge::new(self.options.memory.open());
                let is_read =
                    matches!(request.uri().path().rsplit_once('/'), Some((_, "Read" | "ReadGranted" | "Feed")));
                let on_exhaustion = if is_read { OnExhaustion::Reject } else { OnExhaustion::SendUncharged };
                let request = request.map(|body| Body::new(Charged::arriving(body, charge.clone(), call_cost)));
                let response = self.call_role(storage_handler, request).await;
                drop(charge);
                let memory = self.options.memory.clone();
                Ok(response.map(|body| Body::new(Charged::leaving(body, memory, on_exhaustion))))
            }
            PUTS => self.puts.clone().call(request).await,
            READS => self.reads.clone().call(request).await,
            METADATA => Ok(self.call_role(metadata_handler, request.map(Body::new)).await),
            JOINING => self.joining.clone().call(request).await,
            _ => Ok(Status::unimplemented("unknown service").into_http()),
        };

        result.unwrap_or_else(|never: Infallible| match never {})
    }
}

/// The span of a call that belongs to a trace. Other calls, such as heartbeats, have none.
fn span_of(request: &Request<Incoming>, origin: IpAddr) -> Span {
    if !carries_trace(request.headers()) {
        return Span::none();
    }
    let span = info_span!("peer_request", method = request.uri().path(), { SPAN_KIND } = Empty);
    continue_trace(&span, request.headers(), Traffic::Peer);
    record_rpc(&span, RpcSystem::Grpc, || Some(request.uri().path().trim_start_matches('/').to_owned()), Some(origin));
    span
}

fn service_of(request: &Request<Incoming>) -> &str {
    request.uri().path().trim_start_matches('/').split('/').next().unwrap_or_default()
}
