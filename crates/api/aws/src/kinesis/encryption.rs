//! The operations that start and stop the encryption of a stream.

use super::Call;
use super::input::{kms_key, stream};
use crate::model::Fields;
use anabranch_service::{ApiError, StartStreamEncryption, StopStreamEncryption};
use bytes::Bytes;

pub(super) async fn start_stream_encryption(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = StartStreamEncryption { stream: stream(&mut fields)?, key: kms_key(&mut fields)? };
    call.service.start_stream_encryption(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn stop_stream_encryption(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = StopStreamEncryption { stream: stream(&mut fields)?, key: kms_key(&mut fields)? };
    call.service.stop_stream_encryption(call.context, request).await?;
    Ok(Bytes::new())
}
