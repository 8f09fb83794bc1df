//! Connects the console's operations to the HTTP server. A call is a signed `POST` with a JSON body and the header
//! `X-Amz-Target: Console.OPERATION`.

use crate::input::{BODY_BYTES_MAX, parse};
use crate::operations::health::{self, HealthSource, SharedReport};
use crate::operations::{access, applications, attachments, load, records, storage, streams, traffic};
use anabranch_http::{Backend, Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use anabranch_service::{ApiError, BrowseService, ErrorCode, IdentityService, Kinesis, MetricService};
use anabranch_types::{AttachmentKind, RequestId};
use bytes::Bytes;
use http::header::{HOST, ORIGIN};
use http::request::Parts;
use serde::Serialize;
use serde_json::json;

const CONTENT_TYPE: &str = "application/json";
const READS: [&str; 18] = [
    "Console.CheckAccess",
    "Console.DescribeApplication",
    "Console.DescribeChannel",
    "Console.DescribeQueue",
    "Console.DescribeTrim",
    "Console.GetCallerIdentity",
    "Console.GetHealth",
    "Console.GetLimits",
    "Console.GetLoad",
    "Console.GetStorage",
    "Console.GetTraffic",
    "Console.IdentifyKclApplication",
    "Console.ListApplications",
    "Console.ListChannels",
    "Console.ListQueues",
    "Console.ListShards",
    "Console.ListStreams",
    "Console.ReadRecords",
];
const WRITES: [&str; 7] = [
    "Console.DeleteGroup",
    "Console.ResetGroup",
    "Console.ResetKclApplication",
    "Console.SetCap",
    "Console.SetProtection",
    "Console.SetShortRetention",
    "Console.TrimStream",
];

/// The services that the console calls. Each authorizes its caller.
pub trait ConsoleBackend: Kinesis + BrowseService + MetricService + IdentityService {}

impl<T: Kinesis + BrowseService + MetricService + IdentityService> ConsoleBackend for T {}

/// The console's protocol in front of a [`ConsoleBackend`].
pub struct ConsoleService {
    backend: Backend<dyn ConsoleBackend>,
    health: SharedReport,
}

impl ConsoleService {
    pub fn new(backend: Backend<dyn ConsoleBackend>, health: Backend<dyn HealthSource>) -> Self {
        ConsoleService { backend, health: SharedReport::new(health) }
    }

    async fn serve(&self, call: &Call<'_>) -> Result<Bytes, ApiError> {
        let backend = &**self.backend.get()?;
        let context = &call.context;
        let body = &call.body;
        Ok(match self.operation(call.head).name {
            "Console.CheckAccess" => encode(access::check(backend, context, parse(body)?).await?),
            "Console.DeleteGroup" => encode(applications::delete(backend, context, parse(body)?).await?),
            "Console.DescribeApplication" => encode(applications::describe(backend, context, parse(body)?).await?),
            "Console.DescribeChannel" => encode(attachments::channel(backend, context, parse(body)?).await?),
            "Console.DescribeQueue" => encode(attachments::queue(backend, context, parse(body)?).await?),
            "Console.DescribeTrim" => encode(storage::erasing_nodes(backend, context, parse(body)?).await?),
            "Console.GetCallerIdentity" => encode(backend.caller_arn(context)?),
            "Console.GetHealth" => encode(health::get(backend, call, &self.health).await?),
            "Console.GetLimits" => encode(streams::limits(backend, context, parse(body)?).await?),
            "Console.GetLoad" => encode(load::measure(backend, context, parse(body)?).await?),
            "Console.GetStorage" => encode(storage::describe(backend, context, parse(body)?).await?),
            "Console.GetTraffic" => encode(traffic::get(backend, call, parse(body)?).await?),
            "Console.IdentifyKclApplication" => encode(applications::identify(backend, context, parse(body)?).await?),
            "Console.ListApplications" => encode(applications::list(backend, context).await?),
            "Console.ListChannels" => {
                encode(attachments::list(backend, context, AttachmentKind::Channel, parse(body)?).await?)
            }
            "Console.ListQueues" => {
                encode(attachments::list(backend, context, AttachmentKind::Queue, parse(body)?).await?)
            }
            "Console.ListShards" => encode(streams::shards(backend, context, parse(body)?).await?),
            "Console.ListStreams" => encode(streams::list(backend, context).await?),
            "Console.ReadRecords" => {
                let request: records::ReadRecords = parse(body)?;
                let _charge = call.memory.charge(request.memory_bytes()?).map_err(|_| no_memory())?;
                encode(records::read(backend, context, &request).await?)
            }
            "Console.ResetGroup" => encode(applications::reset(backend, context, parse(body)?).await?),
            "Console.ResetKclApplication" => encode(applications::reset_kcl(backend, context, parse(body)?).await?),
            "Console.SetCap" => encode(storage::set_cap(backend, context, parse(body)?).await?),
            "Console.SetProtection" => encode(storage::set_protection(backend, context, parse(body)?).await?),
            "Console.SetShortRetention" => encode(storage::set_retention(backend, context, parse(body)?).await?),
            "Console.TrimStream" => encode(storage::trim(backend, context, parse(body)?).await?),
            _ => return Err(ApiError::new(ErrorCode::UnknownOperation, "No such operation. Reload the page.")),
        })
    }
}

impl Service for ConsoleService {
    fn signing_name(&self) -> &'static str {
        "console"
    }

    fn is_ready(&self) -> bool {
        self.backend.is_ready()
    }

    fn body_bytes_max(&self) -> usize {
        BODY_BYTES_MAX
    }

    fn operation(&self, head: &Parts) -> OperationInfo {
        let target = head.headers.get("x-amz-target");
        let found = READS.into_iter().chain(WRITES).find(|name| target.is_some_and(|target| target == name));
        found.map_or(OperationInfo::UNKNOWN, |name| OperationInfo { name, is_read: READS.contains(&name) })
    }

    fn call<'a>(&'a self, call: Call<'a>) -> ReplyFuture<'a> {
        Box::pin(async move {
            match self.serve(&call).await {
                Ok(body) => Reply::ok(CONTENT_TYPE, body),
                Err(error) => self.reject(call.head, call.context.request_id, Rejection::Other(error)),
            }
        })
    }

    fn reject(&self, head: &Parts, _: RequestId, rejection: Rejection) -> Reply {
        let is_host_changed = rejection.code() == ErrorCode::InvalidSignature.name() && is_host_changed(head);
        let body = encode(
            json!({ "__type": rejection.code(), "message": rejection.message(), "isHostChanged": is_host_changed }),
        );
        Reply::error(rejection.status(), rejection.code(), CONTENT_TYPE, body)
    }
}

/// The page signs the host of its origin, so no signature can match if a proxy has replaced it.
fn is_host_changed(head: &Parts) -> bool {
    let header = |name| head.headers.get(name)?.to_str().ok();
    let received = header(HOST).or(head.uri.authority().map(|authority| authority.as_str()));
    header(ORIGIN).and_then(|origin| origin.split_once("://")).is_some_and(|(_, signed)| Some(signed) != received)
}

fn encode(output: impl Serialize) -> Bytes {
    serde_json::to_vec(&output).expect("all keys are strings").into()
}

pub(crate) fn no_memory() -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, "The node has no memory free for this request; retry.")
}
