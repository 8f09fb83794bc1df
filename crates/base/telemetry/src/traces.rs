//! Exports finished spans to a collector over OTLP/gRPC in the background.
//!
//! The SDK reads the variables for the sampler and the headers, and `trace_settings.rs` those for the collector.
//! `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` override the options.

use crate::sampler::RequestSampler;
use crate::{OtlpEndpoint, TelemetryError, TelemetryOptions};
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::tonic_types::transport::{Certificate, ClientTlsConfig};
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, ResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{BatchConfigBuilder, BatchSpanProcessor, SdkTracerProvider};
use std::path::Path;
use std::time::Duration;
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::registry::LookupSpan;

/// The longest that one export may take.
const EXPORT_DEADLINE: Duration = Duration::from_secs(2);
/// The size of the span queue. Further spans are dropped.
const QUEUED_SPANS_MAX: usize = 8_192;
/// The attribute that identifies a node within a cluster.
const INSTANCE: &str = "service.instance.id";
/// Crates that the exporter uses. Exporting their spans would create more spans.
const EXPORTER_TARGETS: [&str; 5] = ["h2", "hyper", "opentelemetry", "tonic", "tower"];

/// The running exporter.
#[derive(Debug)]
pub(crate) struct Traces {
    provider: SdkTracerProvider,
}

/// Starts the exporter; it connects when it first has something to send. `ca_file` replaces the system's CAs.
///
/// # Errors
/// [`TelemetryError::Exporter`].
pub(crate) fn start(
    endpoint: &OtlpEndpoint,
    ca_file: Option<&Path>,
    options: &TelemetryOptions,
) -> Result<Traces, TelemetryError> {
    let failed = |reason: String| TelemetryError::Exporter { endpoint: endpoint.clone(), reason };
    let mut exporter =
        SpanExporter::builder().with_tonic().with_endpoint(endpoint.as_str()).with_timeout(EXPORT_DEADLINE);
    if endpoint.is_encrypted() {
        let tls = match ca_file {
            Some(path) => {
                let pem = std::fs::read(path).map_err(|error| failed(format!("{}: {error}", path.display())))?;
                ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem))
            }
            None => ClientTlsConfig::new().with_native_roots(),
        };
        exporter = exporter.with_tls_config(tls);
    }
    let exporter = exporter.build().map_err(|error| failed(error.to_string()))?;
    let batches = BatchConfigBuilder::default().with_max_queue_size(QUEUED_SPANS_MAX).build();
    let provider = SdkTracerProvider::builder()
        .with_span_processor(BatchSpanProcessor::builder(exporter).with_batch_config(batches).build())
        .with_sampler(RequestSampler::from_environment())
        .with_resource(resource(options, Box::new(Environment)))
        .build();
    Ok(Traces { provider })
}

/// The resource attributes of the traces. `environment` takes precedence over `options`.
fn resource(options: &TelemetryOptions, environment: Box<dyn ResourceDetector>) -> Resource {
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_service_name(options.service_name.clone())
        .with_attribute(KeyValue::new(INSTANCE, options.node.clone().unwrap_or_else(process_name)))
        .with_detector(environment)
        .build()
}

/// The pid and host name, since one machine may run several nodes.
fn process_name() -> String {
    let system = rustix::system::uname();
    format!("{}@{}", std::process::id(), system.nodename().to_string_lossy())
}

/// Reads the `OTEL_` variables. `OTEL_SERVICE_NAME` takes precedence over the attribute list. Source: OpenTelemetry,
/// "Environment Variable Specification".
struct Environment;

impl ResourceDetector for Environment {
    fn detect(&self) -> Resource {
        let attributes = Resource::builder_empty().with_detector(Box::new(EnvResourceDetector::new()));
        match std::env::var("OTEL_SERVICE_NAME") {
            Ok(name) if !name.is_empty() => attributes.with_service_name(name).build(),
            Ok(_) | Err(_) => attributes.build(),
        }
    }
}

