//! Telemetry is process-wide, so this test has its own binary.

use anabranch_telemetry::{LogFormat, TelemetryOptions};
use tracing::level_filters::LevelFilter;

#[test]
fn without_an_exporter_the_spans_for_traces_are_not_created() {
    let options = TelemetryOptions {
        log_filter: "info".parse().expect("a filter"),
        log_format: LogFormat::Text,
        otlp_endpoint: None,
        service_name: "anabranch".to_owned(),
        node: None,
        untraced_targets: &[],
        enter_deferred_spans: Vec::new,
    };
    let _telemetry = anabranch_telemetry::init(&options).expect("the first start");
    assert_eq!(LevelFilter::current(), LevelFilter::INFO, "call sites of lower levels are skipped");
    assert!(tracing::debug_span!(target: "anabranch_gateway", "gateway.put").is_disabled());
}
