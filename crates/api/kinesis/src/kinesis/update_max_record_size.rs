//! UpdateMaxRecordSize: no output. It names its stream by ARN alone.

use super::Operation;
use super::input::{checked, max_record_kib, stream_arn};
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, RequestContext, StreamSelector, UpdateMaxRecordSize, messages};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::UpdateMaxRecordSize, body)?;
    let arn = stream_arn(&mut fields)?.ok_or_else(messages::no_stream_named)?;
    let max_record_kib = max_record_kib(&mut fields).expect("the model requires it");
    let request = UpdateMaxRecordSize { stream: StreamSelector { name: None, arn: Some(arn) }, max_record_kib };
    service.update_max_record_size(context, request).await?;
    Ok(Bytes::new())
}
