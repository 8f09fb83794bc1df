//! `grpc.reflection.v1` and `v1alpha`: describe the services and messages. Python's client knows only `v1alpha`.

use crate::request_messages::RequestMessages;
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
use tonic::codec::CompressionEncoding::Gzip;
use tonic::codegen::Service;
use tonic_reflection::pb::{v1, v1alpha};
use tonic_reflection::server::Builder;

type Serve = dyn Fn(Request<CancellableBody>) -> BoxFuture<'static, Response<Body>> + Send + Sync;

/// Serves the compiled-in descriptors.
pub(crate) struct Reflection(Box<Serve>);

impl Reflection {
    pub fn new() -> Self {
        let builder = || {
            let sets = [PUBLIC_DESCRIPTORS, v1::FILE_DESCRIPTOR_SET, v1alpha::FILE_DESCRIPTOR_SET];
            let builder = Builder::configure().include_reflection_service(false);
            sets.into_iter().fold(builder, Builder::register_encoded_file_descriptor_set)
        };
        let v1 = builder().build_v1().expect("the compiled-in descriptors are valid").accept_compressed(Gzip);
        let v1alpha = builder().build_v1alpha().expect("the compiled-in descriptors are valid").accept_compressed(Gzip);
        Reflection(Box::new(move |request| {
            let is_v1alpha = request.uri().path().starts_with("/grpc.reflection.v1alpha.");
            let response = if is_v1alpha { v1alpha.clone().call(request) } else { v1.clone().call(request) };
            Box::pin(async move { response.await.unwrap_or_else(|never| match never {}) })
        }))
    }

    /// Serves one call, which ends at the latest when `ends` is cancelled.
    pub async fn call(&self, request: Request<RequestMessages>, ends: CancellationToken) -> Response<Body> {
        (self.0)(request.map(|body| CancellableBody { body, ends: Box::pin(ends.cancelled_owned()) })).await
    }
}

/// A request body that ends on cancellation, so that an idle call can neither delay a drain nor keep memory that
/// others need.
struct CancellableBody {
    body: RequestMessages,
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
