//! GetRecords.

pub(super) mod cbor;
pub(super) mod json;

use super::input::{count, stream_arn};
use super::{Call, Output, dry_run};
use crate::encoding::Encoding;
use crate::model::Fields;
use anabranch_memory::Grant;
use anabranch_service::{ApiError, DryRun, GetRecords, Record, ShardIterator};

/// The member names, a sequence number, a time and an encryption type of one record. A response's own members need less.
const FRAME_BYTES: usize = 184;

/// The size of a response or an event. It is slightly too large, unless there are child shards or keys that need escaping.
pub(super) fn encoded_bytes(encoding: Encoding, records: &[Record], next: Option<&ShardIterator>) -> usize {
    let data = |record: &Record| match encoding {
        Encoding::Json => base64_simd::STANDARD.encoded_length(record.data.len()),
        Encoding::Cbor => record.data.len(),
    };
    let records: usize = records.iter().map(|record| FRAME_BYTES + data(record) + record.partition_key.len()).sum();
    FRAME_BYTES + records + next.map_or(0, |iterator| iterator.0.len())
}

pub(super) async fn serve(call: Call<'_>, fields: Fields) -> Result<Output, ApiError> {
    if dry_run::is_requested(&fields) {
        return dry_run::serve(call.service, call.context, DryRun::GetRecords(read(fields)?))
            .await
            .map(Output::Buffered);
    }
    let mut slice = call.service.get_records(call.context, read(fields)?).await?;
    let grant = slice.grant.take();
    let response = match call.encoding {
        Encoding::Json => json::encode(slice),
        Encoding::Cbor => cbor::encode(slice),
    };
    Ok(if grant.is_some() {
        Output::Page(Grant::hold(grant, response.into()))
    } else {
        Output::Buffered(response.into())
    })
}

fn read(mut fields: Fields) -> Result<GetRecords, ApiError> {
    let iterator = fields.text("ShardIterator").expect("the model requires it");
    Ok(GetRecords {
        iterator: ShardIterator(unquoted(iterator)),
        limit: count(&mut fields, "Limit"),
        stream_arn: stream_arn(&mut fields)?,
        bytes_max: None,
    })
}

/// AWS accepts an iterator that a shell script has left in one pair of double quotes. Source: LocalStack tests that
/// were validated against AWS.
fn unquoted(iterator: String) -> String {
    let inner = iterator.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).map(str::to_owned);
    inner.unwrap_or(iterator)
}
