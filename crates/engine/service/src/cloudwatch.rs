//! The services behind the CloudWatch and STS frontends.

use crate::{ApiError, Call, RequestContext};
use anabranch_metric_store::{Datum, Query, Reply};

/// Metrics in the memory of the nodes. Both methods authorize the caller first.
pub trait MetricService: Send + Sync + 'static {
    /// Stores all of `data` on this node, or none of it.
    ///
    /// # Errors
    /// `AccessDenied`, or `LimitExceeded` if the node has too many series.
    fn put_metric_data(&self, context: &RequestContext, data: Vec<Datum>) -> Result<(), ApiError>;

    /// Evaluates `query` on every node that responds. The caller needs the permission `cloudwatch:ACTION`.
    fn query_metrics<'a>(&'a self, context: &'a RequestContext, action: &'static str, query: Query) -> Call<'a, Reply>;
}

pub trait IdentityService: Send + Sync + 'static {
    /// The ARN of the calling user or session. This needs no permission.
    ///
    /// # Errors
    /// `UnrecognizedClient` if the user has been removed.
    fn caller_arn(&self, context: &RequestContext) -> Result<String, ApiError>;
}
