//! UpdateShardCount. The model has only one scaling type, so that member is not read.

use crate::encoding::Encoding;
use crate::kinesis::Call;
use crate::kinesis::input::stream;
use crate::kinesis::output;
use crate::model::Fields;
use anabranch_service::{ApiError, UpdateShardCount, UpdateShardCountOutput};
use anabranch_types::{StreamArn, StreamName};
use bytes::Bytes;
use serde::Serialize;
use std::num::NonZeroU32;

pub(crate) async fn update_shard_count(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let target = fields.integer("TargetShardCount").expect("the model requires it");
    let target = u32::try_from(target).ok().and_then(NonZeroU32::new);
    let request = UpdateShardCount {
        stream: stream(&mut fields)?,
        target: target.expect("the model's minimum is 1 and integers have 32 bits"),
    };
    Ok(encode(call.service.update_shard_count(call.context, request).await?, call.encoding))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    #[serde(serialize_with = "output::text")]
    stream_name: StreamName,
    current_shard_count: u32,
    target_shard_count: u32,
    #[serde(rename = "StreamARN", serialize_with = "output::text")]
    stream_arn: StreamArn,
}

fn encode(output: UpdateShardCountOutput, encoding: Encoding) -> Bytes {
    let UpdateShardCountOutput { arn, current, target } = output;
    output::encode(
        encoding,
        &Output {
            stream_name: arn.name.clone(),
            current_shard_count: current,
            target_shard_count: target,
            stream_arn: arn,
        },
    )
}
