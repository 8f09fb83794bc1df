//! A process without a collector. Telemetry starts once per process, so this needs a file of its own.

use anabranch_telemetry::{LogFormat, TelemetryOptions};

#[test]
fn only_the_span_of_a_request_is_created_without_an_exporter() {
    let options = TelemetryOptions {
        log_filter: "info,openraft=error".parse().expect("a filter"),
        log_format: LogFormat::Text,
        otlp_endpoint: None,
        service_name: "anabranch".to_owned(),
        node: None,
        untraced_targets: &[],
    };
    let _telemetry = anabranch_telemetry::init(&options).expect("the first start");
    assert!(tracing::info_span!("storage.read").is_disabled());
    assert!(!tracing::info_span!("aws_request").is_disabled());
}
