//! HTTP/2 clients of a stopping server.

use super::connections::{dial, listening};
use super::frame_client::{FrameClient, GOAWAY, TOLERANT_AGENT, WINDOW_BYTES};
use super::*;
use http::Response;
use http::request::Parts;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const CURL: &str = "curl/8.14.1";
/// Much longer than an unused connection is kept, and shorter than the drain timeout.
const PAUSE: Duration = Duration::from_secs(10);
const LAST_EVENT: &[u8] = b"the last event";

/// A path such as `/100` returns that many bytes.
fn sized_responses() -> HttpOptions {
    let endpoints = EndpointRoutes::new(|path, _| {
        let body = Bytes::from(vec![b'.'; path[1..].parse().ok()?]);
        let response = EndpointResponse { status: http::StatusCode::OK, content_type: "text/plain", body };
        Some(Box::pin(std::future::ready(response)) as EndpointFuture)
    });
    HttpOptions { endpoints, ..options() }
}

/// Responds with a stream that ends with [`LAST_EVENT`] when the server stops.
struct Subscriptions;

impl Http2Protocol for Subscriptions {
    fn matches(&self, head: &Parts) -> bool {
        head.uri.path() == "/subscribe"
    }

    fn serve(&self, _: Request<Incoming>, connection: ConnectionContext) -> ProtocolFuture<'_> {
        let events = futures::stream::once(async move {
            connection.tasks.stopping().cancelled().await;
            Ok(Frame::data(Bytes::from_static(LAST_EVENT)))
        });
        Box::pin(std::future::ready(Response::new(StreamBody::new(events).boxed_unsync())))
    }
}

/// One connection, whose transport holds `buffer_bytes`.
struct Served {
    server: Arc<HttpServer>,
    task: JoinHandle<()>,
    client: FrameClient,
}

impl Served {
    async fn new(buffer_bytes: usize) -> Self {
        let server = HttpServer::new(FakeService::named("kinesis"), sized_responses(), Env::simulated(NOW, 1));
        let server = Arc::new(server.with_protocol(Subscriptions));
        let (client, accepted) = tokio::io::duplex(buffer_bytes);
        let task = tokio::spawn(Arc::clone(&server).serve_connection(accepted));
        Served { server, task, client: FrameClient::new(client, CURL).await }
    }

    fn stop(&self) {
        self.server.api_tasks().stopping().cancel();
    }

    /// Waits until the server has closed the connection.
    async fn seconds_until_closed(self) -> u64 {
        let begun = Instant::now();
        self.task.await.expect("no panic");
        begun.elapsed().as_secs()
    }

    /// Checks that the connection waits for a paused client, and ends once that has read `bytes`.
    async fn assert_response_outlasts_a_pause(mut self, bytes: usize) {
        sleep(PAUSE).await;
        assert!(!self.task.is_finished());
        self.client.widen_window(bytes).await;
        assert_eq!(self.client.response().await, Some(bytes));
        while self.client.next().await.is_some() {}
        assert_eq!(self.seconds_until_closed().await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_opens_during_a_drain_gets_one_response_and_goaway() {
    let (server, _, sender) = listening(sized_responses());
    server.api_tasks().stopping().cancel();
    for (agent, is_goaway_first) in [(TOLERANT_AGENT, true), (CURL, false)] {
        for path in ["/", "/100"] {
            let mut client = FrameClient::new(dial(&sender).await, agent).await;
            sleep(Duration::from_secs(1)).await;
            client.get(path).await;
            client.response().await.expect("a response");
            assert_eq!(client.has_goaway, is_goaway_first, "{agent}");

            let begun = Instant::now();
            while client.next().await.expect("a frame").kind != GOAWAY {}
            assert_eq!(begun.elapsed(), Duration::ZERO, "{agent}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_that_replies_to_no_ping_is_closed_after_a_second() {
    // After 91 s, the shutdown for the idle timeout has begun.
    for (requests, idle_seconds) in [(0, 1), (1, 0), (1, 91)] {
        let mut served = Served::new(1 << 20).await;
        for _ in 0..requests {
            served.client.get("/100").await;
            assert_eq!(served.client.response().await, Some(100));
        }
        sleep(Duration::from_secs(idle_seconds)).await;
        served.stop();
        assert_eq!(served.seconds_until_closed().await, 1, "{requests} requests, {idle_seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_written_response_gets_the_time_to_be_read_at_the_minimum_rate_up_to_a_limit() {
    for (bytes, read_seconds) in [(32 << 10, 2), (900 << 10, 4)] {
        let mut served = Served::new(1 << 20).await;
        served.client.get(&format!("/{bytes}")).await;
        served.client.widen_window(1 << 20).await;
        sleep(Duration::from_secs(1)).await;
        served.stop();
        assert_eq!(served.seconds_until_closed().await, read_seconds - 1 + 1, "{bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_that_waits_for_the_window_or_the_socket_is_not_cut_off() {
    for (buffer_bytes, bytes) in [(1 << 20, WINDOW_BYTES + 1), (200, 100)] {
        let mut served = Served::new(buffer_bytes).await;
        served.client.get(&format!("/{bytes}")).await;
        sleep(PAUSE).await;
        served.stop();
        served.assert_response_outlasts_a_pause(bytes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_event_of_a_subscription_waits_for_a_paused_client() {
    let mut served = Served::new(1 << 20).await;
    served.client.get("/subscribe").await;
    sleep(PAUSE).await;
    served.stop();
    served.assert_response_outlasts_a_pause(LAST_EVENT.len()).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_crosses_goaway_gets_its_whole_response() {
    let mut served = Served::new(1 << 20).await;
    sleep(Duration::from_secs(1)).await;
    served.stop();
    sleep(Duration::from_millis(500)).await;
    served.client.get(&format!("/{}", WINDOW_BYTES + 1)).await;
    served.assert_response_outlasts_a_pause(WINDOW_BYTES + 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_falls_idle_after_goaway_is_closed_a_second_after_its_response() {
    let mut served = Served::new(1 << 20).await;
    sleep(Duration::from_secs(1)).await;
    served.stop();
    sleep(Duration::from_millis(500)).await;
    served.client.get("/100").await;
    assert_eq!(served.seconds_until_closed().await, 1);
}

#[tokio::test(start_paused = true)]
async fn the_window_update_of_a_call_after_the_final_goaway_fails_no_other_call() {
    let mut served = Served::new(1 << 20).await;
    served.client.get(&format!("/{}", WINDOW_BYTES + 100)).await;
    sleep(Duration::from_secs(1)).await;
    served.stop();
    for _ in 0..2 {
        while served.client.next().await.expect("a frame").kind != GOAWAY {}
    }

    served.client.get("/1").await;
    served.client.widen_window(5).await;
    served.client.widen_window_of(1, 100).await;
    assert_eq!(served.client.response().await, Some(100));
}
