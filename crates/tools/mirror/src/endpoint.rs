//! A client of AWS's JSON protocol, for Kinesis and DynamoDB.

use crate::login::{Keys, LoginSource};
use crate::record::millis;
use crate::retry::{CallError, Kind, Retry};
use anabranch_client::ClientConfig;
use anabranch_https::{
    BodyError, HttpsClient, HttpsOptions, Incoming, Proxies, RootCertStore, add_system_roots, read_roots,
};
use anabranch_runtime::Progress;
use anyhow::Context;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use http::{HeaderMap, HeaderValue, Response, Uri};
use hyper::body::Body;
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::HashSet;
use std::time::{Duration, Instant, SystemTime};

/// 10 MiB of data in base64, and the other members of 10,000 records.
pub(crate) const RESPONSE_BYTES_MAX: usize = 20 << 20;
pub(crate) const TOO_LARGE: &str = "response too large";
const CONNECTION_BUFFER_BYTES: usize = 64 << 10;
/// Short, because a put on a connection that the server is closing has an unknown outcome.
const IDLE_TIME: Duration = Duration::from_secs(4);
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Leaves a frozen node sooner. A node recognises a resent put, so an early retry costs only time.
const NODE_SILENCE_MAX: Duration = Duration::from_secs(8);
/// For this long after a timeout, calls to a node get [`SILENCE_MAX`]. A slow call would otherwise never complete.
const PATIENT_TIME: Duration = Duration::from_secs(10);
/// The `Date` header has whole seconds, so a smaller difference between the clocks cannot be measured.
const SKEW_MS_MIN: i64 = 2000;
/// A node returns this header if the request has it.
const IDENTIFY: &str = "anabranch-identify";

pub(crate) struct Api {
    pub name: &'static str,
    pub prefix: &'static str,
    pub content_type: &'static str,
}

const KINESIS: Api = Api { name: "kinesis", prefix: "Kinesis_20131202", content_type: "application/x-amz-json-1.1" };
const DYNAMODB: Api = Api { name: "dynamodb", prefix: "DynamoDB_20120810", content_type: "application/x-amz-json-1.0" };

#[derive(Clone)]
pub struct EndpointConfig {
    /// `source` or `target`, as in the names of the flags.
    pub side: &'static str,
    pub client: ClientConfig,
    /// Replaces the credentials of `client`.
    pub login: Option<LoginSource>,
    /// Whether to follow the proxy variables.
    pub uses_proxy: bool,
    /// How long a failing call is retried.
    pub retry_time: Duration,
}

impl EndpointConfig {
    /// The region in the host name, if that is one of Kinesis at AWS.
    pub fn aws_region(&self) -> Option<String> {
        let host = self.client.endpoints.first()?.parse::<Uri>().ok()?.host()?.to_lowercase();
        let domains = [".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".api.aws"];
        let prefix = domains.iter().find_map(|domain| host.strip_suffix(domain))?;
        let mut labels = prefix.strip_suffix(".vpce").unwrap_or(prefix).rsplit('.');
        let region = labels.next()?;
        labels.next()?.starts_with("kinesis").then(|| region.to_owned())
    }

    pub(crate) fn proxies(&self) -> Proxies {
        if self.uses_proxy { Proxies::from_env() } else { Proxies::default() }
    }

    /// AWS has a host for each service, where a node serves all of them.
    fn aws_url(&self, service: &str) -> Option<String> {
        let region = self.aws_region()?;
        let domain = match region.split('-').next() {
            Some("cn") => "amazonaws.com.cn",
            Some("eusc") => "amazonaws.eu",
            _ => "amazonaws.com",
        };
        Some(format!("https://{service}.{region}.{domain}"))
    }
}

pub struct Endpoint {
    pub(crate) config: EndpointConfig,
    pub(crate) api: &'static Api,
    pub(crate) http: HttpsClient,
    pub(crate) keys: Keys,
    pub(crate) sts: Option<Uri>,
    pub(crate) has_responded: Cell<bool>,
    pub(crate) has_succeeded: Cell<bool>,
    pub(crate) is_anabranch: Cell<bool>,
    pub(crate) warned: Cell<Option<Instant>>,
    /// The operations that have succeeded.
    permitted: RefCell<HashSet<String>>,
    urls: Vec<Uri>,
    current: Cell<usize>,
    timed_out_at: Cell<Option<Instant>>,
    skew_ms: Cell<i64>,
}

impl Endpoint {
    /// Validates the settings. It does not connect.
    pub fn new(config: EndpointConfig) -> anyhow::Result<Self> {
        anabranch_client::Client::new(config.client.clone()).with_context(|| format!("invalid {}", config.side))?;
        let urls = config.client.endpoints.iter().map(|url| url.parse()).collect::<Result<Vec<Uri>, _>>()?;
        Ok(Endpoint {
            api: &KINESIS,
            http: https_client(&config.client, config.proxies())?,
            keys: Keys::default(),
            sts: config.aws_url("sts").map(|url| url.parse::<Uri>()).transpose()?,
            has_responded: Cell::new(false),
            has_succeeded: Cell::new(false),
            is_anabranch: Cell::new(false),
            warned: Cell::new(None),
            permitted: RefCell::default(),
            urls,
            current: Cell::new(0),
            timed_out_at: Cell::new(None),
            skew_ms: Cell::new(0),
            config,
        })
    }

