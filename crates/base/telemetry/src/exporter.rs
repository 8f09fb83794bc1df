//! Sends batches of spans to the collector, over gRPC or HTTP.

use crate::trace_settings::{ClientIdentity, Collector, Protocol};
use http::{HeaderName, HeaderValue};
use opentelemetry_otlp::tonic_types::metadata::MetadataMap;
use opentelemetry_otlp::tonic_types::transport::{Certificate, ClientTlsConfig, Identity};
use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{self, SpanData};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// Runs each export as a task. The SDK calls it on a thread without a runtime, which an HTTP client and a timer need.
#[derive(Debug)]
pub(crate) struct Exporter {
    otlp: Arc<SpanExporter>,
    runtime: Handle,
    timeout: Duration,
}

impl Exporter {
    /// Creates the exporter in the current runtime. It connects when it first has something to send.
    ///
    /// # Errors
    /// The reason, such as a file with an invalid certificate.
    pub fn new(collector: &Collector) -> Result<Self, String> {
        let runtime = Handle::try_current().map_err(|error| error.to_string())?;
        let ca_file = collector.ca_file.as_ref().filter(|_| collector.endpoint.is_encrypted());
        let read = |path| std::fs::read(path).map_err(|error| format!("{path:?}: {error}"));
        let cas = ca_file.map(read).transpose()?;

        let otlp = match collector.protocol {
            Protocol::Grpc => over_grpc(collector, cas),
            Protocol::Http => over_http(collector, http_client(collector, cas).map_err(|error| causes(&error))?),
        };
        let otlp = otlp.map_err(|error| error.to_string())?;
        Ok(Exporter { otlp: Arc::new(otlp), runtime, timeout: collector.timeout })
    }
}

fn over_grpc(collector: &Collector, cas: Option<Vec<u8>>) -> Result<SpanExporter, ExporterBuildError> {
    let header =
        |(name, value): &(String, String)| Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?));
    let mut builder = SpanExporter::builder()
        .with_tonic()
        .with_endpoint(collector.endpoint.as_str())
        .with_metadata(MetadataMap::from_headers(collector.headers.iter().filter_map(header).collect()))
        .with_timeout(collector.timeout);
    if let Some(compression) = collector.compression {
        builder = builder.with_compression(compression);
    }
    if collector.endpoint.is_encrypted() {
        let mut tls = match cas {
            Some(pem) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem)),
            None => ClientTlsConfig::new().with_native_roots(),
        };
        if let Some(ClientIdentity { certificate, key }) = &collector.identity {
            tls = tls.identity(Identity::from_pem(certificate, key));
        }
        builder = builder.with_tls_config(tls);
    }
    builder.build()
}

fn over_http(collector: &Collector, client: reqwest::Client) -> Result<SpanExporter, ExporterBuildError> {
    // The builder decodes the values again.
    let header = |(name, value): &(String, String)| (name.clone(), value.replace('%', "%25"));
    let mut builder = SpanExporter::builder()
        .with_http()
        .with_protocol(opentelemetry_otlp::Protocol::HttpBinary)
        .with_http_client(client)
        .with_headers(collector.headers.iter().map(header).collect())
        .with_endpoint(collector.endpoint.as_str())
        .with_timeout(collector.timeout);
    if let Some(compression) = collector.compression {
        builder = builder.with_compression(compression);
    }
    builder.build()
}

/// Like the gRPC exporter, it ignores the proxy variables.
fn http_client(collector: &Collector, cas: Option<Vec<u8>>) -> reqwest::Result<reqwest::Client> {
    let mut builder = reqwest::Client::builder().no_proxy();
    // Plain HTTP must also work on a machine without trusted certificates.
    if cas.is_some() || !collector.endpoint.is_encrypted() {
        builder = builder.tls_certs_only(reqwest::Certificate::from_pem_bundle(&cas.unwrap_or_default())?);
    }
    if let Some(ClientIdentity { certificate, key }) = &collector.identity {
        builder = builder.identity(reqwest::Identity::from_pem(&[certificate, &b"\n"[..], key].concat())?);
    }
    builder.build()
}

fn causes(error: &dyn Error) -> String {
    let causes: Vec<_> = std::iter::successors(Some(error), |&error| error.source()).map(ToString::to_string).collect();
    causes.join(": ")
}

impl trace::SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let otlp = Arc::clone(&self.otlp);
        let timeout = self.timeout;
        let export = self.runtime.spawn(async move { tokio::time::timeout(timeout, otlp.export(batch)).await });
        match export.await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(OTelSdkError::Timeout(timeout)),
            Err(error) => Err(OTelSdkError::InternalFailure(error.to_string())),
        }
    }

    fn set_resource(&mut self, resource: &Resource) {
        Arc::get_mut(&mut self.otlp).expect("the SDK sets the resource before any export").set_resource(resource);
    }
}
