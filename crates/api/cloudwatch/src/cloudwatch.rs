//! Connects CloudWatch to the HTTP server, and dispatches its four operations.

mod get_metric_data;
mod get_metric_statistics;
mod list_metrics;
mod parameters;
mod put_metric_data;

use crate::fault::Fault;
use crate::input::Input;
use crate::protocol::{BODY_BYTES_MAX, Protocol};
use anabranch_http::{Backend, Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use anabranch_service::MetricService;
use anabranch_types::RequestId;
use http::request::Parts;

pub(crate) const QUERY: Protocol = Protocol::Query("http://monitoring.amazonaws.com/doc/2010-08-01/");
const ACTIONS: [&str; 4] = ["PutMetricData", "ListMetrics", "GetMetricStatistics", "GetMetricData"];

/// The CloudWatch protocols in front of a [`MetricService`].
pub struct CloudWatchService {
    backend: Backend<dyn MetricService>,
}

impl CloudWatchService {
    pub fn new(backend: Backend<dyn MetricService>) -> Self {
        CloudWatchService { backend }
    }

    /// Sets `operation` as soon as it is known, so that errors are counted under it.
    async fn serve(&self, call: &Call<'_>, operation: &mut OperationInfo) -> Result<Reply, Fault> {
        let backend = &**self.backend.get()?;
        let protocol = protocol(call.head);
        let (request, _charge) = protocol.read(call)?;
        let input = Input::new(&request);
        let action = match Protocol::named_by(call.head) {
            Some((_, action)) => action,
            None => input.get("Action").text()?,
        };
        *operation = operation_named(action);
        let output = match action {
            "PutMetricData" => put_metric_data::serve(backend, call, &input)?,
            "ListMetrics" => list_metrics::serve(backend, call, &input).await?,
            "GetMetricStatistics" => get_metric_statistics::serve(backend, call, &input).await?,
            "GetMetricData" => get_metric_data::serve(backend, call, &input).await?,
            _ => return Err(Fault::unknown_action(&format!("cloudwatch:{action}"), &ACTIONS.join(", "))),
        };
        Ok(protocol.success(action, call.context.request_id, output))
    }
}

fn protocol(head: &Parts) -> Protocol {
    Protocol::named_by(head).map_or(QUERY, |(protocol, _)| protocol)
}

fn operation_named(action: &str) -> OperationInfo {
    let name = ACTIONS.into_iter().find(|name| *name == action);
    name.map_or(OperationInfo::UNKNOWN, |name| OperationInfo { name, is_read: name != "PutMetricData" })
}

impl Service for CloudWatchService {
    fn signing_name(&self) -> &'static str {
        "monitoring"
    }

    fn recognizes(&self, head: &Parts) -> bool {
        Protocol::named_by(head).is_some()
    }

    fn is_ready(&self) -> bool {
        self.backend.is_ready()
    }

    fn body_bytes_max(&self) -> usize {
        BODY_BYTES_MAX
    }

    fn operation(&self, head: &Parts) -> OperationInfo {
        Protocol::named_by(head).map_or(OperationInfo::UNKNOWN, |(_, action)| operation_named(action))
    }

    fn call<'a>(&'a self, call: Call<'a>) -> ReplyFuture<'a> {
        Box::pin(async move {
            let mut operation = self.operation(call.head);
            let reply = self.serve(&call, &mut operation).await;
            let failure = |fault| protocol(call.head).failure(call.context.request_id, &fault);
            reply.unwrap_or_else(failure).with_operation(operation)
        })
    }

    fn reject(&self, head: &Parts, request_id: RequestId, rejection: Rejection) -> Reply {
        protocol(head).failure(request_id, &rejection.into())
    }
}
