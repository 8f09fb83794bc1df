//! PutRecords. `record.rs` explains the fast and the checked path. The call continues in the gateway's
//! `records/put_records.rs`.

use super::input::{checked, stream};
use super::output;
use super::record::{FastEntry, Object, Text, decode_fast, entry, object, stream_fast};
use super::{Operation, dry_run, invalid_put};
use crate::encoding::{Encoded, Encoding};
use crate::model::Fields;
use anabranch_service::{
    ApiError, DryRun, ErrorCode, Kinesis, PutRecords, PutRecordsOutput, PutResult, RequestContext, messages,
};
use anabranch_types::{SequenceNumber, ShardId, limits};
use bytes::Bytes;
use serde::de::{Deserializer, Error, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: Encoded) -> Result<Bytes, ApiError> {
    let request = match read_fast(&body) {
        Some(request) => request,
        None => {
            let count = |_: &ApiError| invalid_put::count(service, context, &body);
            let fields = checked(Operation::PutRecords, &body).inspect_err(count)?;
            if dry_run::is_requested(&fields) {
                return dry_run::serve(service, context, DryRun::PutRecords(read_checked(fields)?)).await;
            }
            read_checked(fields).inspect_err(count)?
        }
    };
    let encoding = body.encoding;
    // The data is decoded, so a JSON body can be freed before the write.
    drop(body);

    let written = service.put_records(context, request).await?;
    match outage(&written.results) {
        Some(error) => Err(error.clone()),
        None => Ok(encode(written, encoding)),
    }
}

/// The error for the whole call, if an outage has left all of its records unacknowledged.
///
/// SDKs retry only a failed call, and many log shippers drop the failed records of a successful one. A call with a
/// stored record must succeed, because KPL would send that record again. Limits fail single records, as on AWS.
/// The gateway makes one exception: it fails an SDK's retry as a whole if a group is overloaded.
fn outage(results: &[PutResult]) -> Option<&ApiError> {
    if results.iter().any(Result::is_ok) {
        return None;
    }
    let mut errors = results.iter().filter_map(|result| result.as_ref().err());
    // It takes precedence, because the other errors promise that nothing was written.
    let unknown = errors.clone().find(|error| error.code == ErrorCode::InternalFailure);
    let overloaded = messages::group_overloaded();
    unknown.or_else(|| errors.find(|error| error.code == ErrorCode::ServiceUnavailable || **error == overloaded))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct FastRequest<'a> {
    #[serde(borrow)]
    stream_name: Option<Text<'a>>,
    #[serde(borrow, rename = "StreamARN")]
    stream_arn: Option<Text<'a>>,
    #[serde(borrow)]
    records: FastEntries<'a>,
}

/// A list of entries that fails at the count limit, before it allocates more.
struct FastEntries<'a>(Vec<FastEntry<'a>>);

impl<'de: 'a, 'a> Deserialize<'de> for FastEntries<'a> {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Entries;
        impl<'de> Visitor<'de> for Entries {
            type Value = Vec<FastEntry<'de>>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("entries")
            }

            #[inline]
            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
                let mut entries = Vec::new();
                while let Some(Object(entry)) = list.next_element()? {
                    if entries.len() == limits::PUT_RECORDS_COUNT_MAX {
                        return Err(A::Error::custom("too many entries"));
                    }
                    entries.push(entry);
                }
                Ok(entries)
            }
        }
        deserializer.deserialize_seq(Entries).map(FastEntries)
    }
}

/// The fast path. Returns `None` for an invalid request or one with uncommon members.
pub(super) fn read_fast(body: &Encoded) -> Option<PutRecords> {
    let request = object::<FastRequest<'_>>(body)?;
    let stream = stream_fast(request.stream_name, request.stream_arn)?;
    let entries = decode_fast(request.records.0, &body.bytes)?;
    (!entries.is_empty()).then_some(PutRecords { stream, entries })
}

/// The checked path, which follows the model.
pub(super) fn read_checked(mut fields: Fields) -> Result<PutRecords, ApiError> {
    let stream = stream(&mut fields)?;
    let mut records = fields.structures("Records").expect("the model requires it");
    let entries = records.iter_mut().map(entry).collect::<Result<_, ApiError>>()?;
    Ok(PutRecords { stream, entries })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    /// Must be first. Fluent Bit reads only 4 KiB of a response, and resends all records if this is not in it.
    failed_record_count: usize,
    records: Vec<WireResult>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_type: Option<&'static str>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum WireResult {
    #[serde(rename_all = "PascalCase")]
    Stored {
        #[serde(serialize_with = "output::text")]
        sequence_number: SequenceNumber,
        #[serde(serialize_with = "output::text")]
        shard_id: ShardId,
    },
    #[serde(rename_all = "PascalCase")]
    Failed { error_code: &'static str, error_message: Cow<'static, str> },
}

impl From<PutResult> for WireResult {
    fn from(result: PutResult) -> Self {
        match result {
            Ok(stored) => WireResult::Stored { sequence_number: stored.sequence_number, shard_id: stored.shard },
            Err(error) if error.code == ErrorCode::ProvisionedThroughputExceeded => {
                WireResult::Failed { error_code: error.code.name(), error_message: error.message }
            }
            // The API has only two codes for a failed record. Internal details are not sent to the client.
            Err(_) => WireResult::Failed {
                error_code: ErrorCode::InternalFailure.name(),
                error_message: "Internal Service Failure".into(),
            },
        }
    }
}

fn encode(written: PutRecordsOutput, encoding: Encoding) -> Bytes {
    let failed_record_count = written.results.iter().filter(|result| result.is_err()).count();
    let is_encrypted = written.results.iter().flatten().any(|stored| stored.is_encrypted);
    let encryption_type = output::encryption_of(is_encrypted);
    let records = written.results.into_iter().map(WireResult::from).collect();
    output::encode(encoding, &Output { failed_record_count, records, encryption_type })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_service::PutRecordOutput;
    use anabranch_types::ShardEpoch;

    #[test]
    fn a_call_fails_only_if_an_outage_leaves_no_record_acknowledged() {
        let shard = ShardId(0);
        let sequence_number = SequenceNumber::starting(ShardEpoch { created_s: 1, shard });
        let stored: PutResult = Ok(PutRecordOutput { shard, sequence_number, is_encrypted: false });
        let failed = |code| -> PutResult { Err(ApiError::new(code, "a cause")) };
        let limited = failed(ErrorCode::ProvisionedThroughputExceeded);
        let unavailable = failed(ErrorCode::ServiceUnavailable);
        let unknown = failed(ErrorCode::InternalFailure);
        let overloaded: PutResult = Err(messages::group_overloaded());

        for (results, expected) in [
            ([&limited, &limited], None),
            ([&unknown, &stored], None),
            ([&stored, &overloaded], None),
            ([&overloaded, &overloaded], Some(&overloaded)),
            ([&limited, &overloaded], Some(&overloaded)),
            ([&limited, &unavailable], Some(&unavailable)),
            ([&unavailable, &unknown], Some(&unknown)),
            ([&overloaded, &unknown], Some(&unknown)),
        ] {
            let results = results.map(PutResult::clone);
            assert_eq!(outage(&results), expected.and_then(|result| result.as_ref().err()), "{results:?}");
        }
    }
}
