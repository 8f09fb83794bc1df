//! Connects Kinesis to the HTTP server.

use crate::checks::{self, Checked};
use crate::errors::WireError;
use crate::event_stream::{self, Events, KCL_EVENT_INTERVAL_DEFAULT, Pacing};
use crate::invocation;
use crate::kinesis::{self, Operation, Output};
use anabranch_http::{Backend, Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use anabranch_service::Kinesis;
use anabranch_types::RequestId;
use http::request::Parts;
use std::time::Duration;

/// The Kinesis Data Streams protocol in front of a [`Kinesis`] implementation.
pub struct KinesisService {
    backend: Backend<dyn Kinesis>,
    kcl_event_interval: Duration,
}

impl KinesisService {
    pub fn new(backend: Backend<dyn Kinesis>) -> Self {
        KinesisService { backend, kcl_event_interval: KCL_EVENT_INTERVAL_DEFAULT }
    }

    /// Sets the pause between small events for KCL. With zero, KCL is served like any other subscriber.
    #[must_use]
    pub fn with_kcl_event_interval(self, kcl_event_interval: Duration) -> Self {
        KinesisService { kcl_event_interval, ..self }
    }

    async fn serve(&self, mut call: Call<'_>) -> Result<Reply, WireError> {
        if matches!(checks::operation(call.head), Some(Operation::PutRecord | Operation::PutRecords)) {
            call.context.numbering = invocation::numbering(&call);
        }
        let Checked { operation, body } = checks::check(call.head, call.body)?;

        let encoding = body.encoding;
        let encoded = |error| WireError::Api(error, encoding);
        let backend = self.backend.get().map_err(encoded)?;
        match kinesis::dispatch(&**backend, &call.context, operation, body).await.map_err(encoded)? {
            Output::Buffered(bytes) => Ok(Reply::ok(encoding.media_type(), bytes)),
            Output::Page(bytes) => Ok(Reply::ok(encoding.media_type(), bytes).charged()),
            Output::Events(subscription) => {
                let events = Events {
                    memory: call.memory.of(subscription.holder()),
                    subscription,
                    encoding,
                    stopping: call.env.tasks.stopping(),
                    env: call.env.clone(),
                    started: call.env.clock.monotonic(),
                    pacing: Pacing::of(&call.head.headers, self.kcl_event_interval),
                };
                Ok(Reply::streaming(event_stream::MEDIA_TYPE, events.into_body()))
            }
        }
    }
}

impl Service for KinesisService {
    fn signing_name(&self) -> &'static str {
        "kinesis"
    }

    fn is_ready(&self) -> bool {
        self.backend.is_ready()
    }

    fn operation(&self, head: &Parts) -> OperationInfo {
        let Some(operation) = checks::operation(head) else { return OperationInfo::UNKNOWN };
        OperationInfo { name: operation.name(), is_read: operation.is_read() }
    }

    fn call<'a>(&'a self, call: Call<'a>) -> ReplyFuture<'a> {
        Box::pin(async move { self.serve(call).await.unwrap_or_else(WireError::into_reply) })
    }

    fn reject(&self, head: &Parts, _: RequestId, rejection: Rejection) -> Reply {
        let error = match rejection {
            Rejection::NotPost => WireError::NoOperation,
            Rejection::Unauthenticated { error, body } => checks::first_error(head, body, error),
            other => WireError::Server(other, checks::error_encoding(head)),
        };
        error.into_reply()
    }
}
