//! EnableEnhancedMonitoring.

use super::change::change;
use crate::gateway::Gateway;
use anabranch_api::{ApiError, EnableEnhancedMonitoring, EnhancedMonitoringOutput, RequestContext};
use anabranch_catalog::MetricsChange;

pub(crate) async fn enable_enhanced_monitoring(
    gateway: &Gateway,
    context: &RequestContext,
    request: EnableEnhancedMonitoring,
) -> Result<EnhancedMonitoringOutput, ApiError> {
    change(gateway, context, &request.stream, request.metrics, MetricsChange::Enable).await
}
