//! Decides from the configuration and the `OTEL_` variables whether and where traces are exported.
//!
//! A platform may set these variables for every process, so an unusable value causes a warning and never an error.
//! Source: OpenTelemetry, "Environment Variable Specification" and "Protocol Exporter".

use crate::OtlpEndpoint;
use std::path::PathBuf;

/// The collector if `OTEL_TRACES_EXPORTER=otlp` is the only setting.
const ENDPOINT_DEFAULT: &str = "http://localhost:4317";
/// The samplers that the SDK implements, each also with the prefix `parentbased_`.
const SAMPLERS: [&str; 3] = ["always_on", "always_off", "traceidratio"];

/// The settings that the SDK does not read by itself.
#[derive(Debug, Default)]
pub(crate) struct TraceSettings {
    /// `None` if traces are off.
    pub endpoint: Option<OtlpEndpoint>,
    /// A PEM file with the collector's CAs.
    pub certificate: Option<PathBuf>,
    /// To be logged once the log has started.
    pub warnings: Vec<String>,
}

/// Reads variables. An empty one counts as not set.
struct Variables<F>(F);

impl<F: Fn(&str) -> Option<String>> Variables<F> {
    fn get(&self, name: &str) -> Option<String> {
        self.0(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// The name and value of an exporter setting. The variable for traces precedes the general one.
    fn exporter(&self, setting: &str) -> Option<(String, String)> {
        let names = [format!("OTEL_EXPORTER_OTLP_TRACES_{setting}"), format!("OTEL_EXPORTER_OTLP_{setting}")];
        names.into_iter().find_map(|name| self.get(&name).map(|value| (name, value)))
    }

    /// The collector that the variables name, if any.
    fn endpoint(&self, is_requested: bool) -> Result<Option<OtlpEndpoint>, String> {
        let Some((name, text)) = self.exporter("ENDPOINT") else {
            return Ok(ENDPOINT_DEFAULT.parse().ok().filter(|_| is_requested));
        };
        let is_insecure = self.exporter("INSECURE").is_some_and(|(_, value)| value.eq_ignore_ascii_case("true"));
        let scheme = match (text.contains("://"), is_insecure) {
            (true, _) => "",
            (false, true) => "http://",
            (false, false) => "https://",
        };
        format!("{scheme}{text}").parse().map(Some).map_err(|error| format!("traces are off: {name}: {error}"))
    }

    /// The SDK samples everything if it cannot use the sampler's variables.
    fn sampler_warning(&self) -> Option<String> {
        let sampler = self.get("OTEL_TRACES_SAMPLER")?;
        let kind = sampler.strip_prefix("parentbased_").unwrap_or(&sampler);
        if !SAMPLERS.contains(&kind) {
            return Some(format!("OTEL_TRACES_SAMPLER={sampler:?} is not supported; using parentbased_always_on"));
        }
        let ratio = self.get("OTEL_TRACES_SAMPLER_ARG").filter(|_| kind == "traceidratio")?;
        let is_valid = ratio.parse::<f64>().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio));
        (!is_valid).then(|| format!("OTEL_TRACES_SAMPLER_ARG={ratio:?} is not a number from 0 to 1"))
    }
}