    pub(crate) fn dynamodb(&self, url: Option<String>) -> anyhow::Result<Self> {
        let mut config = self.config.clone();
        if let Some(url) = url.or_else(|| config.aws_url(DYNAMODB.name)) {
            config.client.endpoints = vec![url];
        }
        Ok(Endpoint { api: &DYNAMODB, sts: self.sts.clone(), ..Endpoint::new(config)? })
    }

    pub(crate) fn url(&self) -> &Uri {
        &self.urls[self.current.get() % self.urls.len()]
    }

    /// The server's time.
    pub(crate) fn now_ms(&self) -> u64 {
        millis(SystemTime::now()).saturating_add_signed(self.skew_ms.get())
    }

    /// Retries, so the operation must be safe to repeat.
    pub(crate) fn call<'a>(
        &'a self,
        operation: &'a str,
        request: &'a Value,
    ) -> LocalBoxFuture<'a, anyhow::Result<Value>> {
        Box::pin(async move {
            let mut retry = Retry::new(self, operation);
            loop {
                match self.attempt(operation, request.to_string().into(), None).await {
                    Ok(response) => return Ok(response),
                    Err(error) => retry.pause(error).await?,
                }
            }
        })
    }

    pub(crate) async fn attempt<T: DeserializeOwned>(
        &self,
        operation: &str,
        body: Bytes,
        invocation: Option<&str>,
    ) -> Result<T, CallError> {
        let (head, body) = self.send(operation, body, invocation).await?.into_parts();
        let attempt = body.attempt;
        let body = body.read(self).await?;
        let member = required_member(operation);
        let is_complete = member.is_none_or(|name| body.windows(name.len()).any(|window| window == name));
        let parsed = serde_json::from_slice(if body.is_empty() { &b"{}"[..] } else { &body[..] });
        let Some(response) = parsed.ok().filter(|_| is_complete) else {
            return Err(self.note_failure(attempt, CallError::not_of_api(head.status.as_u16(), &body)));
        };
        if member.is_some() {
            self.has_succeeded.set(true);
            self.is_anabranch.set(head.headers.contains_key(IDENTIFY));
        }
        Ok(response)
    }

    /// Returns a successful response with its body unread. After a failure, later calls use the next URL.
    pub(crate) async fn send(
        &self,
        operation: &str,
        body: Bytes,
        invocation: Option<&str>,
    ) -> Result<Response<ResponseBody>, CallError> {
        let is_patient = self.timed_out_at.get().is_some_and(|at| at.elapsed() < PATIENT_TIME);
        let silence_max = if self.is_anabranch.get() && !is_patient { NODE_SILENCE_MAX } else { SILENCE_MAX };
        let attempt = Attempt { url: self.current.get(), began: Instant::now(), silence_max };

        // Boxed, because every shard's task would otherwise reserve its size.
        let exchange = Box::pin(self.exchange(operation, body, invocation, silence_max));
        let response = exchange.await.map_err(|error| self.note_failure(attempt, error))?;
        Ok(response.map(|incoming| ResponseBody { incoming, attempt }))
    }

    fn note_failure(&self, attempt: Attempt, mut error: CallError) -> CallError {
        if error.kind == Kind::Unknown {
            self.current.set(self.current.get().max(attempt.url + 1));
            if attempt.began.elapsed() >= attempt.silence_max {
                self.timed_out_at.set(Some(Instant::now()));
            }
        } else if error.needs_credentials() {
            self.keys.reject();
            // Only a new process can get other variables.
            if self.config.login.is_none() {
                error.kind = Kind::Rejected;
            }
        }
        error
    }

    /// A following mirror outlasts the loss of a permission. One that it has never had is a mistake in its setup.
    fn awaits_permission(&self, operation: &str, error: &CallError) -> bool {
        let is_following = self.config.retry_time == Duration::MAX;
        is_following && error.code == "AccessDeniedException" && self.permitted.borrow().contains(operation)
    }

    async fn exchange(
        &self,
        operation: &str,
        body: Bytes,
        invocation: Option<&str>,
        silence_max: Duration,
    ) -> Result<Response<Incoming>, CallError> {
        let mut request = self.signed(operation, body).await?;
        request.headers_mut().insert(IDENTIFY, HeaderValue::from_static("1"));
        if let Some(id) = invocation {
            request.headers_mut().insert("amz-sdk-invocation-id", HeaderValue::try_from(id).expect("it is a hash"));
        }

        let sent = SystemTime::now();
        let progress = Progress::new(silence_max);
        let request = request.map(|body| progress.upload(&[body]));
        let response = progress.limit(self.http.send(request)).await.map_err(CallError::lost)?;
        let (head, body) = response.map_err(CallError::lost)?.into_parts();
        self.has_responded.set(true);

        if !head.status.is_success() {
            let mut error = CallError::of_response(head.status.as_u16(), &read_body(body, silence_max).await?);
            if self.awaits_permission(operation, &error) {
                error.kind = Kind::Blocked;
            }
            return Err(error);
        }

        if !self.permitted.borrow().contains(operation) {
            self.permitted.borrow_mut().insert(operation.to_owned());
        }
        self.skew_ms.set(skew_ms(&head.headers, sent).unwrap_or(0));
        Ok(Response::from_parts(head, body))
    }
}

