//! UpdateStreamWarmThroughput.

use super::Operation;
use super::input::{checked, stream, warm_throughput};
use super::output::{self, WireWarmThroughput};
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, RequestContext, UpdateStreamWarmThroughput};
use anabranch_types::{StreamArn, StreamName};
use bytes::Bytes;
use serde::Serialize;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::UpdateStreamWarmThroughput, body)?;
    let request = UpdateStreamWarmThroughput {
        stream: stream(&mut fields)?,
        warm_throughput_mibps: warm_throughput(&mut fields).expect("the model requires it"),
    };
    let started = service.update_stream_warm_throughput(context, request).await?;
    let output = Output {
        stream_name: started.arn.name.clone(),
        stream_arn: started.arn,
        warm_throughput: started.warm_throughput.into(),
    };
    Ok(output::encode(body.encoding, &output))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    #[serde(rename = "StreamARN", serialize_with = "output::text")]
    stream_arn: StreamArn,
    #[serde(serialize_with = "output::text")]
    stream_name: StreamName,
    warm_throughput: WireWarmThroughput,
}
