//! DecreaseStreamRetentionPeriod: no output.

use super::Operation;
use super::input::{checked, hours, stream};
use crate::encoding::Encoded;
use anabranch_api::{ApiError, DecreaseStreamRetentionPeriod, Kinesis, RequestContext};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::DecreaseStreamRetentionPeriod, body)?;
    let request = DecreaseStreamRetentionPeriod { stream: stream(&mut fields)?, hours: hours(&mut fields) };
    service.decrease_stream_retention_period(context, request).await?;
    Ok(Bytes::new())
}
