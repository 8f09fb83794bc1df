//! Where a client connects, and as whom.

use crate::{Credentials, Error};
use std::path::PathBuf;
use std::time::Duration;

/// Domains of AWS's service endpoints.
const AWS_DOMAINS: [&str; 4] = [".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".api.aws"];

/// The settings of a [`Client`](crate::Client).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ClientConfig {
    /// The URLs of nodes or load balancers, such as `https://broker:4568`. The client uses the first that works.
    pub endpoints: Vec<String>,
    /// Without credentials, calls are not signed. Only `anabranch dev` accepts those.
    pub credentials: Option<Credentials>,
    /// The region that signatures name. Default: `us-east-1`.
    pub region: String,
    /// A PEM file of certificate authorities to trust in addition to the system's. Each new connection reads it again.
    pub ca_file: Option<PathBuf>,
    /// The name that the servers' certificates must have, instead of each endpoint's host.
    pub tls_server_name: Option<String>,
    /// How long one attempt to connect may take, once its host is resolved. Default: 5 s.
    pub connect_timeout: Duration,
    /// How long [`Client::call`](crate::Client::call) retries. Default: 15 s.
    pub retry_timeout: Duration,
    /// How many bytes the server may send ahead in each call. Default: 512 KiB.
    pub window_bytes: u32,
}

impl ClientConfig {
    /// The defaults, without credentials. It reads no environment variable.
    pub fn new(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Self {
        ClientConfig {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            credentials: None,
            region: "us-east-1".to_owned(),
            ca_file: None,
            tls_server_name: None,
            connect_timeout: Duration::from_secs(5),
            retry_timeout: Duration::from_secs(15),
            window_bytes: 512 << 10,
        }
    }

    /// Like [`new`](Self::new), with these settings from the environment. It never queries a metadata service.
    ///
    /// | setting | variables |
    /// |---|---|
    /// | `credentials` | those of [`Credentials::from_env`] |
    /// | `region` | `AWS_REGION`, or else `AWS_DEFAULT_REGION` |
    /// | `ca_file` | `ANABRANCH_CA_FILE`, or else `AWS_CA_BUNDLE` |
    /// | `tls_server_name` | `ANABRANCH_TLS_SERVER_NAME` |
    ///
    /// # Errors
    /// If only half of the credentials is set.
    pub fn from_env(endpoints: impl IntoIterator<Item = impl Into<String>>) -> Result<Self, Error> {
        let defaults = ClientConfig::new(endpoints);
        Ok(ClientConfig {
            credentials: Credentials::from_env()?,
            region: variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")).unwrap_or(defaults.region),
            ca_file: variable("ANABRANCH_CA_FILE").or_else(|| variable("AWS_CA_BUNDLE")).map(PathBuf::from),
            tls_server_name: variable("ANABRANCH_TLS_SERVER_NAME"),
            ..defaults
        })
    }
}

/// Turns an endpoint from the configuration of one of AWS's clients into a URL. A bare host means HTTPS.
///
/// # Errors
/// A message that names `setting`, if `text` is not a URL, or points to Kinesis itself or the instance metadata address.
pub fn node_url(setting: &str, text: &str) -> Result<String, String> {
    let text = text.trim();
    let url = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
    let uri = url.parse::<http::Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    let Some(host) = uri.as_ref().and_then(http::Uri::host).map(|host| host.trim_end_matches('.').to_lowercase())
    else {
        return Err(format!("{setting} must be a URL such as http://127.0.0.1:4567, not {text:?}"));
    };
    // Nodes may run on EC2 or behind its load balancers, so only the Kinesis service itself is rejected.
    let is_service = host.split('.').any(|label| label.starts_with("kinesis")) && !host.contains(".elb.");
    if (is_service && AWS_DOMAINS.iter().any(|domain| host.ends_with(domain))) || host == "169.254.169.254" {
        return Err(format!("{setting} {text:?} belongs to AWS; set it or --endpoint to the URL of a node"));
    }
    Ok(url)
}

/// An empty variable counts as unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}
