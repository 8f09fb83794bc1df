//! GetResourcePolicy.

use super::Operation;
use super::input::{checked, resource};
use super::output;
use crate::encoding::Encoded;
use anabranch_api::{ApiError, GetResourcePolicy, Kinesis, RequestContext};
use bytes::Bytes;
use serde::Serialize;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::GetResourcePolicy, body)?;
    let request = GetResourcePolicy { resource: resource(&mut fields)? };
    let policy = service.get_resource_policy(context, request).await?;
    Ok(output::encode(body.encoding, &Output { policy }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    policy: String,
}
