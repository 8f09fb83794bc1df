//! Telemetry starts once per process, so one test covers everything that needs the global instance.

#![allow(clippy::disallowed_methods, reason = "the test checks a real-time deadline")]

use anabranch_telemetry::{LogFormat, TelemetryError, TelemetryOptions};
use tracing::level_filters::LevelFilter;

#[tokio::test(flavor = "multi_thread")]
async fn telemetry_starts_once_and_a_missing_collector_does_not_block_shutdown() {
    let unused_address = std::net::TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    let options = TelemetryOptions {
        log_filter: "info".parse().expect("a filter"),
        log_format: LogFormat::Json,
        otlp_endpoint: format!("http://{}", unused_address.expect("a free port")).parse().ok(),
        service_name: "anabranch".to_owned(),
        node: Some("1".to_owned()),
        untraced_targets: &[],
        enter_deferred_spans: Vec::new,
    };
    let telemetry = anabranch_telemetry::init(&options).expect("the first start");
    assert!(matches!(anabranch_telemetry::init(&options), Err(TelemetryError::AlreadyStarted)));
    assert_eq!(LevelFilter::current(), LevelFilter::DEBUG, "call sites of lower levels are skipped");
    assert!(!tracing::debug_span!(target: "anabranch_gateway", "gateway.put").is_disabled());
    assert!(tracing::debug_span!(target: "openraft", "append").is_disabled());

    metrics::counter!("anabranch_test_calls_total").increment(2);
    assert!(telemetry.metrics().render().contains("anabranch_test_calls_total 2\n"));

    for _ in 0..10_000 {
        tracing::info_span!("aws_request", otel.kind = "server").in_scope(|| ());
    }
    let started = std::time::Instant::now();
    tokio::task::spawn_blocking(move || drop(telemetry)).await.expect("dropping does not panic");
    assert!(started.elapsed() < 2 * anabranch_telemetry::FLUSH_DEADLINE, "{:?}", started.elapsed());
}
