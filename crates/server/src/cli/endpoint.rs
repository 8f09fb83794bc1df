//! The node that a command connects to.

use clap::Args;
use std::ffi::OsString;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

/// A node's URL, and the CAs to trust for it.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct Endpoint {
    /// URL of the node to connect to, with http:// or https://.
    #[arg(long = "endpoint", env = "ANABRANCH_ENDPOINT", value_name = "URL", default_value = "http://127.0.0.1:4567")]
    url: Url,
    /// PEM file with CAs to trust for https://, in addition to the system's [default: $AWS_CA_BUNDLE].
    #[arg(long, env = "ANABRANCH_CA_FILE", value_name = "FILE")]
    ca_file: Option<OsString>,
}

/// A URL of the form `http://HOST:PORT` or `https://HOST[:PORT]`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Url {
    is_tls: bool,
    host: Box<str>,
}

/// The text is not a valid endpoint URL.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("an endpoint must have the form http://HOST:PORT or https://HOST[:PORT] (got {0:?})")]
pub struct InvalidEndpoint(String);

impl Endpoint {
    /// Returns the host and the port, if one was given, for the `host` header.
    pub fn host(&self) -> &str {
        &self.url.host
    }

    /// Whether the URL is `https://`.
    pub fn is_tls(&self) -> bool {
        self.url.is_tls
    }

    /// The file with additional CAs. An empty value counts as not set.
    pub fn ca_file(&self) -> Option<PathBuf> {
        let candidates = [self.ca_file.clone(), std::env::var_os("AWS_CA_BUNDLE")];
        candidates.into_iter().flatten().find(|path| !path.is_empty()).map(PathBuf::from)
    }
}

impl FromStr for Url {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let is_tls = text.starts_with("https://");
        let host =
            text.strip_prefix(if is_tls { "https://" } else { "http://" }).map(|rest| rest.trim_end_matches('/'));
        let host = host.filter(|host| {
            host.parse::<http::uri::Authority>().is_ok_and(|parsed| {
                let has_port = parsed.port_u16().is_some() || (is_tls && parsed.host() == *host);
                has_port && !parsed.host().is_empty() && !host.contains('@')
            })
        });
        match host {
            Some(host) => Ok(Url { is_tls, host: host.into() }),
            None => Err(InvalidEndpoint(text.chars().take(200).collect())),
        }
    }
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        Ok(Endpoint { url: text.parse()?, ca_file: None })
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Endpoint { url: Url { is_tls: false, host: address.to_string().into() }, ca_file: None }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.url.is_tls { "https" } else { "http" }, self.url.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_make_an_endpoint() {
        for text in
            ["http://127.0.0.1:4567", "http://[::1]:4567", "http://node-1.example:80/", "https://a:1", "https://a"]
        {
            let endpoint: Endpoint = text.parse().expect(text);
            assert_eq!(endpoint.to_string(), text.trim_end_matches('/'));
        }
    }

    #[test]
    fn other_urls_are_rejected() {
        for text in [
            "",
            "127.0.0.1:4567",
            "https://a:b",
            "https://u@a",
            "http://a",
            "http://:1",
            "http://a:b",
            "http://a:1/x",
            "http://a b:1",
        ] {
            assert_eq!(text.parse::<Endpoint>(), Err(InvalidEndpoint(text.to_owned())));
        }
    }
}
