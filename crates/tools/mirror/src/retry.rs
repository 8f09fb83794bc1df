//! The errors of a call, and the pauses between attempts.

use crate::endpoint::Endpoint;
use anabranch_https::Proxies;
use anabranch_runtime::{Backoff, BackoffLimits, OsRandom};
use serde_json::Value;
use std::time::{Duration, Instant};

const PAUSES: BackoffLimits =
    BackoffLimits { first: Duration::from_millis(200), longest: Duration::from_secs(3), waits_max: None };
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
pub(crate) const NOT_FOUND: &str = "ResourceNotFoundException";
pub(crate) const NO_CREDENTIALS: &str = "no credentials";
const LIMIT: &str = "LimitExceededException";
pub(crate) const IN_USE: &str = "ResourceInUseException";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The call had no effect, and can succeed later.
    Throttled,
    /// The call may have had its effect.
    Unknown,
    /// The call had no effect, and can succeed once a key, a quota, a policy or the credentials have changed.
    Blocked,
    Rejected,
}

#[derive(Debug, Clone, thiserror::Error)]
#[error("{code}: {message}")]
pub(crate) struct CallError {
    pub kind: Kind,
    pub code: String,
    pub message: String,
    /// Before the endpoint's first success, the likely cause is a wrong option.
    is_final_at_start: bool,
}

impl CallError {
    pub fn new(status: u16, code: &str, message: &str) -> Self {
        let is_rate = code == LIMIT && message.to_lowercase().contains("rate exceeded");
        // A quota of shards stays exhausted. That of streams in creation does not.
        let is_busy = code == LIMIT && !message.to_lowercase().contains("shard");
        let kind = if is_rate || status == 429 || code.contains("Throttling") || code.contains("ThroughputExceeded") {
            Kind::Throttled
        } else if status >= 500 || status == 408 || code.starts_with("InternalFailure") {
            Kind::Unknown
        } else if is_busy || code.starts_with("KMS") || is_about_credentials(code) {
            Kind::Blocked
        } else {
            Kind::Rejected
        };
        let printable = |text: &str| text.chars().filter(|letter| !letter.is_control()).take(600).collect();
        let is_final_at_start = kind == Kind::Blocked && is_about_credentials(code);
        CallError { kind, code: printable(code), message: printable(message), is_final_at_start }
    }

    /// The response of an ingress or a maintenance page. It does not show whether the call was passed on.
    pub fn not_of_api(status: u16, body: &[u8]) -> Self {
        let code = format!("HTTP {status}, and the response is not that of an AWS API");
        let error = CallError::new(status, &code, &String::from_utf8_lossy(body));
        // A request that is too large stays so.
        if error.kind != Kind::Rejected || status == 413 {
            return error;
        }
        CallError { kind: Kind::Unknown, is_final_at_start: true, ..error }
    }

    pub fn needs_credentials(&self) -> bool {
        self.kind == Kind::Blocked && is_about_credentials(&self.code)
    }

    pub fn of_response(status: u16, body: &[u8]) -> Self {
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        let message = json["message"].as_str().or(json["Message"].as_str()).unwrap_or_default();
        match json["__type"].as_str().and_then(|name| name.rsplit('#').next()) {
            Some(code) => CallError::new(status, code, message),
            None => CallError::not_of_api(status, body),
        }
    }

    pub fn lost(cause: impl Into<anyhow::Error>) -> Self {
        CallError::new(500, "no valid response", &cause.into().root_cause().to_string())
    }
}

fn is_about_credentials(code: &str) -> bool {
    let starts = [NO_CREDENTIALS, "ExpiredToken", "UnrecognizedClient", "InvalidClientTokenId", "InvalidSignature"];
    starts.iter().any(|start| code.starts_with(start))
}

pub(crate) fn has_code(error: &anyhow::Error, code: &str) -> bool {
    error.downcast_ref::<CallError>().is_some_and(|error| error.code == code)
}

