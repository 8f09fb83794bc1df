//! The operations on resource policies.

use super::Call;
use super::input::resource;
use crate::model::Fields;
use anabranch_service::{ApiError, DeleteResourcePolicy, GetResourcePolicy, PutResourcePolicy};
use bytes::Bytes;
use serde::Serialize;

pub(super) async fn put_resource_policy(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let policy = fields.text("Policy").expect("the model requires it");
    let request = PutResourcePolicy { resource: resource(&mut fields)?, policy };
    call.service.put_resource_policy(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn delete_resource_policy(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = DeleteResourcePolicy { resource: resource(&mut fields)? };
    call.service.delete_resource_policy(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn get_resource_policy(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = GetResourcePolicy { resource: resource(&mut fields)? };
    let policy = call.service.get_resource_policy(call.context, request).await?;
    Ok(call.encode(&Policy { policy }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Policy {
    policy: String,
}
