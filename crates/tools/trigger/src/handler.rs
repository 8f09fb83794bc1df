//! Invokes the user's code, at a URL or in a process.

mod peer;
mod pool;
mod process;
mod runtime_api;
mod url;

use crate::config::PAYLOAD_BYTES_MAX;
use crate::event::Names;
use crate::{Config, Target};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Body;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// How much of a handler's response an error quotes.
const EXCERPT_BYTES_MAX: usize = 500;

#[derive(Debug)]
pub(crate) enum InvokeError {
    /// The handler got the event, and returned an error or crashed.
    Failed(String),
    TimedOut,
    /// The failure is not known to depend on the event.
    Unavailable(String),
    /// The shard stopped before the handler got the event.
    Stopped,
}

pub(crate) enum Handler {
    Url(Arc<url::Endpoint>),
    Command(Box<pool::Pool>),
}

impl Handler {
    pub async fn start(config: &Config, names: &Names) -> Result<Self, String> {
        Ok(match &config.target {
            Target::Url(url, headers, ca_file) => {
                Handler::Url(Arc::new(url::Endpoint::new(url, headers, ca_file.clone(), config)?))
            }
            Target::Command(line) => Handler::Command(Box::new(pool::Pool::start(line, names, config.timeout).await?)),
        })
    }

    /// Returns the handler's response. Dropping the future kills the process, or closes the connection to any
    /// server but the Runtime Interface Emulator.
    pub async fn invoke(&self, event: Bytes, stop: &CancellationToken) -> Result<Bytes, InvokeError> {
        match self {
            Handler::Url(endpoint) => endpoint.invoke(event, stop).await,
            Handler::Command(pool) => pool.invoke(event, stop).await,
        }
    }
}

pub(crate) fn request_id() -> String {
    uuid::Uuid::new_v4().to_string()
}

pub(crate) fn excerpt(body: &[u8]) -> String {
    String::from_utf8_lossy(&body[..body.len().min(EXCERPT_BYTES_MAX)]).trim().to_owned()
}

async fn read_body(body: impl Body<Data = Bytes, Error = hyper::Error>) -> Result<Bytes, String> {
    match Limited::new(body, PAYLOAD_BYTES_MAX).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) => Err(format!("cannot read a response of up to {PAYLOAD_BYTES_MAX} bytes: {error}")),
    }
}
