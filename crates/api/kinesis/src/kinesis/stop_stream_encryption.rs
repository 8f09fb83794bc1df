//! StopStreamEncryption: no output.

use super::Operation;
use super::input::{checked, kms_key, stream};
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, RequestContext, StopStreamEncryption};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::StopStreamEncryption, body)?;
    let request = StopStreamEncryption { stream: stream(&mut fields)?, key: kms_key(&mut fields)? };
    service.stop_stream_encryption(context, request).await?;
    Ok(Bytes::new())
}
