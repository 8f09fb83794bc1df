//! The errors that a long-running command outlasts.

use anabranch_client::Error;
use anabranch_multilang::DaemonError;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const PAUSE: Duration = Duration::from_secs(1);

/// Repeats a step of a command's start while a node returns a retryable error. An unreachable endpoint is final,
/// because its address may be wrong. `stop` gives `None`, but never interrupts an attempt.
pub(crate) async fn outlast<T, E: Into<anyhow::Error>, F: Future<Output = Result<T, E>>>(
    stop: &CancellationToken,
    attempt: impl Fn() -> F,
) -> anyhow::Result<Option<T>> {
    while !stop.is_cancelled() {
        let error: anyhow::Error = match attempt().await {
            Ok(value) => return Ok(Some(value)),
            Err(error) => error.into(),
        };
        match cause(&error).filter(|cause| cause.is_retryable() && cause.code().is_some()) {
            Some(cause) => tracing::warn!(error = %cause, "cannot start yet; retrying"),
            None => return Err(error),
        }
        pause(stop).await;
    }
    Ok(None)
}

pub(crate) async fn pause(stop: &CancellationToken) {
    stop.run_until_cancelled(tokio::time::sleep(PAUSE)).await;
}

/// Whether a master key is disabled or missing. An operator can bring it back.
pub(crate) fn is_key_unavailable(error: &Error) -> bool {
    !error.is_retryable() && error.code().is_some_and(|code| code.starts_with("KMS"))
}

pub(crate) fn cause(error: &anyhow::Error) -> Option<&Error> {
    match error.downcast_ref::<DaemonError>() {
        Some(DaemonError::Group(cause)) => Some(cause),
        _ => error.chain().find_map(|cause| cause.downcast_ref::<Error>()),
    }
}
