//! CloudWatch and STS requests in every protocol, served from a real store.

use crate::input::Input;
use anabranch_cloudwatch_api::{CloudWatchService, StsService};
use anabranch_http::{Backend, Call, Service};
use anabranch_memory::MemoryBudget;
use anabranch_metric_store::{Datum, MetricStore, Minute, Query, Reply, decode, encode};
use anabranch_runtime::Env;
use anabranch_service::{
    ApiError, AssumeError, AssumeRole, ErrorCode, Grant, IdentityService, MetricService, Principal, RequestContext,
    RoleService,
};
use anabranch_types::{AccountId, Monotonic, Region, RequestId, Timestamp};
use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use std::sync::Arc;

/// 2030-01-01T00:00:00Z.
const NOW: Timestamp = Timestamp::from_millis(1_893_456_000_000);
const ACTIONS: [&str; 4] = ["PutMetricData", "ListMetrics", "GetMetricStatistics", "GetMetricData"];

#[derive(Default)]
struct OneNode(MetricStore);

impl MetricService for OneNode {
    fn put_metric_data(&self, _: &RequestContext, data: Vec<Datum>) -> Result<(), ApiError> {
        for Datum { metric, statistics, .. } in &data {
            assert!(!metric.namespace().starts_with("AWS/"));
            assert!((statistics.sum / statistics.count).is_finite() && statistics.minimum <= statistics.maximum);
        }
        self.0.put(data, Minute::of(NOW)).map_err(|error| ApiError::new(ErrorCode::LimitExceeded, error.to_string()))
    }

    fn query_metrics<'a>(
        &'a self,
        _: &'a RequestContext,
        _: &'static str,
        query: Query,
    ) -> BoxFuture<'a, Result<Reply, ApiError>> {
        assert_eq!(decode::<Query>(&encode(&query)).as_ref(), Ok(&query));
        Box::pin(ready(Ok(self.0.query(&query, Minute::of(NOW)))))
    }
}

impl RoleService for OneNode {
    fn assume_role(&self, _: &RequestContext, _: &AssumeRole<'_>) -> Result<Grant, AssumeError> {
        Err(AssumeError::NoRoles)
    }
}

impl IdentityService for OneNode {
    fn caller_arn(&self, _: &RequestContext) -> Result<String, ApiError> {
        Ok("arn:aws:iam::000000000000:user/a".to_owned())
    }
}

/// Any body is served or rejected as the client's fault. It leaves no memory charged and adds only whole samples to
/// `/metrics`. In the first byte, bits 0 and 1 select the protocol, and bits 2 and 3 the action.
pub fn requests(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let choice = usize::from(input.byte());
    let (node, action) = (Arc::new(OneNode::default()), ACTIONS[(choice >> 2) & 3]);
    let cloudwatch = CloudWatchService::new(Backend::<dyn MetricService>::ready(node.clone()));
    let sts = StsService::new(Backend::<dyn IdentityService>::ready(node.clone()), node.clone());
    let service: &dyn Service = if choice & 3 == 3 { &sts } else { &cloudwatch };
    let request = match choice & 3 {
        1 => http::Request::post("/").header("x-amz-target", format!("GraniteServiceVersion20100801.{action}")),
        2 => http::Request::post(format!("/service/GraniteServiceVersion20100801/operation/{action}")),
        _ => http::Request::post("/"),
    };
    let (head, ()) = request.body(()).expect("the head is valid").into_parts();
    let context = RequestContext {
        request_id: RequestId(1),
        principal: Principal::of_access_key("a"),
        account: AccountId::DEFAULT,
        region: Region::parse("us-east-1").expect("the region is valid"),
        deadline: Monotonic::MAX,
        numbering: anabranch_service::Numbering::None,
        spans: std::collections::BTreeMap::new(),
        stream_uid: None,
        outflow: None,
    };
    let (body, memory) = (Bytes::copy_from_slice(input.rest()), MemoryBudget::new(256 << 20));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let status = runtime.expect("a runtime starts").block_on(async {
        let (env, evict) = (Env::simulated(NOW, 1), Default::default());
        let call = Call { head: &head, body, body_hash: None, context, env: &env, memory: &memory, evict: &evict };
        service.call(call).await.status()
    });
    assert!(status.is_success() || status.is_client_error(), "{status}");
    assert_eq!(memory.usage().taken_bytes, 0);
    for line in node.0.render(Minute::of(NOW)).lines().filter(|line| !line.starts_with('#')) {
        let value = line.rsplit_once("} ").and_then(|(_, value)| value.parse::<f64>().ok());
        assert!(line.starts_with("anabranch_") && value.is_some_and(f64::is_finite), "{line}");
    }
}
