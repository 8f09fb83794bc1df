//! Decides from the configuration and the `OTEL_` variables whether, where and how traces are exported.
//!
//! A platform may set these variables for every process, so an unusable value causes a warning and never an error.
//! The SDK would read some of them too, but it neither trims them nor reports mistakes.
//! Source: OpenTelemetry, "Environment Variable Specification" and "Protocol Exporter".

use crate::OtlpEndpoint;
use crate::propagators::Propagators;
use crate::variables::{NUMBER_MAX, Variables};
use http::{HeaderName, HeaderValue};
use opentelemetry::KeyValue;
use opentelemetry_otlp::Compression;
use opentelemetry_sdk::trace::{BatchConfig, BatchConfigBuilder, Sampler, SpanLimits};
use std::path::PathBuf;
use std::time::Duration;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const SCHEDULE_DELAY_DEFAULT: Duration = Duration::from_secs(5);
const BATCH_SPANS_DEFAULT: u32 = 512;
/// The size of the span queue. Further spans are dropped.
const QUEUED_SPANS_DEFAULT: u32 = 8_192;
/// The SDK allocates the whole queue at the start.
const QUEUED_SPANS_MAX: u32 = 1 << 20;
const COUNT_LIMIT_DEFAULT: u32 = 128;
/// The standard variables that concern traces and have no effect here.
const UNSUPPORTED: [&str; 6] = [
    "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT",
    "OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT",
    "OTEL_CONFIG_FILE",
    "OTEL_EXPERIMENTAL_CONFIG_FILE",
    "OTEL_ENTITIES",
    "OTEL_LOG_LEVEL",
];

pub(crate) struct TraceSettings {
    pub collector: Collector,
    pub sampler: Sampler,
    pub propagators: Propagators,
    pub batches: BatchConfig,
    pub limits: SpanLimits,
    /// Resource attributes. Of two with the same key, the later one counts.
    pub resource: Vec<KeyValue>,
}

pub(crate) struct Collector {
    /// For HTTP, it includes the path.
    pub endpoint: OtlpEndpoint,
    pub protocol: Protocol,
    /// The exporter also reads these itself, but finds none if the variable for traces is set and empty.
    pub headers: Vec<(String, String)>,
    /// The longest that one export may take, with its retries.
    pub timeout: Duration,
    pub compression: Option<Compression>,
    /// A PEM file with the collector's CAs, which replace the system's.
    pub ca_file: Option<PathBuf>,
    pub identity: Option<ClientIdentity>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Grpc,
    Http,
}

/// A client certificate and its key, in PEM.
pub(crate) struct ClientIdentity {
    pub certificate: Vec<u8>,
    pub key: Vec<u8>,
}

impl TraceSettings {
    /// Returns `None` if traces are off. `configured` takes precedence over the endpoint variables, but
    /// `OTEL_SDK_DISABLED` and `OTEL_TRACES_EXPORTER` take precedence over it.
    pub fn resolve(configured: Option<&OtlpEndpoint>, variables: &mut Variables<'_>) -> Option<Self> {
        if variables.is_true("OTEL_SDK_DISABLED") {
            return None;
        }
        check_other_signals(variables);

        let exporters = variables.words("OTEL_TRACES_EXPORTER");
        if exporters.iter().any(|exporter| exporter == "none") {
            return None;
        }
        if exporters.iter().any(|exporter| exporter != "otlp") {
            variables.warn("OTEL_TRACES_EXPORTER", "names an exporter that is not supported; use otlp or none");
        }

        let is_requested = exporters.iter().any(|exporter| exporter == "otlp");
        let destination = destination(configured, is_requested, variables);
        // A configuration file could have named the collector.
        for name in UNSUPPORTED.into_iter().filter(|name| destination.is_some() || name.ends_with("CONFIG_FILE")) {
            if variables.text(name).is_some() {
                variables.warn(name, "is not supported; ignoring it");
            }
        }

        let (endpoint, protocol) = destination?;
        Some(TraceSettings {
            collector: collector(endpoint, protocol, variables),
            sampler: sampler(variables),
            propagators: propagators(variables),
            batches: batches(variables),
            limits: limits(variables),
            resource: resource(variables),
        })
    }
}

