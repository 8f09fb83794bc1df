//! Decodes JSON and CBOR request bodies, and checks the encoded responses.

use super::rewritten::rewritten;
use crate::input::Input;
use crate::service::{ApiCall, ApiOutput, Service, context};
use anabranch_aws_api::kinesis::{Operation, Output, dispatch};
use anabranch_aws_api::{Encoded, Encoding};
use anabranch_service::{
    AddTagsToStream, ApiError, DisableEnhancedMonitoring, EnableEnhancedMonitoring, ErrorCode, RemoveTagsFromStream,
    ShardPage, TagResource, UntagResource,
};
use anabranch_types::limits;
use bytes::Bytes;
use futures::FutureExt;
use serde_json::Value;

/// The error codes of an invalid request.
const REJECTIONS: [ErrorCode; 4] =
    [ErrorCode::Serialization, ErrorCode::Validation, ErrorCode::InvalidArgument, ErrorCode::ResourceNotFound];

/// An error message may quote the input up to ten times, and adds an explanation.
const MESSAGE_TIMES_MAX: usize = 16;
const MESSAGE_BYTES_MORE: usize = 16 << 10;

/// The result of serving a body.
struct Served {
    response: Result<Bytes, ApiError>,
    call: Option<ApiCall>,
    /// Also set by the operations that have no [`ApiCall`].
    has_reached_service: bool,
    output: ApiOutput,
}

fn serve(operation: Operation, body: &[u8], script: &[u8]) -> Served {
    serve_encoded(Encoding::Json, operation, body, script)
}

fn serve_encoded(encoding: Encoding, operation: Operation, body: &[u8], script: &[u8]) -> Served {
    let service = Service::scripted(script);
    let context = context();
    let body = Encoded { encoding, bytes: Bytes::copy_from_slice(body) };
    let dispatched = dispatch(&*service.kinesis, &context, operation, body).now_or_never();
    let mut calls = service.take_calls();
    assert!(calls.len() <= 1, "one request was several: {calls:?}");
    let response = dispatched.expect("this service never waits").map(|response| match response {
        Output::Buffered(bytes) | Output::Page(bytes) => bytes,
        Output::Events(_) => Bytes::new(),
    });
    Served {
        response,
        call: calls.pop(),
        has_reached_service: !service.kinesis.contexts().is_empty(),
        output: service.take_output(),
    }
}

/// A body is either rejected with a known code, or decodes to one request within the limits. Re-encoding it or adding
/// an unknown member gives the same request. The JSON response matches the service's output.
pub fn bodies(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let operation = Operation::ALL[usize::from(input.byte()) % Operation::ALL.len()];
    let script = input.short();
    let body = input.rest();
    let served = serve(operation, body, script);
    if let Some(longer) = with_another_member(body) {
        let again = serve(operation, &longer, script);
        assert_eq!(format!("{:?}", again.call), format!("{:?}", served.call), "with an unknown member");
        assert_eq!(again.response, served.response, "with an unknown member");
    }
    assert_rejected_or_round_trips(operation, body, script, &served);
    if let Ok(response) = &served.response {
        assert_matches_output(response, &served.output);
    }
}

/// The same for CBOR: a decoded request can also be expressed in JSON.
pub fn cbor_bodies(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let operation = Operation::ALL[usize::from(input.byte()) % Operation::ALL.len()];
    let script = input.short();
    let body = input.rest();
    let served = serve_encoded(Encoding::Cbor, operation, body, script);
    assert_rejected_or_round_trips(operation, body, script, &served);
}

fn assert_rejected_or_round_trips(operation: Operation, body: &[u8], script: &[u8], served: &Served) {
    match (&served.call, &served.response) {
        (None, _) if served.has_reached_service => {}
        (None, Ok(_)) => panic!("{} succeeded without calling the service", operation.name()),
        (None, Err(error)) => {
            assert!(REJECTIONS.contains(&error.code), "{error}");
            let bytes_max = MESSAGE_TIMES_MAX * body.len() + MESSAGE_BYTES_MORE;
            assert!(error.message.len() <= bytes_max, "{} bytes of message", error.message.len());
        }
        (Some(call), _) => {
            within_limits(call);
            let again = serve(operation, rewritten(call).to_string().as_bytes(), script);
            assert_eq!(format!("{:?}", again.call), format!("{:?}", served.call), "re-encoded");
        }
    }
}

