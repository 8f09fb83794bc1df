//! EnableEnhancedMonitoring.

use super::Operation;
use super::input::{checked, stream};
use super::shard_metrics;
use crate::encoding::Encoded;
use anabranch_api::{ApiError, EnableEnhancedMonitoring, Kinesis, RequestContext};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::EnableEnhancedMonitoring, body)?;
    let request = EnableEnhancedMonitoring { stream: stream(&mut fields)?, metrics: shard_metrics::read(&mut fields) };
    let changed = service.enable_enhanced_monitoring(context, request).await?;
    Ok(shard_metrics::encode_change(changed, body.encoding))
}
