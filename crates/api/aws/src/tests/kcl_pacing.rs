//! The pace of KCL's events.

use super::event_streams::{event, subscribe};
use super::*;
use anabranch_service::SubscribeToShardEvent;
use std::time::Duration;
use tokio::time::Instant;

const KCL: &str = "aws-sdk-java/2.41.21 io/async http/NettyNio amazon-kinesis-client-library-java/3.5.1";
const EVENTS: usize = 200;
const INTERVAL: Duration = crate::KCL_EVENT_INTERVAL_DEFAULT;

/// The milliseconds at which copies of `event` arrive, if all are ready at the start.
async fn arrivals(agent: &str, interval: Duration, event: SubscribeToShardEvent) -> Vec<u128> {
    let backend = fake_backend();
    backend.publish(std::iter::repeat_n(Ok(Some(event)), EVENTS).chain([Ok(None)]).collect());
    let service = KinesisService::new(Backend::ready(backend.clone())).with_kcl_event_interval(interval);
    let server = TestServer { http: Arc::new(HttpServer::new(service, options(), Env::simulated(NOW, 1))), backend };
    let mut request = subscribe(Encoding::Cbor);
    request.headers_mut().insert("user-agent", agent.parse().unwrap());

    let began = Instant::now();
    let mut body = server.handle(request).await.into_body();
    let mut times = Vec::new();
    while let Some(frame) = body.frame().await {
        frame.unwrap();
        times.push(began.elapsed().as_millis());
    }
    // The first message is the initial response.
    times.split_off(1)
}

#[tokio::test(start_paused = true)]
async fn kcl_gets_small_events_at_intervals_until_its_subscription_can_be_replaced_and_has_thirty() {
    let spaced = |count: u128, millis: u128| Vec::from_iter((0..count).map(|nth| nth * millis));
    assert_eq!(arrivals(KCL, INTERVAL, event(b"a")).await, spaced(31, 200));
    assert_eq!(arrivals(KCL, Duration::from_millis(50), event(b"a")).await, spaced(121, 50));
    assert_eq!(arrivals(KCL, Duration::from_secs(1), event(b"a")).await, spaced(30, 1_000));
}

#[tokio::test(start_paused = true)]
async fn other_clients_and_an_interval_of_zero_get_every_event_at_once() {
    assert_eq!(arrivals("aws-sdk-java/2.41.21 flink", INTERVAL, event(b"a")).await, [0; EVENTS]);
    assert_eq!(arrivals(KCL, Duration::ZERO, event(b"a")).await, [0; EVENTS]);
}

#[tokio::test(start_paused = true)]
async fn heartbeats_large_events_and_a_backlog_neither_wait_nor_end_the_subscription() {
    let heartbeat = SubscribeToShardEvent { records: Vec::new(), ..event(b"") };
    let backlog = SubscribeToShardEvent { millis_behind_latest: 1_000, ..event(b"a") };
    for event in [heartbeat, backlog, event(&vec![0; 256 << 10])] {
        assert_eq!(arrivals(KCL, INTERVAL, event).await, [0; EVENTS]);
    }
}
