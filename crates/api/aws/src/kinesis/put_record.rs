//! PutRecord.

use super::input::{checked, name_of, stream};
use super::output;
use super::record::{Data, FastEntry, Text, decode_fast, entry, object, stream_fast};
use super::{Operation, dry_run, invalid_put};
use crate::encoding::{Encoded, Encoding};
use crate::model::Fields;
use anabranch_service::{ApiError, DryRun, Kinesis, PutRecord, PutRecordOutput, RequestContext, messages};
use anabranch_types::{SequenceNumber, ShardId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: Encoded) -> Result<Bytes, ApiError> {
    let request = match read_fast(&body) {
        Some(request) => request,
        None => {
            let count = |_: &ApiError| invalid_put::count(service, context, &body);
            let fields = checked(Operation::PutRecord, &body).inspect_err(count)?;
            if dry_run::is_requested(&fields) {
                return dry_run::serve(service, context, DryRun::PutRecord(read_checked(context, fields)?)).await;
            }
            read_checked(context, fields).inspect_err(count)?
        }
    };
    let encoding = body.encoding;
    // The data is decoded, so a JSON body can be freed before the write.
    drop(body);

    let stored = service.put_record(context, request).await?;
    Ok(encode(stored, encoding))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct FastRequest<'a> {
    #[serde(borrow)]
    stream_name: Option<Text<'a>>,
    #[serde(borrow, rename = "StreamARN")]
    stream_arn: Option<Text<'a>>,
    #[serde(borrow)]
    data: Data<'a>,
    #[serde(borrow)]
    partition_key: Option<Text<'a>>,
    #[serde(borrow)]
    explicit_hash_key: Option<Text<'a>>,
    #[serde(borrow)]
    sequence_number_for_ordering: Option<Text<'a>>,
}

/// The fast path. Returns `None` for an invalid request or one with uncommon members.
pub(super) fn read_fast(body: &Encoded) -> Option<PutRecord> {
    let request = object::<FastRequest<'_>>(body)?;
    let above = match request.sequence_number_for_ordering {
        Some(text) => SequenceNumber::parse_minimum(&text.0).ok()?,
        None => None,
    };
    let entry = FastEntry {
        data: request.data,
        partition_key: request.partition_key,
        explicit_hash_key: request.explicit_hash_key,
    };
    let stream = stream_fast(request.stream_name, request.stream_arn)?;
    Some(PutRecord { stream, entry: decode_fast(vec![entry], &body.bytes)?.pop()?, above })
}

/// The checked path, which follows the model.
pub(super) fn read_checked(context: &RequestContext, mut fields: Fields) -> Result<PutRecord, ApiError> {
    let stream = stream(&mut fields)?;
    let number = |text: String| {
        SequenceNumber::parse_minimum(&text)
            .map_err(|_| messages::invalid_minimum_sequence_number(&text, name_of(&stream), context.account))
    };
    let above = fields.text("SequenceNumberForOrdering").map(number).transpose()?.flatten();
    let entry = entry(&mut fields)?;
    Ok(PutRecord { stream, entry, above })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    #[serde(serialize_with = "output::text")]
    shard_id: ShardId,
    #[serde(serialize_with = "output::text")]
    sequence_number: SequenceNumber,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_type: Option<&'static str>,
}

fn encode(stored: PutRecordOutput, encoding: Encoding) -> Bytes {
    let PutRecordOutput { shard, sequence_number, is_encrypted } = stored;
    let encryption_type = output::encryption_of(is_encrypted);
    output::encode(encoding, &Output { shard_id: shard, sequence_number, encryption_type })
}
