//! StartStreamEncryption: no output.

use super::Operation;
use super::input::{checked, kms_key, stream};
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, RequestContext, StartStreamEncryption};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::StartStreamEncryption, body)?;
    let request = StartStreamEncryption { stream: stream(&mut fields)?, key: kms_key(&mut fields)? };
    service.start_stream_encryption(context, request).await?;
    Ok(Bytes::new())
}
