//! UpdateStreamMode: no output. It names its stream by ARN alone.

use super::Operation;
use super::input::{checked, stream_arn, stream_mode, warm_throughput};
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, RequestContext, StreamSelector, UpdateStreamMode};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::UpdateStreamMode, body)?;
    let arn = stream_arn(&mut fields)?;
    let request = UpdateStreamMode {
        stream: StreamSelector { name: None, arn: Some(arn.expect("the model requires it")) },
        mode: stream_mode(&mut fields).expect("the model requires it"),
        warm_throughput_mibps: warm_throughput(&mut fields),
    };
    service.update_stream_mode(context, request).await?;
    Ok(Bytes::new())
}
