//! Connects the operations to the HTTP server and to the replicated tables.

use anabranch_api::{ApiError, ErrorCode, TableService};
use anabranch_http::{Backend, Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use anabranch_types::RequestId;
use http::StatusCode;
use http::request::Parts;

use crate::error::{Error, Result};
use crate::input::count_nodes;
use crate::limits::MAX_JSON_NODES;
use crate::operations::{Action, Operation, Scope};

const CONTENT_TYPE: &str = "application/x-amz-json-1.0";
const TARGET_PREFIX: &str = "DynamoDB_20120810.";
/// The memory that a request is charged for each JSON value. A map with one entry takes about this much.
const BYTES_PER_NODE: usize = 512;

/// The DynamoDB protocol in front of a [`TableService`].
pub struct DynamoDbService {
    backend: Backend<dyn TableService>,
}

impl DynamoDbService {
    pub fn new(backend: Backend<dyn TableService>) -> Self {
        DynamoDbService { backend }
    }

    async fn serve(&self, Call { head, body, context, memory, .. }: Call<'_>) -> Result<Vec<u8>> {
        let operation = operation(head).ok_or_else(|| {
            let message = format!("Anabranch does not support the DynamoDB operation '{:.100}'", target(head));
            Error::new("UnknownOperationException", message)
        })?;
        let parsed_bytes = body.len() + count_nodes(&body).min(MAX_JSON_NODES) * BYTES_PER_NODE;
        let _charge = memory.charge(parsed_bytes).map_err(|_| {
            ApiError::new(ErrorCode::ServiceUnavailable, "The node has no memory free for this request; retry.")
        })?;
        let scope = Scope { account: context.account, region: context.region.clone() };
        let (action, renderer) = operation.parse(&body, scope)?;
        let backend = self.backend.get()?;
        renderer.render(match action {
            Action::Command(command) => backend.execute(&context, command).await?,
            Action::Query(query) => backend.query(&context, query).await?,
        })
    }
}

impl Service for DynamoDbService {
    fn signing_name(&self) -> &'static str {
        "dynamodb"
    }

    fn recognizes(&self, head: &Parts) -> bool {
        target(head).starts_with("DynamoDB")
    }

    fn is_ready(&self) -> bool {
        self.backend.is_ready()
    }

    fn operation(&self, head: &Parts) -> OperationInfo {
        operation(head)
            .map_or(OperationInfo::UNKNOWN, |found| OperationInfo { name: found.name, is_read: found.is_read })
    }

    fn call<'a>(&'a self, call: Call<'a>) -> ReplyFuture<'a> {
        Box::pin(
            async move { self.serve(call).await.map_or_else(error_reply, |body| Reply::ok(CONTENT_TYPE, body.into())) },
        )
    }

    fn reject(&self, _: &Parts, _: RequestId, rejection: Rejection) -> Reply {
        error_reply(match rejection {
            Rejection::Other(error) => error.into(),
            _ => Error::new(rejection.code(), rejection.message()).with_status(rejection.status().as_u16()),
        })
    }
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        let code = if error.code == ErrorCode::InternalFailure { "InternalServerError" } else { error.code.name() };
        Error::new(code, error.message).with_status(error.code.http_status())
    }
}

fn target(head: &Parts) -> &str {
    head.headers.get("x-amz-target").and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn operation(head: &Parts) -> Option<&'static Operation> {
    target(head).strip_prefix(TARGET_PREFIX).and_then(Operation::named)
}

fn error_reply(error: Error) -> Reply {
    let status = StatusCode::from_u16(error.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    Reply::error(status, error.code, CONTENT_TYPE, error.into_json().into())
}