/// Prepends an unknown member to `body`. Returns `None` unless it is an object with members.
fn with_another_member(body: &[u8]) -> Option<Vec<u8>> {
    let at = body.iter().position(|byte| !byte.is_ascii_whitespace())?;
    let (before, rest) = (&body[..at], body[at..].strip_prefix(b"{")?);
    let is_member = rest.iter().find(|byte| !byte.is_ascii_whitespace()).is_some_and(|byte| *byte == b'"');
    is_member.then(|| [before, br#"{"Unknown":[{"member":1}],"#, rest].concat())
}

fn within_limits(call: &ApiCall) {
    let count = |count: Option<usize>| assert!(count.is_none_or(|count| (1..=10_000).contains(&count)), "{count:?}");
    match call {
        ApiCall::Describe(request) => count(request.limit),
        ApiCall::Streams(request) => count(request.limit),
        ApiCall::Shards(request) => {
            count(request.max_results);
            if let ShardPage::First { after, filter, .. } = &request.page {
                let is_default = *filter == anabranch_service::ShardFilter::FromTrimHorizon;
                assert!(after.is_none() || is_default, "{request:?}");
            }
        }
        ApiCall::Puts(request) => {
            assert!((1..=limits::PUT_RECORDS_COUNT_MAX).contains(&request.entries.len()));
        }
        ApiCall::Records(request) => count(request.limit),
        ApiCall::Consumers(request) => count(request.max_results),
        ApiCall::Create(_)
        | ApiCall::Delete(_)
        | ApiCall::Summarize(_)
        | ApiCall::Split(_)
        | ApiCall::Merge(_)
        | ApiCall::Scale(_)
        | ApiCall::Increase(_)
        | ApiCall::Decrease(_)
        | ApiCall::Resize(_)
        | ApiCall::Put(_)
        | ApiCall::Iterator(_)
        | ApiCall::RegisterConsumer(_)
        | ApiCall::DeregisterConsumer(_)
        | ApiCall::DescribeConsumer(_)
        | ApiCall::Subscribe(_) => {}
        ApiCall::ListTags(request) => assert!(request.limit.is_none_or(|limit| (1..=50).contains(&limit))),
        ApiCall::AddTags(AddTagsToStream { tags, .. }) | ApiCall::Tag(TagResource { tags, .. }) => {
            assert!((1..=200).contains(&tags.len()), "{tags:?}");
        }
        ApiCall::RemoveTags(RemoveTagsFromStream { keys, .. }) | ApiCall::Untag(UntagResource { keys, .. }) => {
            assert!((1..=50).contains(&keys.len()), "{keys:?}");
        }
        ApiCall::TagsOf(_) | ApiCall::Limits => {}
        ApiCall::Mode(_) | ApiCall::Distribute(_) | ApiCall::Warm(_) => {}
        ApiCall::PutPolicy(_) | ApiCall::GetPolicy(_) | ApiCall::DeletePolicy(_) => {}
        ApiCall::StartEncryption(_) | ApiCall::StopEncryption(_) => {}
        ApiCall::EnableMonitoring(EnableEnhancedMonitoring { metrics, .. })
        | ApiCall::DisableMonitoring(DisableEnhancedMonitoring { metrics, .. }) => assert!(!metrics.is_empty()),
        ApiCall::AccountSettings | ApiCall::UpdateAccount(_) => {}
    }
}

/// Checks that the JSON response matches the service's output.
fn assert_matches_output(response: &[u8], output: &ApiOutput) {
    if response.is_empty() {
        return assert!(matches!(output, ApiOutput::Other));
    }
    let response: Value = serde_json::from_slice(response).expect("a response is JSON");
    let list = |name: &str| response[name].as_array().cloned().unwrap_or_default();
    match output {
        ApiOutput::Other => {}
        ApiOutput::Records(output) => {
            let records = list("Records");
            assert_eq!(records.len(), output.records.len());
            for (record, output) in records.iter().zip(&output.records) {
                let data = record["Data"].as_str().expect("a text");
                assert_eq!(base64_simd::STANDARD.decode_to_vec(data).expect("base64"), output.data);
                assert_eq!(
                    record["PartitionKey"].as_str().unwrap_or_default(),
                    String::from_utf8_lossy(&output.partition_key)
                );
                assert_eq!(record["SequenceNumber"], output.sequence_number.to_string());
            }
            assert_eq!(response["NextShardIterator"].as_str(), output.next.as_ref().map(|next| next.0.as_str()));
            assert_eq!(response["MillisBehindLatest"], output.millis_behind_latest);
            assert_eq!(list("ChildShards").len(), output.child_shards.len());
        }
        ApiOutput::Puts(output) => {
            let failed = output.results.iter().filter(|result| result.is_err()).count();
            assert_eq!((list("Records").len(), &response["FailedRecordCount"]), (output.results.len(), &failed.into()));
        }
        ApiOutput::Shards(output) => {
            let shards = list("Shards");
            assert_eq!(shards.len(), output.shards.len());
            for (shard, output) in shards.iter().zip(&output.shards) {
                let range = &shard["SequenceNumberRange"];
                assert_eq!(range["StartingSequenceNumber"], output.starting.to_string());
                assert_eq!(range["EndingSequenceNumber"].as_str(), output.ending.map(|end| end.to_string()).as_deref());
            }
            assert_eq!(response["NextToken"].as_str(), output.next_token.as_deref());
        }
    }
}
