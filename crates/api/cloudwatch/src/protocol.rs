//! The three protocols: how a request selects one, and how bodies and errors look in each.

mod cbor;
mod json;
mod query;

use crate::fault::Fault;
use crate::value::Value;
use anabranch_http::{Call, Reply, is_gzip};
use anabranch_memory::Charge;
use anabranch_service::{ApiError, ErrorCode};
use anabranch_types::RequestId;
use http::header::CONTENT_ENCODING;
use http::request::Parts;
use http::{HeaderName, HeaderValue};

/// The largest body, after decompression. Source: AWS PutMetricData API reference.
pub(crate) const BODY_BYTES_MAX: usize = 1 << 20;
/// The most memory that decoding needs per byte of the body.
const TREE_BYTES_PER_BYTE: usize = 64;
/// The nesting limit of CBOR and query requests. The deepest valid one has nine levels. `serde_json` has its own limit.
const DEPTH_MAX: usize = 16;

const CBOR_PATH: &str = "/service/GraniteServiceVersion20100801/operation/";
const JSON_TARGET: &str = "GraniteServiceVersion20100801.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// Form-encoded requests, and responses in this XML namespace.
    Query(&'static str),
    /// AWS JSON 1.0.
    Json,
    /// Smithy RPC v2 CBOR.
    Cbor,
}

impl Protocol {
    /// The protocol and action of a CloudWatch request in JSON or CBOR.
    pub fn named_by(head: &Parts) -> Option<(Protocol, &str)> {
        let cbor = head.uri.path().strip_prefix(CBOR_PATH).map(|action| (Protocol::Cbor, action));
        let target = head.headers.get("x-amz-target").and_then(|target| target.to_str().ok());
        cbor.or_else(|| Some((Protocol::Json, target?.strip_prefix(JSON_TARGET)?)))
    }

    /// Decodes the body. The charge covers the result.
    pub fn read(self, call: &Call<'_>) -> Result<(Value, Charge), Fault> {
        check_body(call.head, &call.body)?;
        let charge = charge(call, call.body.len() * TREE_BYTES_PER_BYTE)?;
        Ok((self.decode(&call.body)?, charge))
    }

    pub fn decode(self, body: &[u8]) -> Result<Value, Fault> {
        let value = match self {
            _ if body.is_empty() => Value::map([]),
            Protocol::Query(_) => query::decode(body).map_err(|cause| Fault::malformed("form data", cause))?,
            Protocol::Json => serde_json::from_slice(body).map_err(|cause| Fault::malformed("JSON", cause))?,
            Protocol::Cbor => cbor::decode(body).map_err(|cause| Fault::malformed("CBOR", cause))?,
        };
        if matches!(value, Value::Map(_)) { Ok(value) } else { Err(Fault::malformed("input", "it is not a structure")) }
    }

    /// Encodes `value`. Only XML needs the name of a `root` element.
    pub fn encode(self, root: &str, value: &Value) -> Vec<u8> {
        match self {
            Protocol::Query(namespace) => query::encode(root, namespace, value),
            Protocol::Json => serde_json::to_vec(value).expect("all keys are strings"),
            Protocol::Cbor => cbor::encode(value),
        }
    }

    /// The response to `action`. The `output` of an action without one is null.
    pub fn success(self, action: &str, request_id: RequestId, output: Value) -> Reply {
        let body = match (self, output) {
            (Protocol::Query(_), output) => {
                let metadata = Value::map([("RequestId", id(request_id))]);
                let response = Value::map([(&*format!("{action}Result"), output), ("ResponseMetadata", metadata)]);
                self.encode(&format!("{action}Response"), &response)
            }
            (_, Value::Null) => self.encode("", &Value::map([])),
            (_, output) => self.encode("", &output),
        };
        self.marked(Reply::ok(self.media_type(), body.into()))
    }

    pub fn failure(self, request_id: RequestId, fault: &Fault) -> Reply {
        let code = fault.code;
        let party = fault.party();
        let message = fault.message.as_str().into();
        let response = if let Protocol::Query(_) = self {
            let error = Value::map([("Type", party.into()), ("Code", code.into()), ("Message", message)]);
            Value::map([("Error", error), ("RequestId", id(request_id))])
        } else {
            Value::map([("__type", fault.shape().into()), ("message", message)])
        };
        let reply = Reply::error(fault.status, code, self.media_type(), self.encode("ErrorResponse", &response).into());
        // SDKs that moved on from the query protocol take its error code from this header.
        let query_error = HeaderValue::try_from(format!("{code};{party}")).expect("codes are ASCII");
        self.marked(reply.with_header(HeaderName::from_static("x-amzn-query-error"), query_error))
    }

    fn media_type(self) -> &'static str {
        match self {
            Protocol::Query(_) => "text/xml",
            Protocol::Json => "application/x-amz-json-1.0",
            Protocol::Cbor => "application/cbor",
        }
    }

    fn marked(self, reply: Reply) -> Reply {
        if self != Protocol::Cbor {
            return reply;
        }
        reply.with_header(HeaderName::from_static("smithy-protocol"), HeaderValue::from_static("rpc-v2-cbor"))
    }
}

/// Takes `bytes` from the server's memory budget.
pub(crate) fn charge(call: &Call<'_>, bytes: usize) -> Result<Charge, Fault> {
    let busy = |_| ApiError::new(ErrorCode::ServiceUnavailable, "The node's memory for requests is used up; retry.");
    Ok(call.memory.charge(bytes).map_err(busy)?)
}

fn id(request_id: RequestId) -> Value {
    uuid::Uuid::from_u128(request_id.0).to_string().as_str().into()
}

/// Checks the encoding and the size of a body. The server has already decompressed gzip.
fn check_body(head: &Parts, body: &[u8]) -> Result<(), Fault> {
    if body.len() > BODY_BYTES_MAX {
        let message = format!("The request body is larger than {BODY_BYTES_MAX} bytes.");
        return Err(ApiError::new(ErrorCode::RequestEntityTooLarge, message).into());
    }
    match head.headers.get(CONTENT_ENCODING).map(|name| String::from_utf8_lossy(name.as_bytes())) {
        Some(name) if !name.eq_ignore_ascii_case("identity") && !is_gzip(&head.headers) => {
            Err(Fault::invalid(format_args!("The Content-Encoding {name} is not supported. Use gzip.")))
        }
        Some(_) | None => Ok(()),
    }
}
