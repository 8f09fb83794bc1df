//! Serves a fake stream over HTTP on a free port. Some calls are throttled, fail or lose their responses.

use crate::kinesis::{Kinesis, THROTTLED, Vendor};
use anabranch_client::ClientConfig;
use anabranch_mirror::{Endpoint, EndpointConfig, Stream};
use anyhow::bail;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::json;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::TcpListener;
use tokio::sync::watch;

const WRITES: [&str; 5] = ["CreateStream", "AddTagsToStream", "SplitShard", "MergeShards", "PutRecords"];
const INTERNAL: &str = "InternalFailure";

pub struct Server {
    address: SocketAddr,
    kinesis: Mutex<Kinesis>,
    writes: watch::Sender<u64>,
}

impl Server {
    /// The server ends with the runtime.
    pub async fn start(kinesis: Kinesis) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = Arc::new(Server { address, kinesis: Mutex::new(kinesis), writes: watch::Sender::new(0) });
        tokio::spawn(Arc::clone(&server).accept(listener));
        server
    }

    pub fn kinesis(&self) -> MutexGuard<'_, Kinesis> {
        self.kinesis.lock().unwrap()
    }

    pub fn client(&self, side: &'static str) -> Stream {
        let client = ClientConfig::new([format!("http://{}", self.address)]);
        let config = EndpointConfig { side, client, login: None, uses_proxy: false, retry_time: Duration::MAX };
        Stream::new(Endpoint::new(config).unwrap(), side.to_owned())
    }

    /// Returns once `count` more writes have taken effect, before the client has the last response.
    pub async fn wait_for_writes(&self, count: u64) {
        let goal = *self.writes.borrow() + count;
        self.writes.subscribe().wait_for(|writes| *writes >= goal).await.unwrap();
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            socket.set_nodelay(true).unwrap();
            let server = Arc::clone(&self);
            let service = service_fn(move |request| Arc::clone(&server).respond(request));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
        }
    }

    /// An error closes the connection.
    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> anyhow::Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let header = |name: &str| head.headers.get(name).map(|value| value.to_str().unwrap());
        let operation = header("x-amz-target").unwrap().strip_prefix("Kinesis_20131202.").unwrap();
        let mut kinesis = self.kinesis();
        let is_maintenance =
            operation != "DescribeStreamSummary" && !WRITES.contains(&operation) && kinesis.below(40) == 0;
        if is_maintenance {
            let pages = [(404, "no route"), (200, "<h1>Back soon</h1>"), (200, "{}"), (302, "")];
            let (status, page): (u16, &str) = pages[kinesis.below(4) as usize];
            return Ok(Response::builder().status(status).body(Full::new(Bytes::from(page)))?);
        }
        let mut outcome = match kinesis.below(30) {
            0 => Err(THROTTLED),
            1 => Err(INTERNAL),
            _ => kinesis.call(operation, &serde_json::from_slice(&body)?, header("amz-sdk-invocation-id")),
        };
        let is_write = WRITES.contains(&operation);
        if is_write && outcome.is_ok() {
            self.writes.send_modify(|writes| *writes += 1);
        }
        match kinesis.below(if is_write { 12 } else { 60 }) {
            0 => outcome = Err(INTERNAL),
            // This is a run's first call, and the mirror gives up on an endpoint that has never responded.
            1 if operation != "DescribeStreamSummary" => bail!("the response is lost"),
            _ => {}
        }
        let status: u16 = match outcome {
            Ok(_) => 200,
            Err(INTERNAL) => 500,
            Err(_) => 400,
        };
        let date = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(kinesis.now().as_millis()));
        let mut response = Response::builder().status(status).header("date", date);
        if kinesis.vendor == Vendor::Anabranch {
            response = response.header("anabranch-identify", "1");
        }
        let json = outcome.unwrap_or_else(|code| json!({"__type": code}));
        Ok(response.body(Full::new(Bytes::from(json.to_string())))?)
    }
}
