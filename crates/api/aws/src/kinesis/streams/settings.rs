//! The operations that change a stream's settings.

use crate::kinesis::Call;
use crate::kinesis::input::{distribution, hours, max_record_kib, stream, stream_arn, stream_mode, warm_throughput};
use crate::kinesis::output::{self, WireWarmThroughput};
use crate::model::Fields;
use anabranch_service::{
    ApiError, DecreaseStreamRetentionPeriod, IncreaseStreamRetentionPeriod, StreamSelector, UpdateMaxRecordSize,
    UpdateStreamMode, UpdateStreamRecordDistributionStrategy, UpdateStreamWarmThroughput, messages,
};
use anabranch_types::{StreamArn, StreamName};
use bytes::Bytes;
use serde::Serialize;

pub(crate) async fn increase_stream_retention_period(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = IncreaseStreamRetentionPeriod { stream: stream(&mut fields)?, hours: hours(&mut fields) };
    call.service.increase_stream_retention_period(call.context, request).await?;
    Ok(Bytes::new())
}

pub(crate) async fn decrease_stream_retention_period(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = DecreaseStreamRetentionPeriod { stream: stream(&mut fields)?, hours: hours(&mut fields) };
    call.service.decrease_stream_retention_period(call.context, request).await?;
    Ok(Bytes::new())
}

/// The request names its stream by ARN alone.
pub(crate) async fn update_max_record_size(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let arn = stream_arn(&mut fields)?.ok_or_else(messages::no_stream_named)?;
    let max_record_kib = max_record_kib(&mut fields).expect("the model requires it");
    let request = UpdateMaxRecordSize { stream: StreamSelector { name: None, arn: Some(arn) }, max_record_kib };
    call.service.update_max_record_size(call.context, request).await?;
    Ok(Bytes::new())
}

/// The request names its stream by ARN alone.
pub(crate) async fn update_stream_mode(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let arn = stream_arn(&mut fields)?;
    let request = UpdateStreamMode {
        stream: StreamSelector { name: None, arn: Some(arn.expect("the model requires it")) },
        mode: stream_mode(&mut fields).expect("the model requires it"),
        warm_throughput_mibps: warm_throughput(&mut fields),
    };
    call.service.update_stream_mode(call.context, request).await?;
    Ok(Bytes::new())
}

/// The request names its stream by ARN alone.
pub(crate) async fn update_stream_record_distribution_strategy(
    call: Call<'_>,
    mut fields: Fields,
) -> Result<Bytes, ApiError> {
    let request = UpdateStreamRecordDistributionStrategy {
        stream: StreamSelector { name: None, arn: stream_arn(&mut fields)? },
        distribution: distribution(&mut fields),
    };
    call.service.update_stream_record_distribution_strategy(call.context, request).await?;
    Ok(Bytes::new())
}

pub(crate) async fn update_stream_warm_throughput(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = UpdateStreamWarmThroughput {
        stream: stream(&mut fields)?,
        warm_throughput_mibps: warm_throughput(&mut fields).expect("the model requires it"),
    };
    let started = call.service.update_stream_warm_throughput(call.context, request).await?;
    let output = WarmOutput {
        stream_name: started.arn.name.clone(),
        stream_arn: started.arn,
        warm_throughput: started.warm_throughput.into(),
    };
    Ok(call.encode(&output))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WarmOutput {
    #[serde(rename = "StreamARN", serialize_with = "output::text")]
    stream_arn: StreamArn,
    #[serde(serialize_with = "output::text")]
    stream_name: StreamName,
    warm_throughput: WireWarmThroughput,
}
