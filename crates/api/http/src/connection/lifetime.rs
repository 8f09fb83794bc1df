//! Makes the client of an old or failing connection, or of a stopping node, reconnect. Its load balancer then chooses a
//! node again.
//!
//! For age, the signal is sent only while the client waits for a response. Between two requests, it would race with the
//! second.

use super::activity::Activity;
use crate::Outage;
use anabranch_runtime::Random;
use anabranch_types::Monotonic;
use http::header::{CONNECTION, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Version};
use parking_lot::Mutex;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

/// It holds the whole lifetime, not the rest. Behind an HTTP proxy, the client's connection has another age than ours.
const LIFETIME_HEADER: &str = "anabranch-connection-lifetime-ms";
/// The oldest minor version of the JavaScript SDK 3 that is known to finish its open calls after GOAWAY. Release
/// 3.1186.0 reports this number.
const JAVASCRIPT_MINOR_MIN: u32 = 1185;
/// Parts of the `User-Agent` of the other clients that are known to do so: the AWS SDKs for Java and Go, and the official
/// gRPC libraries for Go, Java and the languages that use the C core.
const TOLERANT_AGENTS: [&str; 5] = ["aws-sdk-java/", "aws-sdk-go", "grpc-c/", "grpc-go/", "grpc-java-"];

pub(super) struct Lifetime {
    millis: u64,
    ends_at: Instant,
    /// Whether every client must leave, even one that does not tolerate GOAWAY.
    is_forced: bool,
    /// Set by the first request.
    tolerates_goaway: OnceLock<bool>,
    late_request: Notify,
    outage: Mutex<Outage>,
    lasting_outage: Notify,
}

impl Lifetime {
    /// Between half of `max` and `max`, so that clients that connected together do not reconnect together.
    pub(super) fn random(max: Duration, random: &dyn Random) -> Self {
        let half = max.as_millis() as u64 / 2;
        Lifetime::of_millis(half + random.u64() % (half + 1))
    }

    /// For a connection that opens during a drain, and therefore serves no calls.
    pub(super) fn one_request() -> Self {
        Lifetime { is_forced: true, ..Lifetime::of_millis(0) }
    }

    fn of_millis(millis: u64) -> Self {
        let ends_at = Instant::now() + Duration::from_millis(millis);
        Lifetime {
            millis,
            ends_at,
            is_forced: false,
            tolerates_goaway: OnceLock::new(),
            late_request: Notify::new(),
            outage: Mutex::default(),
            lasting_outage: Notify::new(),
        }
    }

    pub(super) fn begin_request<B>(&self, request: &Request<B>) {
        if request.version() != Version::HTTP_2 {
            return;
        }
        let tolerates = *self.tolerates_goaway.get_or_init(|| tolerates_goaway(request.headers()));
        if (tolerates || self.is_forced) && self.ends_at <= Instant::now() {
            self.late_request.notify_one();
        }
    }

    /// `started` is the time of the response's request.
    pub(super) fn mark_response<B>(
        &self,
        version: Version,
        response: &mut Response<B>,
        started: Monotonic,
        now: Monotonic,
    ) {
        let should_move = self.follow_outage(response.status(), started, now);
        if version == Version::HTTP_2 {
            response.headers_mut().insert(LIFETIME_HEADER, self.millis.into());
            if should_move && self.tolerates_goaway.get() == Some(&true) {
                self.lasting_outage.notify_one();
            }
        } else if should_move || self.ends_at <= Instant::now() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }

    /// Returns whether the response is a failure in a lasting outage.
    fn follow_outage(&self, status: StatusCode, started: Monotonic, now: Monotonic) -> bool {
        let mut outage = self.outage.lock();
        if status.is_success() {
            outage.record_success(now);
        } else if matches!(status, StatusCode::INTERNAL_SERVER_ERROR | StatusCode::SERVICE_UNAVAILABLE) {
            outage.record_failure(started, now);
            return outage.has_lasted();
        }
        false
    }

    /// Completes when GOAWAY is to be sent, which may be never.
    pub(super) async fn goaway_due(&self, activity: &Activity) {
        tokio::select! {
            biased;
            () = self.lasting_outage.notified() => {}
            () = self.aged(activity) => {}
        }
    }

    async fn aged(&self, activity: &Activity) {
        let tolerates = || self.tolerates_goaway.get() == Some(&true);
        if !self.is_forced {
            sleep_until(self.ends_at).await;
        }
        if !tolerates() || activity.open_requests() == 0 {
            self.late_request.notified().await;
        }
        if !tolerates() {
            activity.responses_written().await;
            // That does not count frames without data, such as the end of a stream. GOAWAY would overtake them, unless
            // the connection is polled once more.
            tokio::task::yield_now().await;
        }
    }
}

/// Whether a client is known to finish its open calls after a graceful GOAWAY, and to reconnect for the next. Many do not:
///
/// - tonic queues its next call on the old connection, and cancels it. Our client follows [`LIFETIME_HEADER`] instead.
/// - grpc-js fails its next keepalive ping, and drops its open calls.
/// - httpx, grpclib and the Ruby SDK accept no response after it.
/// - Older JavaScript SDKs destroy the connection with its open calls. By default they open one for each call anyway.
///
/// Applications such as KCL and Flink add their own names around that of their library.
fn tolerates_goaway(headers: &HeaderMap) -> bool {
    let agent = String::from_utf8_lossy(headers.get(USER_AGENT).map_or(&[], HeaderValue::as_bytes));
    let minor = agent.split_once("aws-sdk-js/3.").and_then(|(_, rest)| rest.split('.').next()?.parse::<u32>().ok());
    TOLERANT_AGENTS.iter().any(|name| agent.contains(name)) || minor.is_some_and(|minor| minor >= JAVASCRIPT_MINOR_MIN)
}
