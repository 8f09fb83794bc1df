//! A service that responds in JSON with its own name.

use super::JSON;
use crate::{Call, OperationInfo, Rejection, Reply, ReplyFuture, Service};
use anabranch_types::RequestId;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::StatusCode;
use http::request::Parts;
use http_body_util::StreamBody;
use hyper::body::Frame;
use serde_json::json;
use std::sync::Arc;
use tokio::sync::Notify;

/// The operation `Block` waits for `release` and then fails. `Subscribe` streams without end. `Unavailable` and
/// `Throttled` fail at once, and all others succeed at once.
#[derive(Clone)]
pub(super) struct FakeService {
    name: &'static str,
    /// Notified when `Block` begins.
    pub(super) entered: Arc<Notify>,
    pub(super) release: Arc<Notify>,
}

impl FakeService {
    pub(super) fn named(name: &'static str) -> Self {
        FakeService { name, entered: Arc::default(), release: Arc::default() }
    }

    fn error(&self, status: StatusCode, code: &'static str, message: &str) -> Reply {
        let body = json!({"service": self.name, "code": code, "message": message});
        Reply::error(status, code, JSON, body.to_string().into())
    }
}

impl Service for FakeService {
    fn signing_name(&self) -> &'static str {
        self.name
    }

    fn recognizes(&self, head: &Parts) -> bool {
        head.uri.path().strip_prefix("/service/") == Some(self.name)
    }

    fn operation(&self, _: &Parts) -> OperationInfo {
        OperationInfo::UNKNOWN
    }

    fn call<'a>(&'a self, call: Call<'a>) -> ReplyFuture<'a> {
        Box::pin(async move {
            if call.head.headers["x-amz-target"] == "Block" {
                self.entered.notify_one();
                self.release.notified().await;
                return self.error(StatusCode::BAD_REQUEST, "ResourceNotFoundException", "released");
            }
            if call.head.headers["x-amz-target"] == "Unavailable" {
                return self.error(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", "no leader");
            }
            if call.head.headers["x-amz-target"] == "Throttled" {
                return self.error(StatusCode::BAD_REQUEST, "ProvisionedThroughputExceededException", "slow down");
            }
            if call.head.headers["x-amz-target"] == "Subscribe" {
                let events = stream::repeat_with(|| Ok(Frame::data(Bytes::from_static(&[b'.'; 1024]))));
                return Reply::streaming(JSON, StreamBody::new(events.boxed()));
            }
            let body = json!({"service": self.name, "caller": &*call.context.principal.access_key});
            Reply::ok(JSON, body.to_string().into())
        })
    }

    fn reject(&self, _: &Parts, _: RequestId, rejection: Rejection) -> Reply {
        self.error(rejection.status(), rejection.code(), rejection.message())
    }
}