/// Turns a missing resource into `None`.
pub(crate) fn found<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if has_code(&error, NOT_FOUND) => Ok(None),
        other => other.map(Some),
    }
}

pub(crate) struct Retry<'a> {
    endpoint: &'a Endpoint,
    operation: &'a str,
    backoff: Backoff,
    failures: usize,
    failing_since: Option<Instant>,
}

impl<'a> Retry<'a> {
    pub fn new(endpoint: &'a Endpoint, operation: &'a str) -> Self {
        Retry { endpoint, operation, backoff: Backoff::new(PAUSES), failures: 0, failing_since: None }
    }

    /// Waits before the next attempt, or returns the error if there is none.
    pub async fn pause(&mut self, error: CallError) -> anyhow::Result<()> {
        let config = &self.endpoint.config;
        self.failures += 1;
        if self.is_final(&error) {
            let hint = hint(self.endpoint, &error).map(|hint| format!(" ({hint})")).unwrap_or_default();
            let urls = config.client.endpoints.join(",");
            let context = format!("{} failed at the {} {urls}{hint}", self.operation, config.side);
            return Err(anyhow::Error::new(error).context(context));
        }

        self.report(&error);
        tokio::time::sleep(self.backoff.next_wait(&OsRandom).unwrap_or(PAUSES.longest)).await;
        Ok(())
    }

    fn is_final(&mut self, error: &CallError) -> bool {
        let endpoint = self.endpoint;
        let urls = &endpoint.config.client.endpoints;
        match error.kind {
            _ if error.is_final_at_start && !endpoint.has_succeeded.get() => self.failures >= urls.len(),
            Kind::Throttled => false,
            // An endpoint that has never responded is probably mistyped.
            Kind::Unknown if !endpoint.has_responded.get() => self.failures > urls.len(),
            Kind::Unknown | Kind::Blocked => {
                self.failing_since.get_or_insert_with(Instant::now).elapsed() > endpoint.config.retry_time
            }
            Kind::Rejected => true,
        }
    }

    /// Counts a retry, and logs it unless the endpoint has had a recent warning.
    fn report(&self, error: &CallError) {
        let endpoint = self.endpoint;
        let operation = self.operation;
        let side = endpoint.config.side;
        let reason = match error.kind {
            Kind::Throttled => "throttled",
            Kind::Blocked => "blocked",
            _ => "failed",
        };
        crate::metrics::retries(side, reason).increment(1);

        let is_notable = error.kind != Kind::Throttled || self.failures > 10;
        if is_notable && endpoint.warned.get().is_none_or(|at| at.elapsed() > WARNING_INTERVAL) {
            endpoint.warned.set(Some(Instant::now()));
            if error.needs_credentials() {
                tracing::error!(%error, "the copy is waiting; renew the {side}'s credentials");
            } else if error.code.starts_with("KMS") && error.kind != Kind::Throttled {
                tracing::error!(%error, "the copy is waiting; make the {side}'s master key available");
            } else {
                tracing::warn!(%error, "{operation} failed at the {side}; retrying");
            }
        }
    }
}

fn hint(endpoint: &Endpoint, error: &CallError) -> Option<String> {
    let side = endpoint.config.side;
    if ["Signature", "Client", "Token", "Denied"].iter().any(|word| error.code.contains(word)) {
        let region = endpoint.config.client.region.escape_debug();
        let mut hint = format!("check --{side}-profile and --{side}-region, which is now {region}");
        if let Ok(name) = std::env::var("AWS_PROFILE") {
            hint += &format!("; to use AWS_PROFILE, pass --{side}-profile {name}");
        }
        return Some(hint);
    }
    let ignores_proxy = !endpoint.config.uses_proxy && Proxies::from_env().cover(endpoint.url());
    let is_unreached = error.kind == Kind::Unknown && !endpoint.has_succeeded.get();
    (ignores_proxy && is_unreached).then(|| format!("to follow the proxy variables, add --{side}-use-proxy"))
}
