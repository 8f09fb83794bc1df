//! DisableEnhancedMonitoring.

use super::change::change;
use crate::gateway::Gateway;
use anabranch_api::{ApiError, DisableEnhancedMonitoring, EnhancedMonitoringOutput, RequestContext};
use anabranch_catalog::MetricsChange;

pub(crate) async fn disable_enhanced_monitoring(
    gateway: &Gateway,
    context: &RequestContext,
    request: DisableEnhancedMonitoring,
) -> Result<EnhancedMonitoringOutput, ApiError> {
    change(gateway, context, &request.stream, request.metrics, MetricsChange::Disable).await
}
