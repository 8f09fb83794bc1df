//! `grpc.reflection.v1`: describes the services and messages.

use crate::charged_body::ChargedBody;
use anabranch_proto::PUBLIC_DESCRIPTORS;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::{Body as HttpBody, Frame};
use std::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::body::Body;
use tonic::codegen::Service;

type Serve = dyn Fn(Request<CancellableBody>) -> BoxFuture<'static, Response<Body>> + Send + Sync;

/// Serves the compiled-in descriptors.
pub(crate) struct Reflection(Box<Serve>);

impl Reflection {
    pub fn new() -> Self {
        let builder = tonic_reflection::server::Builder::configure();
        let server = builder.register_encoded_file_descriptor_set(PUBLIC_DESCRIPTORS).build_v1();
        let server = server.expect("the compiled-in descriptors are valid");
        Reflection(Box::new(move |request| {
            let mut server = server.clone();
            Box::pin(async move { server.call(request).await.unwrap_or_else(|never| match never {}) })
        }))
    }

    /// Serves one call, which ends at the latest when `ends` is cancelled.
    pub async fn call(&self, request: Request<ChargedBody>, ends: CancellationToken) -> Response<Body> {
        (self.0)(request.map(|body| CancellableBody { body, ends: Box::pin(ends.cancelled_owned()) })).await
    }
}

/// A request body that ends on cancellation, so that an idle call can neither delay a drain nor keep memory that
/// others need.
struct CancellableBody {
    body: ChargedBody,
    ends: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl HttpBody for CancellableBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.ends.as_mut().poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }
}
