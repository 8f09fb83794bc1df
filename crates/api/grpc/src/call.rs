//! The context of one call: its caller, deadline and resources.

use crate::auth::Caller;
use crate::charged_body::{CallMemory, RequestBody};
use crate::options::GrpcOptions;
use crate::streaming::StreamingCalls;
use anabranch_memory::Outflow;
use anabranch_runtime::Env;
use anabranch_service::{Kinesis, Numbering, RequestContext};
use anabranch_types::{Monotonic, RequestId};
use std::sync::Arc;
use std::time::Duration;

/// An authenticated call. It implements the service traits, and each call gets its own generated server.
#[derive(Clone)]
pub(crate) struct Call {
    pub service: Arc<dyn Kinesis>,
    pub caller: Caller,
    pub request_id: RequestId,
    /// The client's own deadline, if it set one.
    pub ends_at: Option<Monotonic>,
    /// Whether the client has requested records in chunks that may be compressed.
    pub accepts_compressed: bool,
    /// Lets a stream discard input that it no longer processes.
    pub body: RequestBody,
    pub bytes: CallMemory,
    pub outflow: Outflow,
    pub shared: Arc<Shared>,
    /// Its task group starts stopping when the node drains.
    pub env: Env,
}

/// The state that all calls share.
pub(crate) struct Shared {
    pub options: GrpcOptions,
    pub long_streams: StreamingCalls,
}

impl Call {
    pub fn request_timeout(&self) -> Duration {
        self.shared.options.timeouts.request
    }

    /// The context for the backend request of a unary call.
    pub fn context(&self) -> RequestContext {
        let deadline = self.env.clock.monotonic() + self.request_timeout();
        self.context_until(self.request_id, deadline.min(self.ends_at.unwrap_or(deadline)))
    }

    /// The context for one of a stream's backend requests.
    pub fn context_until(&self, request_id: RequestId, deadline: Monotonic) -> RequestContext {
        RequestContext {
            request_id,
            principal: self.caller.principal.clone(),
            account: self.shared.options.account,
            region: self.caller.region.clone(),
            deadline,
            numbering: Numbering::None,
            spans: std::collections::BTreeMap::new(),
            stream_uid: None,
            outflow: Some(self.outflow.clone()),
        }
    }

    /// Resolves once the caller's session has expired, and never for other callers.
    pub async fn session_expiry(&self) {
        let Some(session) = &self.caller.principal.session else { return std::future::pending().await };
        let now = self.env.clock.wall();
        if now < session.expires {
            self.env.sleep(Duration::from_millis(session.expires.millis_since(now))).await;
        }
    }

    /// A new id for one of a stream's backend requests.
    pub fn new_request_id(&self) -> RequestId {
        new_request_id(&self.env)
    }
}

pub(crate) fn new_request_id(env: &Env) -> RequestId {
    let mut random = [0; 16];
    env.random.fill(&mut random);
    RequestId(uuid::Builder::from_random_bytes(random).into_uuid().as_u128())
}
