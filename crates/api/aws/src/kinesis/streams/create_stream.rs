//! CreateStream: no output.

use crate::kinesis::Call;
use crate::kinesis::input::{distribution, max_record_kib, stream_mode, stream_name, warm_throughput};
use crate::kinesis::tags;
use crate::model::{self, Fields};
use anabranch_service::{ApiError, CreateStream, ErrorCode};
use anabranch_types::StreamMode;
use bytes::Bytes;
use std::num::NonZeroU32;

/// The shard count if the request has neither a mode nor a count. Source: a recorded AWS response.
const SHARDS_DEFAULT: NonZeroU32 = NonZeroU32::new(4).expect("4 is not 0");

/// AWS does not let the client choose the shard count of an on-demand stream. Source: a recorded AWS response.
const COUNTED_ON_DEMAND: &str = "ShardCount cannot be set while creating stream in On-Demand StreamMode";

pub(crate) async fn create_stream(call: Call<'_>, fields: Fields) -> Result<Bytes, ApiError> {
    call.service.create_stream(call.context, read(fields)?).await?;
    Ok(Bytes::new())
}

fn read(mut fields: Fields) -> Result<CreateStream, ApiError> {
    let name = fields.text("StreamName").expect("the model requires it");
    let mode = stream_mode(&mut fields);
    let shard_count = match fields.integer("ShardCount") {
        Some(_) if mode == Some(StreamMode::OnDemand) => {
            return Err(ApiError::new(ErrorCode::InvalidArgument, COUNTED_ON_DEMAND));
        }
        Some(count) => {
            let count = u32::try_from(count).ok().and_then(NonZeroU32::new);
            count.expect("the model's minimum is 1 and integers have 32 bits")
        }
        // An explicit PROVISIONED mode requires a shard count.
        None if mode == Some(StreamMode::Provisioned) => return model::absent("shardCount"),
        None => SHARDS_DEFAULT,
    };
    Ok(CreateStream {
        name: stream_name(&name),
        shard_count,
        mode: mode.unwrap_or_default(),
        warm_throughput_mibps: warm_throughput(&mut fields),
        max_record_kib: max_record_kib(&mut fields).unwrap_or(CreateStream::MAX_RECORD_KIB_DEFAULT),
        tags: tags::read(&mut fields),
        distribution: distribution(&mut fields),
    })
}
