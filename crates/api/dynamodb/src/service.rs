//! Connects the operations to the HTTP server and to the replicated tables.

use anabranch_http::{Backend, Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use anabranch_memory::BudgetExhausted;
use anabranch_runtime::blocking;
use anabranch_service::{ApiError, ErrorCode, TableService};
use anabranch_table::{Command, Response};
use anabranch_types::RequestId;
use http::request::Parts;
use http::{HeaderName, StatusCode};

use crate::error::{Error, Result};
use crate::input::count_nodes;
use crate::limits::MAX_JSON_NODES;
use crate::operations::{Action, Operation, Scope, encoded_size, throughput_on_demand};
use crate::read_memory::ReadMemory;

const CONTENT_TYPE: &str = "application/x-amz-json-1.0";
/// The CRC-32 of the response body, in decimal. The SDK for Go logs an error for each response without it.
const CRC32: HeaderName = HeaderName::from_static("x-amz-crc32");
const TARGET_PREFIX: &str = "DynamoDB_20120810.";
/// The memory that a request is charged for each JSON value. A map with one entry takes about this much.
const BYTES_PER_NODE: usize = 512;
/// Larger requests and results are processed on the blocking pool.
const INLINE_BYTES: usize = 32 << 10;

/// The DynamoDB protocol in front of a [`TableService`].
pub struct DynamoDbService {
    backend: Backend<dyn TableService>,
    reads: ReadMemory,
}

impl DynamoDbService {
    pub fn new(backend: Backend<dyn TableService>) -> Self {
        DynamoDbService { backend, reads: ReadMemory::new() }
    }

    async fn serve(&self, Call { head, body, context, memory, evict, .. }: Call<'_>) -> Result<Reply> {
        let operation = operation(head).ok_or_else(|| {
            let message = format!("Anabranch does not support the DynamoDB operation '{:.100}'", target(head));
            Error::new("UnknownOperationException", message)
        })?;
        let parsed_bytes = body.len() + count_nodes(&body).min(MAX_JSON_NODES) * BYTES_PER_NODE;
        let mut charge = memory.open();
        charge.grow_to_reclaiming(parsed_bytes).await.map_err(no_memory)?;
        let scope = Scope { account: context.account, region: context.region.clone() };
        let (action, renderer) = sized_work(body.len(), move || operation.parse(&body, scope)).await?;
        // A read holds its items twice: in the leader's reply, and split into items.
        let read_bytes = 2 * operation.read_bytes_max();
        let turn = match &action {
            Action::Query(query) if read_bytes > 0 => {
                charge.grow_to(2 * renderer.request_bytes).map_err(no_memory)?;
                Some(self.reads.reserve(query, read_bytes).await.map_err(no_memory)?)
            }
            _ => None,
        };
        charge.grow_to_reclaiming(parsed_bytes + read_bytes).await.map_err(no_memory)?;
        // Repeated placeholders can make the encoded request much larger than the body.
        charge.grow_to(read_bytes + 2 * renderer.request_bytes).map_err(no_memory)?;
        let backend = self.backend.get()?;
        if let Some(table) = renderer.must_be_provisioned.clone() {
            // An empty change returns the description, and needs no permission for DescribeTable.
            let described = backend.execute(&context, Command::ChangeTable(table, Vec::new())).await??;
            if matches!(described, Response::Table(table) if table.definition.throughput.is_none()) {
                return Err(throughput_on_demand());
            }
        }
        let result = match action {
            Action::Command(command) => backend.execute(&context, command).await?,
            Action::Query(query) => backend.query(&context, query).await?,
        };
        let result_bytes = encoded_size(&result);
        let render = move || {
            let _turn = turn;
            let (failure, output) = match renderer.output(result) {
                Ok(output) => (None, output),
                Err(error) => (Some((status(&error), error.code)), error.into_output()),
            };
            let json_bytes = output.json_bytes();
            match charge.grow_to(result_bytes + json_bytes) {
                Err(error) if operation.is_read => Err(no_memory(error)),
                // The result of a write is always sent.
                Ok(()) | Err(_) => Ok((failure, output.write_json(Vec::with_capacity(json_bytes)), charge)),
            }
        };
        let (failure, json, mut charge) = sized_work(result_bytes, render).await?;
        let checksum = crc32fast::hash(&json);
        let Some((status, code)) = failure else {
            return Ok(Reply::ok(CONTENT_TYPE, json.into()).with_header(CRC32, checksum.into()));
        };
        // The server charges only successful replies, but a failed condition can return items too.
        charge.shrink_to(if json.len() > INLINE_BYTES { json.len() } else { 0 });
        let body = charge.hold_for_client(json.into(), evict.clone());
        Ok(Reply::error(status, code, CONTENT_TYPE, body).with_header(CRC32, checksum.into()))
    }
}

/// Runs `work`, which is in proportion to `bytes`, in place or on the blocking pool.
async fn sized_work<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    if bytes <= INLINE_BYTES {
        return work();
    }
    blocking(work).await.map_err(|error| ApiError::new(ErrorCode::InternalFailure, error.to_string()))?
}

fn no_memory(_: BudgetExhausted) -> Error {
    ApiError::new(ErrorCode::ServiceUnavailable, "The node has no memory free for this request; retry.").into()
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
        Box::pin(async move { self.serve(call).await.unwrap_or_else(error_reply) })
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

fn status(error: &Error) -> StatusCode {
    StatusCode::from_u16(error.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn error_reply(error: Error) -> Reply {
    let status = status(&error);
    let code = error.code;
    let json = error.into_json();
    let checksum = crc32fast::hash(&json);
    Reply::error(status, code, CONTENT_TYPE, json.into()).with_header(CRC32, checksum.into())
}
