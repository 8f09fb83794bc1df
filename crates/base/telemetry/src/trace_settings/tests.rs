use super::*;

const CONFIGURED: Option<&str> = Some("http://c:1");

/// Resolves `NAME=value` pairs, where `*` stands for `OTEL_EXPORTER_OTLP`. Also returns the warnings.
fn resolve(configured: Option<&str>, pairs: &str) -> (Option<TraceSettings>, String) {
    let pairs = pairs.replace('*', "OTEL_EXPORTER_OTLP");
    let lookup =
        |name: &str| pairs.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned);
    let configured: Option<OtlpEndpoint> = configured.map(|text| text.parse().expect("an endpoint"));
    let mut variables = Variables::new(&lookup);
    let settings = TraceSettings::resolve(configured.as_ref(), &mut variables);
    (settings, variables.warnings.join("; "))
}

fn accepted(pairs: &str) -> TraceSettings {
    let (settings, warnings) = resolve(CONFIGURED, pairs);
    assert_eq!(warnings, "", "{pairs}");
    settings.expect("traces are on")
}

fn destination_of(settings: Option<TraceSettings>) -> Option<String> {
    settings.map(|settings| format!("{:?} {}", settings.collector.protocol, settings.collector.endpoint))
}

#[test]
fn the_most_specific_setting_selects_the_collector() {
    for (configured, pairs, expected) in [
        (None, "", None),
        (None, "*_ENDPOINT= *_PROTOCOL=http/json OTEL_LOG_LEVEL=info", None),
        (None, "OTEL_TRACES_EXPORTER=otlp", Some("Grpc http://localhost:4317")),
        (None, "OTEL_TRACES_EXPORTER=OTLP *_PROTOCOL=http/protobuf", Some("Http http://localhost:4318/v1/traces")),
        (None, "*_ENDPOINT=http://a:1 *_PROTOCOL=GRPC", Some("Grpc http://a:1")),
        (None, "*_ENDPOINT=http://a:1 *_TRACES_ENDPOINT=http://b:1", Some("Grpc http://b:1")),
        (None, "*_ENDPOINT=http://a:1 *_PROTOCOL=http/json *_TRACES_PROTOCOL=grpc", Some("Grpc http://a:1")),
        (None, "*_ENDPOINT=http://a:1/otlp/ *_PROTOCOL=http/protobuf", Some("Http http://a:1/otlp/v1/traces")),
        (None, "*_TRACES_ENDPOINT=http://a:1/spans *_PROTOCOL=http/protobuf", Some("Http http://a:1/spans")),
        (None, "*_ENDPOINT=a:1", Some("Grpc https://a:1")),
        (None, "*_ENDPOINT=a:1 *_INSECURE=true", Some("Grpc http://a:1")),
        (CONFIGURED, "*_TRACES_ENDPOINT=http://b:1 OTEL_SDK_DISABLED=false", Some("Grpc http://c:1")),
        (CONFIGURED, "OTEL_SDK_DISABLED=TRUE", None),
        (CONFIGURED, "OTEL_TRACES_EXPORTER=none", None),
    ] {
        let (settings, warnings) = resolve(configured, pairs);
        assert_eq!((destination_of(settings).as_deref(), warnings.as_str()), (expected, ""), "{pairs}");
    }
}

#[test]
fn an_unusable_endpoint_or_protocol_switches_traces_off_with_a_warning() {
    for (pairs, value) in [("*_ENDPOINT=ftp://a:1", "ftp://a:1"), ("*_ENDPOINT=a:1 *_PROTOCOL=http/json", "http/json")]
    {
        let (settings, warnings) = resolve(None, pairs);
        assert!(settings.is_none() && warnings.contains(value), "{pairs}: {warnings}");
    }
}

