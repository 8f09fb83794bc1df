//! STS. It serves only GetCallerIdentity, from which the Kinesis Producer Library learns the account.

use crate::fault::Fault;
use crate::input::Input;
use crate::protocol::{BODY_BYTES_MAX, Protocol};
use crate::value::Value;
use anabranch_api::IdentityService;
use anabranch_http::{Backend, Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use anabranch_types::RequestId;
use http::request::Parts;

const PROTOCOL: Protocol = Protocol::Query("https://sts.amazonaws.com/doc/2011-06-15/");
const GET_CALLER_IDENTITY: OperationInfo = OperationInfo { name: "GetCallerIdentity", is_read: true };

/// The STS protocol in front of an [`IdentityService`].
pub struct StsService {
    backend: Backend<dyn IdentityService>,
}

impl StsService {
    pub fn new(backend: Backend<dyn IdentityService>) -> Self {
        StsService { backend }
    }

    fn serve(&self, call: &Call<'_>) -> Result<Reply, Fault> {
        let (request, _charge) = PROTOCOL.read(call)?;
        let (action, context) = (Input::new(&request).get("Action").text()?, &call.context);
        if action != GET_CALLER_IDENTITY.name {
            return Err(Fault::unknown_action(&format!("sts:{action}"), "only GetCallerIdentity"));
        }
        let output = Value::map([
            ("Arn", self.backend.get()?.caller_arn(context)?.as_str().into()),
            ("UserId", Value::from(&*context.principal.access_key)),
            ("Account", context.account.to_string().as_str().into()),
        ]);
        Ok(PROTOCOL.success(action, context.request_id, output).with_operation(GET_CALLER_IDENTITY))
    }
}

impl Service for StsService {
    fn signing_name(&self) -> &'static str {
        "sts"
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

    fn reject(&self, _: &Parts, request_id: RequestId, rejection: Rejection) -> Reply {
        PROTOCOL.failure(request_id, &rejection.into())
    }
}
