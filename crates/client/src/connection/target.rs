//! An endpoint with its HTTP/2 and TLS settings.

use super::lookup::Lookup;
use super::socket::PING_INTERVAL;
use crate::error::root_cause;
use crate::{ClientConfig, Error, ErrorKind};
use anabranch_types::read_small;
use http::Uri;
use std::path::Path;
use std::time::Duration;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

/// A ping can queue behind megabytes of records, so [`socket`] detects a frozen node instead.
const PING_TIMEOUT: Duration = Duration::from_secs(3600);
/// Larger than the windows of all calls together, so that a call that is not read never stalls another.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// A server writes each frame with its own system call, and the default is 16 KiB.
const FRAME_BYTES_MAX: u32 = 512 << 10;
const CA_FILE_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Clone)]
pub(crate) struct Target {
    endpoint: Endpoint,
    /// The text of the CA file that `endpoint` trusts.
    authorities: Option<String>,
    pub(super) lookup: Lookup,
}

impl Target {
    pub fn new(url: &str, config: &ClientConfig) -> Result<Self, Error> {
        let plain = endpoint(url, config)?;
        let lookup = Lookup::new(plain.uri().host().unwrap_or_default());
        if plain.uri().scheme_str() == Some("http") {
            return Ok(Target { endpoint: plain, authorities: None, lookup });
        }

        let authorities = config.ca_file.as_deref().map(read_authorities).transpose()?;
        let endpoint = with_tls(plain, authorities.as_deref(), config).map_err(|error| {
            Error::new(ErrorKind::Config, format!("cannot set up TLS for {url}: {}", root_cause(&error)))
        })?;
        Ok(Target { endpoint, authorities, lookup })
    }

    /// Trusts the present CA file, or the first one while the present one is invalid.
    pub fn endpoint(&self, config: &ClientConfig) -> Endpoint {
        self.with_changed_authorities(config).unwrap_or_else(|| self.endpoint.clone())
    }

    fn with_changed_authorities(&self, config: &ClientConfig) -> Option<Endpoint> {
        let first = self.authorities.as_ref()?;
        // A pipe can be read only once.
        let path = config.ca_file.as_deref().filter(|path| path.is_file())?;
        let present = read_authorities(path).ok().filter(|present| present != first)?;
        with_tls(self.endpoint.clone(), Some(&present), config).ok()
    }
}

/// Checks `url` and applies the settings to it.
fn endpoint(url: &str, config: &ClientConfig) -> Result<Endpoint, Error> {
    let is_valid = |uri: &Uri| {
        let host = uri.host().unwrap_or_default();
        let authority = uri.authority().map_or("", |part| part.as_str());
        matches!(uri.scheme_str(), Some("http" | "https"))
            && !host.is_empty()
            && (authority == host || (uri.port().is_some() && !authority.contains('@')))
            && uri.path() == "/"
            && uri.query().is_none()
    };
    let uri = url.trim().parse().ok().filter(is_valid).ok_or_else(|| {
        Error::new(ErrorKind::Config, format!("the endpoint {url:?} is not http://HOST:PORT or https://HOST:PORT"))
    })?;
    let endpoint = Endpoint::from(uri)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_stream_window_size(config.window_bytes.clamp(1 << 16, CONNECTION_WINDOW_BYTES))
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    Ok(endpoint)
}

fn with_tls(
    endpoint: Endpoint,
    authorities: Option<&str>,
    config: &ClientConfig,
) -> Result<Endpoint, tonic::transport::Error> {
    let host = endpoint.uri().host().unwrap_or_default().trim_matches(['[', ']']);
    let name = config.tls_server_name.as_deref().unwrap_or(host);
    let tls = ClientTlsConfig::new().domain_name(name).ca_certificates(authorities.map(Certificate::from_pem));
    match endpoint.clone().tls_config(tls.clone().with_native_roots()) {
        // A small container has no system roots.
        Err(_) if authorities.is_some() => endpoint.tls_config(tls),
        result => result,
    }
}

fn read_authorities(path: &Path) -> Result<String, Error> {
    let invalid = |cause: &str| Error::new(ErrorKind::Config, format!("the CA file {}: {cause}", path.display()));
    let read = std::fs::File::open(path).and_then(|file| read_small(file, CA_FILE_BYTES_MAX));
    let pem = read.map_err(|error| invalid(&error.to_string()))?;
    let pem = String::from_utf8_lossy(&pem).replace(anabranch_types::BOM, "");
    if !pem.contains("-----BEGIN CERTIFICATE-----") {
        return Err(invalid("it contains no certificate in PEM format, saved as ASCII or UTF-8"));
    }
    Ok(pem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_scheme_a_host_and_a_port() {
        let config = ClientConfig::new([""]);
        for url in ["http://broker:4567", "http://broker", " http://[::1]:4567/"] {
            assert!(endpoint(url, &config).is_ok(), "{url}");
        }
        for url in
            ["", "broker:4567", "ftp://a", "http://", "http://a:x", "http://a:70000", "http://u@a:1", "http://a/b"]
        {
            assert_eq!(endpoint(url, &config).err().map(|error| error.kind()), Some(ErrorKind::Config), "{url}");
        }
    }
}
