//! Makes the client of an old connection reconnect, so that its load balancer chooses a node again.
//!
//! The signal is sent only while the client waits for a response. Between two requests, it would race with the second.

use super::activity::Activity;
use anabranch_runtime::Random;
use http::header::{CONNECTION, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request, Version};
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

/// It holds the whole lifetime, not the rest. Behind an HTTP proxy, the client's connection has another age than ours.
const LIFETIME_HEADER: &str = "anabranch-connection-lifetime-ms";
/// The oldest minor version of the JavaScript SDK 3 that is known to finish its open calls after GOAWAY. Release
/// 3.1186.0 reports this number.
const JAVASCRIPT_MINOR_MIN: u32 = 1185;

pub(super) struct Lifetime {
    millis: u64,
    ends_at: Instant,
    /// Set by the first request.
    gets_goaway: OnceLock<bool>,
    late_request: Notify,
}

impl Lifetime {
    /// Between half of `max` and `max`, so that clients that connected together do not reconnect together.
    pub(super) fn random(max: Duration, random: &dyn Random) -> Self {
        let half = max.as_millis() as u64 / 2;
        let millis = half + random.u64() % (half + 1);
        let ends_at = Instant::now() + Duration::from_millis(millis);
        Lifetime { millis, ends_at, gets_goaway: OnceLock::new(), late_request: Notify::new() }
    }

    pub(super) fn begin_request<B>(&self, request: &Request<B>) {
        let decide = || request.version() == Version::HTTP_2 && tolerates_goaway(request.headers());
        if *self.gets_goaway.get_or_init(decide) && self.ends_at <= Instant::now() {
            self.late_request.notify_one();
        }
    }

    pub(super) fn mark_response(&self, version: Version, headers: &mut HeaderMap) {
        if version == Version::HTTP_2 {
            headers.insert(LIFETIME_HEADER, self.millis.into());
        } else if self.ends_at <= Instant::now() {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }

    /// Completes when GOAWAY is to be sent, which may be never.
    pub(super) async fn goaway_due(&self, activity: &Activity) {
        sleep_until(self.ends_at).await;
        if self.gets_goaway.get() != Some(&true) || activity.open_requests() == 0 {
            self.late_request.notified().await;
        }
    }
}

/// These clients fail calls after a graceful GOAWAY:
///
/// - tonic queues its next call on the old connection, and cancels it. Our client follows [`LIFETIME_HEADER`] instead.
/// - httpx and grpclib use Python's h2, which accepts no response after it.
/// - Older JavaScript SDKs destroy the connection with its open calls. By default they open one for each call anyway.
fn tolerates_goaway(headers: &HeaderMap) -> bool {
    let agent = String::from_utf8_lossy(headers.get(USER_AGENT).map_or(&[], HeaderValue::as_bytes));
    let minor = agent.split_once("aws-sdk-js/3.").and_then(|(_, rest)| rest.split('.').next()?.parse::<u32>().ok());
    !["tonic/", "python-httpx/", "grpclib/"].iter().any(|name| agent.contains(name))
        && minor.is_none_or(|minor| minor >= JAVASCRIPT_MINOR_MIN)
}
