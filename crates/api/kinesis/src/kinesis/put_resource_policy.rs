//! PutResourcePolicy: no output.

use super::Operation;
use super::input::{checked, resource};
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, PutResourcePolicy, RequestContext};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::PutResourcePolicy, body)?;
    let policy = fields.text("Policy").expect("the model requires it");
    let request = PutResourcePolicy { resource: resource(&mut fields)?, policy };
    service.put_resource_policy(context, request).await?;
    Ok(Bytes::new())
}
