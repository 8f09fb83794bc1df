//! Ends a request to the store when it stalls, however large its object is.
//!
//! The timeouts of `object_store` cannot do that. Even its read timeout covers the whole upload.

use crate::error::without_token;
use anabranch_runtime::{Progress, Stalled, transfer_time};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{TryStreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
    ReqwestConnector,
};
use object_store::{ClientOptions, PutPayload};
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct SilenceLimit(pub Duration);

impl HttpConnector for SilenceLimit {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(LimitedClient { client, silence_max: self.0 }))
    }
}

#[derive(Debug)]
struct LimitedClient {
    client: HttpClient,
    silence_max: Duration,
}

impl HttpService for LimitedClient {
    fn call<'a: 'b, 'b>(&'a self, request: HttpRequest) -> BoxFuture<'b, Result<HttpResponse, HttpError>> {
        Box::pin(async move {
            let token = request.headers().get("x-amz-security-token").cloned();
            let response = exchange(request, self.silence_max, |request| self.client.execute(request)).await?;
            without_token(response, token.as_ref().and_then(|token| token.to_str().ok()).unwrap_or_default()).await
        })
    }
}

async fn exchange<F: Future<Output = Result<HttpResponse, HttpError>>>(
    request: HttpRequest,
    silence_max: Duration,
    send: impl FnOnce(HttpRequest) -> F,
) -> Result<HttpResponse, HttpError> {
    let progress = Progress::new(silence_max);
    let (head, mut body) = request.into_parts();
    // Only an object has a `Content-Length` already. Any other body is small, and would be sent chunked if split.
    if body.as_bytes().is_none() {
        let parts: Vec<Bytes> = body.into_data_stream().try_collect().await?;
        body = PutPayload::from_iter(progress.upload(&parts)).into();
        // A payload drops its pieces together, after the last is written. Until then the kernel detects a stall, because
        // `reqwest` sets a `TCP_USER_TIMEOUT` of 30 s.
        progress.restart_after(transfer_time(body.content_length()));
    }
    let response = progress.limit(send(HttpRequest::from_parts(head, body))).await.map_err(timed_out)??;
    Ok(response.map(|body| limited(body, silence_max)))
}

/// Each chunk has its own limit, because the caller may pause between two.
fn limited(body: HttpResponseBody, silence_max: Duration) -> HttpResponseBody {
    HttpResponseBody::new(StreamBody::new(stream::try_unfold(body, move |mut body| async move {
        let frame = Progress::new(silence_max).limit(body.frame()).await.map_err(timed_out)?;
        Ok(frame.transpose()?.map(|frame| (frame, body)))
    })))
}

fn timed_out(stalled: Stalled) -> HttpError {
    HttpError::new(HttpErrorKind::Timeout, stalled)
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "the time of these tests is paused")]
mod tests {
    use super::*;
    use futures::StreamExt;
    use http_body_util::BodyStream;
    use object_store::client::HttpRequestBody;
    use tokio::time::{Instant, sleep};

    const SILENCE_MAX: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn an_upload_at_the_minimum_rate_completes() {
        let request = HttpRequest::new(PutPayload::from(vec![0; 32 << 20]).into());
        let store = |mut request: HttpRequest| async move {
            while let Some(frame) = request.body_mut().frame().await {
                sleep(transfer_time(frame?.data_ref().unwrap().len())).await;
            }
            Ok(HttpResponse::new(Bytes::new().into()))
        };
        let begun = Instant::now();
        exchange(request, SILENCE_MAX, store).await.unwrap();
        assert_eq!(begun.elapsed().as_secs(), 2048);
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_that_has_read_a_large_object_gets_no_time_for_its_size() {
        let request = HttpRequest::new(PutPayload::from(vec![0; 32 << 20]).into());
        let begun = Instant::now();
        let store = |request| async move {
            sleep(Duration::from_secs(1)).await;
            drop(request);
            std::future::pending().await
        };
        let error = exchange(request, SILENCE_MAX, store).await.unwrap_err();
        assert_eq!((error.kind(), begun.elapsed().as_secs()), (HttpErrorKind::Timeout, 1 + 64 + 60));
    }

    #[tokio::test(start_paused = true)]
    async fn a_download_fails_only_if_it_pauses_for_too_long() {
        for (pause, expected) in [(59, Ok(100)), (61, Err(HttpErrorKind::Timeout))] {
            let object = HttpRequestBody::from(PutPayload::from_iter(vec![Bytes::from("x"); 100]));
            let chunks = BodyStream::new(object).then(move |chunk| async move {
                sleep(Duration::from_secs(pause)).await;
                chunk
            });
            let read = limited(HttpResponseBody::new(StreamBody::new(chunks)), SILENCE_MAX).bytes().await;
            assert_eq!(read.map(|bytes| bytes.len()).map_err(|error| error.kind()), expected);
        }
    }
}
