//! Connects STS to the HTTP server. The Kinesis Producer Library learns the account from GetCallerIdentity.

mod assume_role;

use crate::fault::Fault;
use crate::input::Input;
use crate::protocol::{BODY_BYTES_MAX, Protocol};
use crate::value::Value;
use anabranch_http::{Backend, Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use anabranch_service::{IdentityService, RequestContext, RoleService};
use anabranch_types::{RequestId, Timestamp};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::request::Parts;
use std::sync::Arc;

const PROTOCOL: Protocol = Protocol::Query("https://sts.amazonaws.com/doc/2011-06-15/");
const GET_CALLER_IDENTITY: &str = "GetCallerIdentity";
const WITH_WEB_IDENTITY: &str = "AssumeRoleWithWebIdentity";
const ACTIONS: [&str; 3] = ["AssumeRole", WITH_WEB_IDENTITY, GET_CALLER_IDENTITY];
/// Holds a token of 20,000 bytes, which is AWS's limit, and an escaped session policy.
const UNSIGNED_BODY_BYTES_MAX: usize = 32 << 10;

/// The STS protocol in front of an [`IdentityService`] and a [`RoleService`].
pub struct StsService {
    backend: Backend<dyn IdentityService>,
    roles: Arc<dyn RoleService>,
}

impl StsService {
    pub fn new(backend: Backend<dyn IdentityService>, roles: Arc<dyn RoleService>) -> Self {
        StsService { backend, roles }
    }

    fn serve(&self, call: &Call<'_>) -> Result<Reply, Fault> {
        let (request, _charge) = PROTOCOL.read(call)?;
        let input = Input::new(&request);
        let context = &call.context;
        let action = input.get("Action").text()?;
        let Some(name) = ACTIONS.into_iter().find(|name| *name == action) else {
            return Err(Fault::unknown_action(&format!("sts:{action}"), &ACTIONS.join(", ")));
        };
        Ok(self.reply(name, &input, context, call.env.clock.wall()))
    }

    fn reply(&self, name: &'static str, input: &Input<'_>, context: &RequestContext, now: Timestamp) -> Reply {
        let output = self.backend.get().map_err(Fault::from).and_then(|backend| match name {
            GET_CALLER_IDENTITY => caller_identity(&**backend, context),
            _ => assume_role::serve(&*self.roles, name, input, context, now),
        });
        let reply = match output {
            Ok(output) => PROTOCOL.success(name, context.request_id, output),
            Err(fault) => PROTOCOL.failure(context.request_id, &fault),
        };
        // Sessions are not stored, so no action changes anything.
        reply.with_operation(OperationInfo { name, is_read: true })
    }
}

fn caller_identity(backend: &dyn IdentityService, context: &RequestContext) -> Result<Value, Fault> {
    let caller = &context.principal;
    Ok(Value::map([
        ("Arn", backend.caller_arn(context)?.as_str().into()),
        ("UserId", caller.session.as_deref().map_or_else(|| Value::from(&*caller.access_key), assume_role::user_id)),
        ("Account", context.account.to_string().as_str().into()),
    ]))
}

impl Service for StsService {
    fn signing_name(&self) -> &'static str {
        "sts"
    }

    /// An unsigned form can only be AssumeRoleWithWebIdentity.
    fn recognizes(&self, head: &Parts) -> bool {
        let media_type = head.headers.get(CONTENT_TYPE);
        media_type.is_some_and(|name| name.as_bytes().starts_with(b"application/x-www-form-urlencoded"))
            && !head.headers.contains_key(AUTHORIZATION)
            && !head.headers.contains_key("x-amz-target")
    }

    fn is_ready(&self) -> bool {
        self.backend.is_ready()
    }

    fn body_bytes_max(&self) -> usize {
        BODY_BYTES_MAX
    }

    fn operation(&self, _: &Parts) -> OperationInfo {
        OperationInfo::UNKNOWN
    }

    fn call<'a>(&'a self, call: Call<'a>) -> ReplyFuture<'a> {
        Box::pin(
            async move { self.serve(&call).unwrap_or_else(|fault| PROTOCOL.failure(call.context.request_id, &fault)) },
        )
    }

    fn call_unsigned(&self, body: &[u8], context: &RequestContext, now: Timestamp) -> Option<Reply> {
        if body.len() > UNSIGNED_BODY_BYTES_MAX {
            return None;
        }
        let request = PROTOCOL.decode(body).ok()?;
        let input = Input::new(&request);
        let action = input.get("Action").text().ok()?;
        (action == WITH_WEB_IDENTITY).then(|| self.reply(WITH_WEB_IDENTITY, &input, context, now))
    }

    fn reject(&self, _: &Parts, request_id: RequestId, rejection: Rejection) -> Reply {
        PROTOCOL.failure(request_id, &rejection.into())
    }
}