fn check_other_signals(variables: &mut Variables<'_>) {
    if variables.words("OTEL_METRICS_EXPORTER").iter().any(|name| name != "none" && name != "prometheus") {
        variables.warn("OTEL_METRICS_EXPORTER", "is not supported; scrape /metrics with Prometheus");
    }
    if variables.words("OTEL_LOGS_EXPORTER").iter().any(|name| name != "none") {
        variables.warn("OTEL_LOGS_EXPORTER", "is not supported; logs go to stderr");
    }
}

fn destination(
    configured: Option<&OtlpEndpoint>,
    is_requested: bool,
    variables: &mut Variables<'_>,
) -> Option<(OtlpEndpoint, Protocol)> {
    let protocol_name = variables.of_exporter("PROTOCOL");
    let protocol = match variables.word(&protocol_name).as_deref() {
        None | Some("grpc") => Some(Protocol::Grpc),
        Some("http/protobuf") => Some(Protocol::Http),
        Some(_) => None,
    };
    if let Some(endpoint) = configured {
        if protocol != Some(Protocol::Grpc) {
            variables.warn(&protocol_name, "does not apply to otlp_endpoint; using grpc");
        }
        return Some((endpoint.clone(), Protocol::Grpc));
    }

    let name = variables.of_exporter("ENDPOINT");
    let address = variables.text(&name);
    if address.is_none() && !is_requested {
        return None;
    }
    let Some(protocol) = protocol else {
        variables.warn(&protocol_name, "is not supported; traces are off until it is grpc or http/protobuf");
        return None;
    };

    let mut url = match address {
        Some(address) if address.contains("://") => address,
        Some(address) if variables.is_true(&variables.of_exporter("INSECURE")) => format!("http://{address}"),
        Some(address) => format!("https://{address}"),
        None if protocol == Protocol::Grpc => "http://localhost:4317".to_owned(),
        None => "http://localhost:4318".to_owned(),
    };
    // The general variable is the base for all signals.
    if protocol == Protocol::Http && name == "OTEL_EXPORTER_OTLP_ENDPOINT" {
        url = format!("{}/v1/traces", url.strip_suffix('/').unwrap_or(&url));
    }
    let endpoint = url.parse().map_err(|error| variables.warnings.push(format!("traces are off: {name}: {error}")));
    Some((endpoint.ok()?, protocol))
}

fn collector(endpoint: OtlpEndpoint, protocol: Protocol, variables: &mut Variables<'_>) -> Collector {
    let headers = variables.pairs(&variables.of_exporter("HEADERS"), |name, value| {
        HeaderName::try_from(name).is_ok() && !value.is_empty() && HeaderValue::try_from(value).is_ok()
    });

    let compression_name = variables.of_exporter("COMPRESSION");
    let compression = variables.word(&compression_name);
    if !matches!(compression.as_deref(), None | Some("none" | "gzip")) {
        variables.warn(&compression_name, "is not supported; use gzip or none");
    }

    let timeout = variables.millis(&variables.of_exporter("TIMEOUT")).unwrap_or(TIMEOUT_DEFAULT);
    let batch_timeout = variables.millis("OTEL_BSP_EXPORT_TIMEOUT").unwrap_or(Duration::MAX);
    Collector {
        protocol,
        headers,
        timeout: timeout.min(batch_timeout),
        compression: (compression.as_deref() == Some("gzip")).then_some(Compression::Gzip),
        ca_file: variables.text(&variables.of_exporter("CERTIFICATE")).map(PathBuf::from),
        identity: identity(&endpoint, variables),
        endpoint,
    }
}

fn identity(endpoint: &OtlpEndpoint, variables: &mut Variables<'_>) -> Option<ClientIdentity> {
    let names = ["CLIENT_CERTIFICATE", "CLIENT_KEY"].map(|setting| variables.of_exporter(setting));
    let first_set = names.iter().find(|name| variables.text(name).is_some())?;
    if !endpoint.is_encrypted() {
        variables.warn(first_set, "needs an https:// endpoint; ignoring it");
        return None;
    }

    let mut read = |name: &str| {
        let file = variables.text(name).ok_or_else(|| "must be set too".to_owned());
        let pem = file.and_then(|path| std::fs::read(path).map_err(|error| format!("cannot be read: {error}")));
        pem.map_err(|problem| variables.warn(name, format_args!("{problem}; using no client certificate"))).ok()
    };
    Some(ClientIdentity { certificate: read(&names[0])?, key: read(&names[1])? })
}

