//! DescribeAccountSettings: no input.

use super::Operation;
use super::account_settings;
use super::input::checked;
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, RequestContext};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    checked(Operation::DescribeAccountSettings, body)?;
    let settings = service.describe_account_settings(context).await?;
    Ok(account_settings::encode(settings, body.encoding))
}
