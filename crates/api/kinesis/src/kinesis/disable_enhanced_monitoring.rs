//! DisableEnhancedMonitoring.

use super::Operation;
use super::input::{checked, stream};
use super::shard_metrics;
use crate::encoding::Encoded;
use anabranch_api::{ApiError, DisableEnhancedMonitoring, Kinesis, RequestContext};
use bytes::Bytes;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let mut fields = checked(Operation::DisableEnhancedMonitoring, body)?;
    let request = DisableEnhancedMonitoring { stream: stream(&mut fields)?, metrics: shard_metrics::read(&mut fields) };
    let changed = service.disable_enhanced_monitoring(context, request).await?;
    Ok(shard_metrics::encode_change(changed, body.encoding))
}