fn sampler(variables: &mut Variables<'_>) -> Sampler {
    let default = || Sampler::ParentBased(Box::new(Sampler::AlwaysOn));
    let name = variables.word("OTEL_TRACES_SAMPLER").unwrap_or_else(|| "parentbased_always_on".to_owned());
    let root_name = name.strip_prefix("parentbased_");
    let root = match root_name.unwrap_or(&name) {
        "always_on" => Sampler::AlwaysOn,
        "always_off" => Sampler::AlwaysOff,
        "traceidratio" => Sampler::TraceIdRatioBased(ratio(variables)),
        _ => {
            variables.warn("OTEL_TRACES_SAMPLER", "is not supported; using parentbased_always_on");
            return default();
        }
    };

    if variables.text("OTEL_TRACES_SAMPLER_ARG").is_some() && !name.ends_with("traceidratio") {
        variables.warn("OTEL_TRACES_SAMPLER_ARG", "has no effect; set OTEL_TRACES_SAMPLER=parentbased_traceidratio");
    }
    if root_name.is_some() { Sampler::ParentBased(Box::new(root)) } else { root }
}

fn ratio(variables: &mut Variables<'_>) -> f64 {
    let Some(text) = variables.text("OTEL_TRACES_SAMPLER_ARG") else { return 1.0 };
    text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).unwrap_or_else(|| {
        variables.warn("OTEL_TRACES_SAMPLER_ARG", "is not a number from 0 to 1; using 1");
        1.0
    })
}

/// `baggage` needs no work, because a node passes a trace only to other nodes.
fn propagators(variables: &mut Variables<'_>) -> Propagators {
    let names = variables.words("OTEL_PROPAGATORS");
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    if has("none") {
        return Propagators::None;
    }

    if names.iter().any(|name| !matches!(name.as_str(), "tracecontext" | "baggage" | "xray")) {
        variables.warn("OTEL_PROPAGATORS", "names a propagator that is not supported; use tracecontext, xray or none");
    } else if !names.is_empty() && !has("tracecontext") {
        variables.warn("OTEL_PROPAGATORS", "omits tracecontext, but traceparent is still read; add it, or use none");
    }
    if has("xray") { Propagators::W3cAndXray } else { Propagators::W3cAndSampledXray }
}

fn batches(variables: &mut Variables<'_>) -> BatchConfig {
    let queued = variables.number("OTEL_BSP_MAX_QUEUE_SIZE", 1..=QUEUED_SPANS_MAX).unwrap_or(QUEUED_SPANS_DEFAULT);
    let batch = variables.number("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 1..=queued).unwrap_or(BATCH_SPANS_DEFAULT);
    BatchConfigBuilder::default()
        .with_max_queue_size(queued as usize)
        .with_max_export_batch_size(batch as usize)
        .with_scheduled_delay(variables.millis("OTEL_BSP_SCHEDULE_DELAY").unwrap_or(SCHEDULE_DELAY_DEFAULT))
        .build()
}

fn limits(variables: &mut Variables<'_>) -> SpanLimits {
    let mut limit = |name: &str, default: u32| variables.number(name, 0..=NUMBER_MAX).unwrap_or(default);
    let attributes = limit("OTEL_ATTRIBUTE_COUNT_LIMIT", COUNT_LIMIT_DEFAULT);
    SpanLimits {
        max_attributes_per_span: limit("OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT", attributes),
        max_attributes_per_event: limit("OTEL_EVENT_ATTRIBUTE_COUNT_LIMIT", attributes),
        max_attributes_per_link: limit("OTEL_LINK_ATTRIBUTE_COUNT_LIMIT", attributes),
        max_events_per_span: limit("OTEL_SPAN_EVENT_COUNT_LIMIT", COUNT_LIMIT_DEFAULT),
        max_links_per_span: limit("OTEL_SPAN_LINK_COUNT_LIMIT", COUNT_LIMIT_DEFAULT),
    }
}

fn resource(variables: &mut Variables<'_>) -> Vec<KeyValue> {
    let listed = variables.pairs("OTEL_RESOURCE_ATTRIBUTES", |name, _| !name.is_empty());
    let service = variables.text("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name));
    listed.into_iter().chain(service).map(|(key, value)| KeyValue::new(key, value)).collect()
}

#[cfg(test)]
mod tests;