impl TraceSettings {
    /// `configured` precedes the endpoint variables, but `OTEL_SDK_DISABLED` and `OTEL_TRACES_EXPORTER` precede it.
    pub fn resolve(configured: Option<&OtlpEndpoint>, variable: impl Fn(&str) -> Option<String>) -> Self {
        let variables = Variables(variable);
        let exporters = variables.get("OTEL_TRACES_EXPORTER").unwrap_or_default().to_ascii_lowercase();
        let exporters: Vec<&str> = exporters.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
        let is_disabled = variables.get("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if is_disabled || exporters.contains(&"none") {
            return TraceSettings::default();
        }
        let unsupported = exporters.iter().filter(|name| **name != "otlp");
        let mut warnings: Vec<String> = unsupported
            .map(|name| format!("OTEL_TRACES_EXPORTER: {name:?} is not supported; use otlp or none"))
            .collect();
        let mut endpoint = configured.cloned().or_else(|| {
            variables.endpoint(exporters.contains(&"otlp")).map_err(|warning| warnings.push(warning)).ok()?
        });
        if endpoint.is_some() {
            if let Some((name, protocol)) = variables.exporter("PROTOCOL").filter(|(_, protocol)| protocol != "grpc") {
                // An endpoint from the same variables would be a port for that other protocol.
                endpoint = configured.cloned();
                let effect = if endpoint.is_some() { "using grpc" } else { "traces are off until it is grpc" };
                warnings.push(format!("{name}={protocol:?} is not supported; {effect}"));
            }
            warnings.extend(variables.sampler_warning());
        }
        TraceSettings {
            endpoint,
            certificate: variables.exporter("CERTIFICATE").map(|(_, path)| path.into()),
            warnings,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves `NAME=value` pairs, where `*` stands for `OTEL_EXPORTER_OTLP`. Returns the endpoint and the warnings.
    fn resolve(configured: Option<&str>, variables: &str) -> (Option<String>, String) {
        let variables = variables.replace('*', "OTEL_EXPORTER_OTLP");
        let variable = |name: &str| {
            variables.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
        };
        let configured: Option<OtlpEndpoint> = configured.map(|text| text.parse().expect("an endpoint"));
        let settings = TraceSettings::resolve(configured.as_ref(), variable);
        (settings.endpoint.map(|endpoint| endpoint.to_string()), settings.warnings.join("; "))
    }

    #[test]
    fn the_most_specific_setting_selects_the_collector() {
        for (configured, variables, expected) in [
            (None, "", None),
            (None, "*_ENDPOINT= *_PROTOCOL=http/json", None),
            (None, "OTEL_TRACES_EXPORTER=otlp", Some(ENDPOINT_DEFAULT)),
            (None, "*_ENDPOINT=http://a:1 *_PROTOCOL=grpc", Some("http://a:1")),
            (None, "*_ENDPOINT=http://a:1 *_TRACES_ENDPOINT=http://b:1", Some("http://b:1")),
            (None, "*_ENDPOINT=http://a:1 *_PROTOCOL=http/json *_TRACES_PROTOCOL=grpc", Some("http://a:1")),
            (None, "*_ENDPOINT=a:1", Some("https://a:1")),
            (None, "*_ENDPOINT=a:1 *_INSECURE=true", Some("http://a:1")),
            (Some("http://c:1"), "*_TRACES_ENDPOINT=http://b:1 OTEL_SDK_DISABLED=false", Some("http://c:1")),
            (Some("http://c:1"), "OTEL_SDK_DISABLED=TRUE", None),
            (Some("http://c:1"), "OTEL_TRACES_EXPORTER=none", None),
        ] {
            assert_eq!(resolve(configured, variables), (expected.map(str::to_owned), String::new()), "{variables}");
        }
    }

    #[test]
    fn an_unusable_value_is_named_in_a_warning() {
        let configured = Some("http://c:1");
        for (configured, variables, value) in [
            (None, "*_ENDPOINT=ftp://a:1", "ftp://a:1"),
            (None, "*_ENDPOINT=http://a:4318 *_PROTOCOL=http/protobuf", "http/protobuf"),
            (configured, "*_TRACES_PROTOCOL=http/json", "http/json"),
            (configured, "OTEL_TRACES_EXPORTER=otlp,zipkin", "zipkin"),
            (configured, "OTEL_TRACES_SAMPLER=xray", "xray"),
            (configured, "OTEL_TRACES_SAMPLER=parentbased_traceidratio OTEL_TRACES_SAMPLER_ARG=10%", "10%"),
        ] {
            let (endpoint, warnings) = resolve(configured, variables);
            assert_eq!(endpoint.as_deref(), configured, "{variables}");
            assert!(warnings.contains(value), "{variables}: {warnings}");
        }
    }
}