#[test]
fn any_other_unusable_value_is_named_in_a_warning_and_traces_stay_on() {
    for pairs in [
        "*_TRACES_PROTOCOL=http/protobuf",
        "*_TIMEOUT=10s",
        "*_TRACES_TIMEOUT=0",
        "*_COMPRESSION=zstd",
        "*_CLIENT_KEY=key.pem",
        "OTEL_SDK_DISABLED=1",
        "OTEL_TRACES_EXPORTER=otlp,zipkin",
        "OTEL_METRICS_EXPORTER=otlp",
        "OTEL_LOGS_EXPORTER=otlp",
        "OTEL_TRACES_SAMPLER=xray",
        "OTEL_TRACES_SAMPLER_ARG=10% OTEL_TRACES_SAMPLER=parentbased_traceidratio",
        "OTEL_TRACES_SAMPLER_ARG=NaN OTEL_TRACES_SAMPLER=traceidratio",
        "OTEL_TRACES_SAMPLER_ARG=0.1",
        "OTEL_PROPAGATORS=tracecontext,b3",
        "OTEL_PROPAGATORS=xray",
        "OTEL_BSP_SCHEDULE_DELAY=0",
        "OTEL_BSP_MAX_QUEUE_SIZE=2000000000",
        "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=101 OTEL_BSP_MAX_QUEUE_SIZE=100",
        "OTEL_SPAN_LINK_COUNT_LIMIT=-1",
        "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT=100",
        "OTEL_CONFIG_FILE=otel.yaml",
    ] {
        let (settings, warnings) = resolve(CONFIGURED, pairs);
        let (name, value) = pairs.split(' ').next().and_then(|pair| pair.split_once('=')).expect("a pair");
        assert_eq!(destination_of(settings).as_deref(), Some("Grpc http://c:1"), "{pairs}");
        assert!(warnings.contains(&format!("{}={value:?} ", name.trim_start_matches('*'))), "{pairs}: {warnings}");
    }
}

#[test]
fn a_warning_about_a_header_does_not_quote_it() {
    let (_, warnings) = resolve(CONFIGURED, "*_HEADERS=tenant=blue,authorization:secret");
    assert_eq!(warnings, "OTEL_EXPORTER_OTLP_HEADERS: entry 2 is not a valid NAME=VALUE; ignoring it");
}

#[test]
fn case_and_line_ends_do_not_change_the_sampler() {
    for (pairs, expected) in [
        ("", "ParentBased(AlwaysOn)"),
        ("OTEL_TRACES_SAMPLER=ALWAYS_OFF\n", "AlwaysOff"),
        ("OTEL_TRACES_SAMPLER=traceidratio", "TraceIdRatioBased(1.0)"),
        (
            "OTEL_TRACES_SAMPLER=ParentBased_TraceIdRatio OTEL_TRACES_SAMPLER_ARG=0\r\n",
            "ParentBased(TraceIdRatioBased(0.0))",
        ),
    ] {
        assert_eq!(format!("{:?}", accepted(pairs).sampler), expected);
    }
}

#[test]
fn the_shorter_timeout_applies() {
    let millis = |pairs| accepted(pairs).collector.timeout.as_millis();
    assert_eq!(millis(""), 10_000);
    assert_eq!(millis("*_TIMEOUT=1 *_TRACES_TIMEOUT=60000\n"), 60_000);
    assert_eq!(millis("*_TIMEOUT=60000 OTEL_BSP_EXPORT_TIMEOUT=700"), 700);
}

#[test]
fn a_specific_limit_takes_precedence_over_the_general_one() {
    let limits = accepted("OTEL_ATTRIBUTE_COUNT_LIMIT=5 OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT=9").limits;
    assert_eq!((limits.max_attributes_per_span, limits.max_attributes_per_event), (9, 5));
    assert_eq!(limits.max_events_per_span, 128);
}

#[test]
fn resource_attributes_are_decoded_and_the_service_name_comes_last() {
    let settings = accepted("OTEL_SERVICE_NAME=broker\n OTEL_RESOURCE_ATTRIBUTES=team=a%2Cb,service.name=other");
    let expected = [("team", "a,b"), ("service.name", "other"), ("service.name", "broker")];
    assert_eq!(settings.resource, expected.map(|(key, value)| KeyValue::new(key, value)));
}
