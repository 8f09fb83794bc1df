//! Authorizes CloudWatch and STS calls, then serves them.

use super::authorized_gateway::AuthorizedGateway;
use anabranch_cluster::collect_metrics;
use anabranch_metric_store::{Datum, Minute, Query, Reply, decode, encode};
use anabranch_policy::user_arn;
use anabranch_service::{ApiError, ErrorCode, IdentityService, MetricService, RequestContext};
use futures::future::BoxFuture;
use std::time::Duration;

/// How long a read waits for a node before it omits that node's metrics.
const NODE_TIMEOUT: Duration = Duration::from_millis(1_500);

impl MetricService for AuthorizedGateway {
    fn put_metric_data(&self, context: &RequestContext, data: Vec<Datum>) -> Result<(), ApiError> {
        self.authorize_action(context, "cloudwatch:PutMetricData", None)?;
        let stored = self.gateway.options.metrics.put(data, Minute::of(self.gateway.now()));
        stored.map_err(|error| ApiError::new(ErrorCode::LimitExceeded, error.to_string()))
    }

    fn query_metrics<'a>(
        &'a self,
        context: &'a RequestContext,
        action: &'static str,
        query: Query,
    ) -> BoxFuture<'a, Result<Reply, ApiError>> {
        Box::pin(async move {
            self.authorize_action(context, &format!("cloudwatch:{action}"), None)?;
            let replies = collect_metrics(&self.gateway.router, &encode(&query).into(), NODE_TIMEOUT).await;
            let merged = replies.iter().filter_map(|reply| decode::<Reply>(reply).ok()).reduce(|mut all, reply| {
                all.merge(reply);
                all
            });
            merged.ok_or_else(|| {
                ApiError::new(ErrorCode::ServiceUnavailable, "No node returned its metrics in time; retry.")
            })
        })
    }
}

impl IdentityService for AuthorizedGateway {
    fn caller_arn(&self, context: &RequestContext) -> Result<String, ApiError> {
        let identity = self.identify(context)?;
        let partition = context.region.partition();
        Ok(match &context.principal.session {
            Some(session) => session.arn(partition, context.account),
            None => user_arn(partition, context.account, &identity.user),
        })
    }
}
