//! Reads the body of a response within limits of size and silence.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use std::error::Error;
use std::io;
use std::time::Duration;
use tokio::time::{error::Elapsed, timeout};

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    #[error(transparent)]
    Silent(#[from] Elapsed),
    #[error(transparent)]
    Broken(#[from] hyper::Error),
}

/// Reports the size of each chunk of `body` as it is read.
pub fn counted<B: Body<Data = Bytes> + Unpin>(
    body: B,
    report: impl Fn(usize),
) -> impl Body<Data = Bytes, Error = B::Error> + Unpin {
    body.map_frame(move |frame| {
        report(frame.data_ref().map_or(0, Bytes::len));
        frame
    })
}

/// `None` at the end of the body.
pub async fn next_chunk(
    body: &mut (impl Body<Data = Bytes, Error = hyper::Error> + Unpin),
    silence_max: Option<Duration>,
) -> Result<Option<Bytes>, BodyError> {
    let frame = match silence_max {
        Some(limit) => timeout(limit, body.frame()).await?,
        None => body.frame().await,
    };
    Ok(frame.transpose()?.map(|frame| frame.into_data().unwrap_or_default()))
}

/// `silence_max` limits each wait for more bytes, not the whole read.
pub async fn read_body(body: Incoming, bytes_max: usize, silence_max: Option<Duration>) -> Result<Bytes, BodyError> {
    let mut bytes = Vec::with_capacity(bytes_max.min(body.size_hint().lower() as usize));
    fill(&mut bytes, body, bytes_max, silence_max).await?;
    Ok(bytes.into())
}

/// Reads a body that has no length and no chunks. Servers such as Python's end it without TLS's closing alert, which
/// [`read_body`] reports as an error.
pub async fn read_until_close(
    body: impl Body<Data = Bytes, Error = hyper::Error> + Unpin,
    bytes_max: usize,
) -> Result<Bytes, BodyError> {
    let mut bytes = Vec::new();
    match fill(&mut bytes, body, bytes_max, None).await {
        Err(BodyError::Broken(error)) if is_unexpected_end(&error) => {}
        filled => filled?,
    }
    Ok(bytes.into())
}

async fn fill(
    bytes: &mut Vec<u8>,
    mut body: impl Body<Data = Bytes, Error = hyper::Error> + Unpin,
    bytes_max: usize,
    silence_max: Option<Duration>,
) -> Result<(), BodyError> {
    while let Some(chunk) = next_chunk(&mut body, silence_max).await? {
        if bytes.len() + chunk.len() > bytes_max {
            return Err(BodyError::TooLarge(bytes_max));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(())
}

fn is_unexpected_end(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof)
}