impl Traces {
    /// The layer that hands finished spans to the exporter.
    pub(crate) fn layer<S>(&self, untraced_targets: &'static [&'static str]) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        tracing_opentelemetry::layer().with_tracer(self.provider.tracer("anabranch")).with_filter(
            filter_fn(move |metadata| is_traced(metadata, untraced_targets)).with_max_level_hint(Level::DEBUG),
        )
    }

    /// Sends what is queued, for at most `deadline`, and ends the exporter.
    pub(crate) fn flush(self, deadline: Duration) {
        if let Err(error) = self.provider.shutdown_with_timeout(deadline) {
            tracing::warn!(%error, "the last spans did not reach the collector");
        }
    }
}

/// Selects the spans and events at INFO and above, except untraced targets and the exporter's own.
///
/// It also selects our spans at DEBUG. Logs skip those by default, so they cost nothing without an exporter.
fn is_traced(metadata: &Metadata<'_>, untraced_targets: &[&str]) -> bool {
    let of_crate = |name: &&str| {
        metadata.target().strip_prefix(*name).is_some_and(|rest| rest.is_empty() || rest.starts_with([':', '_']))
    };
    let level_max = if metadata.is_span() && of_crate(&"anabranch") { Level::DEBUG } else { Level::INFO };
    *metadata.level() <= level_max
        && !untraced_targets.contains(&metadata.target())
        && !EXPORTER_TARGETS.iter().any(of_crate)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogFormat;
    use opentelemetry::{Key, Value};
    use opentelemetry_sdk::trace::InMemorySpanExporter;
    use tracing_subscriber::layer::SubscriberExt;

    /// Names of the spans that are exported when `work` runs, innermost first.
    fn exported(work: impl FnOnce()) -> Vec<String> {
        let exporter = InMemorySpanExporter::default();
        let traces = Traces { provider: SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build() };
        let subscriber = tracing_subscriber::registry().with(traces.layer(&["anabranch::task"]));
        tracing::subscriber::with_default(subscriber, work);
        let spans = exporter.get_finished_spans().expect("the exporter lives");
        spans.into_iter().map(|span| span.name.into_owned()).collect()
    }

    /// An environment that may set the instance id.
    struct Names(Option<&'static str>);

    impl ResourceDetector for Names {
        fn detect(&self) -> Resource {
            Resource::builder_empty().with_attributes(self.0.map(|name| KeyValue::new(INSTANCE, name))).build()
        }
    }

    #[test]
    fn the_instance_id_comes_from_the_environment_then_the_node_then_the_process() {
        let instance = |environment: Option<&'static str>, node: Option<&str>| {
            let options = TelemetryOptions {
                log_filter: "off".parse().expect("a filter"),
                log_format: LogFormat::Text,
                otlp_endpoint: None,
                service_name: "anabranch".to_owned(),
                node: node.map(str::to_owned),
                untraced_targets: &[],
                enter_deferred_spans: Vec::new,
            };
            resource(&options, Box::new(Names(environment))).get(&Key::new(INSTANCE))
        };
        assert_eq!(instance(Some("pod-7"), Some("1")), Some(Value::from("pod-7")));
        assert_eq!(instance(None, Some("1")), Some(Value::from("1")));
        assert_eq!(instance(None, None), Some(Value::from(process_name())));
        assert!(process_name().starts_with(&format!("{}@", std::process::id())));
    }

    #[test]
    fn a_request_and_its_hops_are_exported() {
        let names = exported(|| {
            let _request = tracing::info_span!("put_records").entered();
            let _hop = tracing::info_span!("group.propose").entered();
        });
        assert_eq!(names, ["group.propose", "put_records"]);
    }

    #[test]
    fn spans_of_long_lived_tasks_and_of_the_exporter_are_not_exported() {
        let names = exported(|| {
            let _task = tracing::info_span!(target: "anabranch::task", "task").entered();
            let _own = tracing::info_span!(target: "tonic::transport", "connect").entered();
            let _detail = tracing::debug_span!(target: "openraft", "append").entered();
            let _sync = tracing::debug_span!("log.sync").entered();
        });
        assert_eq!(names, ["log.sync"]);
    }
}
