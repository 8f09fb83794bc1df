//! Authorizes puts. It counts the denied ones for their stream, and names the stream in a put's trace.

use super::authorized_gateway::AuthorizedGateway;
use crate::monitoring::record_rejected_put;
use crate::resolve;
use crate::target::Target;
use anabranch_service::{ApiError, Call, ErrorCode, Operation, RequestContext, StreamSelector};
use anabranch_telemetry::{record_failure, record_stream};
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
pub(super) fn span(stream: &StreamSelector, batch_records: Option<usize>) -> Span {
    if let Some(name) = stream.stream_name() {
        record_stream(name, batch_records);
    }
    let records = batch_records.unwrap_or(1);
    debug_span!("gateway.put", stream = stream.stream_name().map(display), records)
}

/// Runs `put` in `span`, which fails if the server could not store a record. A mistake of the client does not count.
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
        let error = match &result {
            Ok(output) => failed_record(output),
            Err(error) if error.code == ErrorCode::ProvisionedThroughputExceeded => Some(error),
            Err(error) => Some(error).filter(|error| error.code.http_status() >= 500),
        };
        if let Some(error) = error {
            record_failure(&span, error.code.name(), error.code.name());
        }
        result
    })
}
