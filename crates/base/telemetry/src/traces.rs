//! Selects the spans that are exported, and queues them for the collector.

use crate::exporter::Exporter;
use crate::propagators::Propagators;
use crate::sampler::RequestSampler;
use crate::trace_context::{self, accepts_spans};
use crate::trace_settings::TraceSettings;
use crate::{TelemetryError, TelemetryOptions};
use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{BatchSpanProcessor, SdkTracer, SdkTracerProvider};
use std::time::Duration;
use tracing::subscriber::Interest;
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::dynamic_filter_fn;
use tracing_subscriber::registry::LookupSpan;

/// The attribute that identifies a node within a cluster.
const INSTANCE: &str = "service.instance.id";
/// Crates that the exporter uses. Exporting their spans would create more spans.
const EXPORTER_TARGETS: [&str; 6] = ["h2", "hyper", "opentelemetry", "reqwest", "tonic", "tower"];

/// The running exporter.
#[derive(Debug)]
pub(crate) struct Traces {
    provider: SdkTracerProvider,
    propagators: Propagators,
}

/// Starts the exporter. An unusable client certificate only adds to `warnings`.
///
/// # Errors
/// [`TelemetryError::Exporter`].
pub(crate) fn start(
    settings: TraceSettings,
    options: &TelemetryOptions,
    warnings: &mut Vec<String>,
) -> Result<Traces, TelemetryError> {
    let mut collector = settings.collector;
    let exporter = Exporter::new(&collector).or_else(|reason| {
        if collector.identity.take().is_none() {
            return Err(reason);
        }
        Exporter::new(&collector).inspect(|_| {
            let names = "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY";
            warnings.push(format!("{names} cannot be used: {reason}; using no client certificate"));
        })
    });
    let exporter = exporter.map_err(|reason| TelemetryError::Exporter { endpoint: collector.endpoint, reason })?;

    let provider = SdkTracerProvider::builder()
        .with_span_processor(BatchSpanProcessor::builder(exporter).with_batch_config(settings.batches).build())
        .with_sampler(RequestSampler(settings.sampler))
        .with_span_limits(settings.limits)
        .with_resource(resource(options, settings.resource))
        .build();
    Ok(Traces { provider, propagators: settings.propagators })
}

/// The resource attributes of the traces. `environment` takes precedence over `options`.
fn resource(options: &TelemetryOptions, environment: Vec<KeyValue>) -> Resource {
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_service_name(options.service_name.clone())
        .with_attribute(KeyValue::new(INSTANCE, options.node.clone().unwrap_or_else(process_name)))
        .with_attributes(environment)
        .build()
}

/// The pid and host name, since one machine may run several nodes.
fn process_name() -> String {
    let system = rustix::system::uname();
    format!("{}@{}", std::process::id(), system.nodename().to_string_lossy())
}

impl Traces {
    fn tracer(&self) -> SdkTracer {
        self.provider.tracer("anabranch")
    }

    /// Lets requests enter traces. Call it once the layer is installed.
    pub(crate) fn enable(&self) {
        trace_context::enable(self.tracer(), self.propagators);
    }

    /// The layer that hands finished spans to the exporter.
    ///
    /// It skips a span at DEBUG outside a sampled trace, so that the other requests do not pay for it. A span with an
    /// explicit parent therefore needs the level INFO.
    pub(crate) fn layer<S>(&self, untraced_targets: &'static [&'static str]) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        let filter = dynamic_filter_fn::<S, _>(move |metadata, _| {
            (*metadata.level() <= Level::INFO || accepts_spans()) && is_traced(metadata, untraced_targets)
        });
        let interest = move |metadata: &'static Metadata<'static>| match is_traced(metadata, untraced_targets) {
            true if *metadata.level() <= Level::INFO => Interest::always(),
            true => Interest::sometimes(),
            false => Interest::never(),
        };
        tracing_opentelemetry::layer()
            .with_tracer(self.tracer())
            .with_location(false)
            .with_threads(false)
            .with_target(false)
            .with_tracked_inactivity(false)
            .with_filter(filter.with_callsite_filter(interest).with_max_level_hint(Level::DEBUG))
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
    use crate::fields::SPAN_KIND;
    use crate::{LogFormat, Traffic, continue_trace, is_in_trace, propagate_trace, trace_only_first_reads};
    use opentelemetry::{Key, Value};
    use opentelemetry_sdk::trace::{InMemorySpanExporter, Sampler, ShouldSample};
    use tracing::field::Empty;
    use tracing_subscriber::layer::SubscriberExt;

    /// Names of the spans that are exported when `work` runs, innermost first.
    fn exported(work: impl FnOnce()) -> Vec<String> {
        exported_by(Sampler::AlwaysOn, work)
    }

    fn exported_by(sampler: impl ShouldSample + 'static, work: impl FnOnce()) -> Vec<String> {
        let exporter = InMemorySpanExporter::default();
        let provider =
            SdkTracerProvider::builder().with_sampler(sampler).with_simple_exporter(exporter.clone()).build();
        let traces = Traces { provider, propagators: Propagators::default() };
        traces.enable();
        let subscriber = tracing_subscriber::registry().with(traces.layer(&["anabranch::task"]));
        tracing::subscriber::with_default(subscriber, work);
        let spans = exporter.get_finished_spans().expect("the exporter lives");
        spans.into_iter().map(|span| span.name.into_owned()).collect()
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
            resource(&options, Vec::from_iter(environment.map(|name| KeyValue::new(INSTANCE, name))))
                .get(&Key::new(INSTANCE))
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
            let _request = tracing::info_span!("put_records").entered();
            let _own = tracing::info_span!(target: "tonic::transport", "connect").entered();
            let _detail = tracing::debug_span!(target: "openraft", "append").entered();
            let _sync = tracing::debug_span!("log.sync").entered();
        });
        assert_eq!(names, ["log.sync", "put_records"]);
    }

    /// The reads that are exported out of 2,000 in one request, which first calls `begin`.
    fn exported_reads(begin: fn()) -> usize {
        let names = exported_by(RequestSampler(Sampler::AlwaysOn), || {
            let request = tracing::info_span!("grpc_request", { SPAN_KIND } = Empty);
            continue_trace(&request, &http::HeaderMap::new(), Traffic::Application);
            let _request = request.entered();
            begin();
            (0..2_000).for_each(|_| tracing::info_span!("read").in_scope(|| ()));
            assert!(!is_in_trace(), "further calls to other nodes take the shared streams");
        });
        names.iter().filter(|name| *name == "read").count()
    }

    #[test]
    fn a_request_exports_a_bounded_number_of_spans() {
        assert_eq!(exported_reads(|| ()), 1_000);
        assert_eq!(exported_reads(trace_only_first_reads), 16);
    }

    #[test]
    fn a_request_that_is_not_sampled_is_outside_any_trace() {
        for (sampler, is_sampled) in [(Sampler::AlwaysOn, true), (Sampler::AlwaysOff, false)] {
            exported_by(RequestSampler(sampler), || {
                let request = tracing::info_span!("aws_request", { SPAN_KIND } = Empty);
                continue_trace(&request, &http::HeaderMap::new(), Traffic::Application);
                let _request = request.entered();

                let mut forwarded = http::HeaderMap::new();
                propagate_trace(&mut forwarded);
                assert_eq!((is_in_trace(), forwarded.contains_key("traceparent")), (is_sampled, is_sampled));
            });
        }
    }

    #[test]
    fn a_span_at_debug_is_skipped_outside_a_trace() {
        assert_eq!(exported(|| drop(tracing::debug_span!("storage.put").entered())), [""; 0]);
    }
}
