//! DeleteResourcePolicy: no output.

use super::Operation;
use super::input::{checked, resource};
use crate::encoding::Encoded;
use anabranch_api::{ApiError, DeleteResourcePolicy, Kinesis, RequestContext};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::DeleteResourcePolicy, body)?;
    let request = DeleteResourcePolicy { resource: resource(&mut fields)? };
    service.delete_resource_policy(context, request).await?;
    Ok(Bytes::new())
}
