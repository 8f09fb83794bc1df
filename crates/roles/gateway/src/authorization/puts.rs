//! Authorizes puts. It counts the denied ones for their stream, and names the stream in a put's trace.

use super::authorized_gateway::AuthorizedGateway;
use crate::monitoring::record_rejected_put;
use crate::resolve;
use crate::target::Target;
use anabranch_api::{ApiError, Call, ErrorCode, Operation, RequestContext, StreamSelector};
use tracing::field::Empty;
use tracing::{Instrument, Span, debug_span};

impl AuthorizedGateway {
    pub(super) async fn authorize_put(
        &self,
        context: &RequestContext,
        operation: Operation,
        stream: &StreamSelector,
    ) -> Result<(), ApiError> {
        let authorized = self.authorize(context, operation, Target::Stream(stream)).await;
        if authorized.as_ref().is_err_and(|error| error.code == ErrorCode::AccessDenied) {
            self.count_rejected(context, stream);
        }
        authorized
    }

    /// Only an existing stream gets a series, so callers cannot add any number of them.
    pub(super) fn count_rejected(&self, context: &RequestContext, stream: &StreamSelector) {
        if let Ok(name) = resolve::stream_name(context, stream)
            && let Some(map) = self.gateway.view.load().map.stream_named(context.account, &name)
        {
            record_rejected_put(&self.gateway, map);
        }
    }
}

/// The span of one put. A Produce call has one for each of its writes.
pub(super) fn span(stream: &StreamSelector, records: usize) -> Span {
    debug_span!("gateway.put", stream = stream.stream_name().map(display), records, otel.status_description = Empty)
}

/// Runs `put` in `span`, which gets the error of the call, or else that of its first failed record.
pub(super) fn traced<'a, T: Send + 'a>(
    span: Span,
    put: impl Future<Output = Result<T, ApiError>> + Send + 'a,
    failed_record: fn(&T) -> Option<&ApiError>,
) -> Call<'a, T> {
    if span.is_disabled() {
        return Box::pin(put);
    }
    Box::pin(async move {
        let result = put.instrument(span.clone()).await;
        if let Some(error) = result.as_ref().map_or_else(Some, failed_record) {
            span.record("otel.status_description", error.code.name());
        }
        result
    })
}
