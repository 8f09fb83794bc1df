//! UpdateAccountSettings.

use super::Operation;
use super::account_settings;
use super::input::checked;
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, RequestContext, UpdateAccountSettings};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::UpdateAccountSettings, body)?;
    let mut commitment = fields.fields("MinimumThroughputBillingCommitment").expect("the model requires it");
    let status = commitment.text("Status").expect("the model requires it");
    let request = UpdateAccountSettings { is_committed: status == "ENABLED" };
    let settings = service.update_account_settings(context, request).await?;
    Ok(account_settings::encode(settings, body.encoding))
}