/// A maintenance page with status 200 must not pass for a stream without shards or without an owner.
fn required_member(operation: &str) -> Option<&'static [u8]> {
    Some(match operation {
        "DescribeStreamSummary" => br#""StreamDescriptionSummary""#,
        "ListShards" => br#""Shards""#,
        "ListTagsForStream" => br#""Tags""#,
        "GetShardIterator" => br#""ShardIterator""#,
        "PutRecords" => br#""Records""#,
        "Scan" => br#""Items""#,
        _ => return None,
    })
}

fn skew_ms(headers: &HeaderMap, sent: SystemTime) -> Option<i64> {
    let date = millis(httpdate::parse_http_date(headers.get("date")?.to_str().ok()?).ok()?);
    let nearest = date.max(millis(sent)).min(millis(SystemTime::now()));
    Some(date as i64 - nearest as i64).filter(|skew| skew.abs() >= SKEW_MS_MIN)
}

fn https_client(config: &ClientConfig, proxies: Proxies) -> anyhow::Result<HttpsClient> {
    let mut roots = RootCertStore::empty();
    if config.endpoints.iter().any(|url| !url.starts_with("http://")) {
        if let Some(path) = &config.ca_file {
            roots = read_roots(path).with_context(|| format!("cannot use {}", path.display()))?;
        }
        add_system_roots(&mut roots);
    }
    let options = HttpsOptions {
        requires_tls: false,
        server_name: config.tls_server_name.clone().map(ServerName::try_from).transpose()?,
        ca_file: config.ca_file.clone(),
        connect_timeout: Some(config.connect_timeout),
        idle_time: Some(IDLE_TIME),
        buffer_bytes_max: Some(CONNECTION_BUFFER_BYTES),
    };
    Ok(HttpsClient::with_proxies(roots, options, proxies))
}

#[derive(Clone, Copy)]
struct Attempt {
    url: usize,
    began: Instant,
    silence_max: Duration,
}

/// After a failure of its connection, later calls use the next URL.
pub(crate) struct ResponseBody {
    incoming: Incoming,
    attempt: Attempt,
}

impl ResponseBody {
    pub fn length(&self) -> Option<u64> {
        self.incoming.size_hint().exact()
    }

    pub async fn read(self, endpoint: &Endpoint) -> Result<Bytes, CallError> {
        let body = read_body(self.incoming, self.attempt.silence_max).await;
        body.map_err(|error| endpoint.note_failure(self.attempt, error))
    }

    /// `None` at the end of the body. A node's subscription has an event every five seconds.
    pub async fn next_chunk(&mut self, endpoint: &Endpoint) -> Result<Option<Bytes>, CallError> {
        let silence_max = if endpoint.is_anabranch.get() { 2 * NODE_SILENCE_MAX } else { SILENCE_MAX };
        let chunk = anabranch_https::next_chunk(&mut self.incoming, Some(silence_max)).await;
        chunk.map_err(|error| endpoint.note_failure(self.attempt, CallError::lost(error)))
    }
}

pub(crate) async fn read_body(body: Incoming, silence_max: Duration) -> Result<Bytes, CallError> {
    anabranch_https::read_body(body, RESPONSE_BYTES_MAX, Some(silence_max)).await.map_err(|error| match error {
        BodyError::TooLarge(_) => CallError::new(400, TOO_LARGE, "it exceeds 20 MiB"),
        error => CallError::lost(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_of_kinesis_at_aws_implies_the_hosts_of_other_services() {
        for (host, sts) in [
            ("kinesis.eu-west-1.amazonaws.com", Some("https://sts.eu-west-1.amazonaws.com")),
            ("vpce-1.kinesis.us-east-2.vpce.amazonaws.com", Some("https://sts.us-east-2.amazonaws.com")),
            ("kinesis.cn-north-1.amazonaws.com.cn", Some("https://sts.cn-north-1.amazonaws.com.cn")),
            ("kinesis.eusc-de-east-1.amazonaws.eu", Some("https://sts.eusc-de-east-1.amazonaws.eu")),
            ("vpce-1.kinesis.cn-north-1.vpce.amazonaws.com.cn", Some("https://sts.cn-north-1.amazonaws.com.cn")),
            ("kinesis-1.elb.eu-west-1.amazonaws.com", None),
            ("kinesis.eu-west-1.example.com", None),
        ] {
            let client = ClientConfig::new([format!("https://{host}")]);
            let config =
                EndpointConfig { side: "source", client, login: None, uses_proxy: false, retry_time: SILENCE_MAX };
            assert_eq!(config.aws_url("sts").as_deref(), sts);
        }
    }
}
