//! The job over the AWS API: PutRecords and SubscribeToShard, as signed JSON over HTTP/2.

use super::progress::due_us;
use super::{Api, Reader, Writer, tls_config};
use crate::args::Args;
use crate::requests;
use crate::sigv4::Signer;
use anabranch_client::{Body, Client, Connection};
use anyhow::{Context, bail, ensure};
use bytes::{Buf, Bytes, BytesMut};
use http::Response;
use http_body_util::BodyExt;
use memchr::memmem;
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::SocketAddr;

/// A message of an event stream begins with its length, that of its headers, and a checksum.
const PRELUDE_BYTES: usize = 12;
/// It ends with another checksum.
const CHECKSUM_BYTES: usize = 4;
/// More than the JSON around a record's data.
const RECORD_FRAME_BYTES: usize = 64;

pub struct Aws {
    connection: Connection,
    address: SocketAddr,
}

pub struct Producer {
    node: Aws,
    stream: String,
}

pub struct Subscription {
    body: Body,
    received: BytesMut,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PutResults {
    records: Vec<PutResult>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PutResult {
    error_message: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Event<'a> {
    /// The initial response has none.
    #[serde(borrow, default)]
    records: Vec<Record<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Record<'a> {
    data: &'a str,
    partition_key: &'a str,
}

impl Aws {
    /// Fails unless the response has status 200.
    pub async fn call(&self, operation: &str, input: Value) -> anyhow::Result<Value> {
        let body = self.open(operation, input).await?;
        Ok(serde_json::from_slice(&body.collect().await?.to_bytes())?)
    }

    /// A stream has room for only 20 consumers.
    async fn deregister_earlier_runs(&self, stream_arn: &Value) -> anyhow::Result<()> {
        let listed = self.call("ListStreamConsumers", json!({ "StreamARN": stream_arn })).await?;
        for consumer in listed["Consumers"].as_array().into_iter().flatten() {
            if consumer["ConsumerName"].as_str().is_some_and(|name| name.starts_with("job-")) {
                self.open("DeregisterStreamConsumer", json!({ "ConsumerARN": consumer["ConsumerARN"] })).await?;
            }
        }
        Ok(())
    }

    async fn open(&self, operation: &str, input: Value) -> anyhow::Result<Body> {
        let response = self.send(operation, input.to_string().into()).await?;
        if response.status() != 200 {
            bail!("{operation} returned {}", error_text(response).await?);
        }
        Ok(response.into_body())
    }

    async fn send(&self, operation: &str, body: Bytes) -> anyhow::Result<Response<Body>> {
        let invocation = anabranch_sigv4::hex(&requests::random_data(18));
        let request = Signer::new(self.address).request(operation, &invocation, body)?;
        match self.connection.send(request.clone()).await {
            Ok(response) => Ok(response),
            // A call can meet the end of its connection's lifetime. SDKs retry it too.
            Err(_) => self.connection.send(request).await.with_context(|| format!("send {operation}")),
        }
    }
}

async fn error_text(response: Response<Body>) -> anyhow::Result<String> {
    let status = response.status();
    let body = response.into_body().collect().await?.to_bytes();
    Ok(format!("{status}: {}", String::from_utf8_lossy(&body)))
}

impl Api for Aws {
    type Writer = Producer;
    type Reader = Subscription;

    async fn connect(args: &Args, address: SocketAddr) -> anyhow::Result<Aws> {
        let mut config = tls_config(args, address)?;
        // The connection's own signature would not cover the operation.
        config.credentials = None;
        Ok(Aws { connection: Client::new(config)?.connect().await?, address })
    }

    async fn writer(args: &Args, address: SocketAddr) -> anyhow::Result<Producer> {
        let node = Aws::connect(args, address).await?;
        let stream = args.text("stream")?;
        // A node soon closes a connection that has made no call.
        node.call("DescribeStreamSummary", json!({ "StreamName": stream })).await?;
        Ok(Producer { node, stream: stream.to_owned() })
    }

    async fn register(&self, stream: &str, application: usize) -> anyhow::Result<String> {
        let described = self.call("DescribeStreamSummary", json!({ "StreamName": stream })).await?;
        let arn = &described["StreamDescriptionSummary"]["StreamARN"];
        if application == 0 {
            self.deregister_earlier_runs(arn).await?;
        }
        // A new consumer, so that the subscriptions of an earlier run cannot reject these.
        let name = format!("job-{}-{application}", std::process::id());
        let input = json!({ "StreamARN": arn, "ConsumerName": name });
        let registered = self.call("RegisterStreamConsumer", input).await?;
        Ok(registered["Consumer"]["ConsumerARN"].as_str().context("the consumer has no ARN")?.to_owned())
    }

    async fn reader(&self, source: &str, shard: &str) -> anyhow::Result<Subscription> {
        let input = json!({ "ConsumerARN": source, "ShardId": shard, "StartingPosition": { "Type": "LATEST" } });
        Ok(Subscription { body: self.open("SubscribeToShard", input).await?, received: BytesMut::new() })
    }
}

impl Writer for Producer {
    async fn put(&self, records: Vec<(String, Bytes)>) -> anyhow::Result<Vec<String>> {
        let response = self.node.send("PutRecords", put_body(&self.stream, &records).into()).await?;
        if response.status() != 200 {
            return Ok(vec![error_text(response).await?; records.len()]);
        }
        let results: PutResults = serde_json::from_slice(&response.into_body().collect().await?.to_bytes())?;
        Ok(results.records.into_iter().filter_map(|result| result.error_message).collect())
    }
}

/// `records` must not be empty.
fn put_body(stream: &str, records: &[(String, Bytes)]) -> String {
    let mut body = format!(r#"{{"StreamName":"{stream}","Records":["#);
    body.reserve(records.iter().map(|(_, data)| data.len() / 3 * 4 + RECORD_FRAME_BYTES).sum());
    for (key, data) in records {
        body.extend([r#"{"PartitionKey":""#, key.as_str(), r#"","Data":""#]);
        base64_simd::STANDARD.encode_append(data, &mut body);
        body.push_str(r#""},"#);
    }
    body.pop();
    body + "]}"
}

impl Reader for Subscription {
    async fn receive(&mut self) -> anyhow::Result<Vec<u64>> {
        loop {
            if let Some(times) = take_event(&mut self.received)? {
                return Ok(times);
            }
            let frame = self.body.frame().await.context("a subscription ended; they last five minutes at most")??;
            self.received.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }
}

/// Removes the first message if it is complete, and decodes its records as a consumer must.
fn take_event(received: &mut BytesMut) -> anyhow::Result<Option<Vec<u64>>> {
    let Some(mut prelude) = received.get(..PRELUDE_BYTES) else { return Ok(None) };
    let length = prelude.get_u32() as usize;
    let headers_end = PRELUDE_BYTES + prelude.get_u32() as usize;
    ensure!(headers_end + CHECKSUM_BYTES <= length, "an event is shorter than its headers");
    if received.len() < length {
        return Ok(None);
    }

    let message = received.split_to(length);
    let payload = std::str::from_utf8(&message[headers_end..length - CHECKSUM_BYTES])?;
    ensure!(memmem::find(&message[..headers_end], b":exception-type").is_none(), "a subscription failed: {payload}");
    let event: Event<'_> = serde_json::from_str(payload)?;
    let mut times = Vec::with_capacity(event.records.len());
    for record in event.records {
        ensure!(base64_simd::STANDARD.decode_to_vec(record.data).is_ok(), "a record's data is not base64");
        times.push(due_us(record.partition_key.as_bytes())?);
    }
    Ok(Some(times))
}

#[cfg(test)]
mod tests {
    use super::super::progress::key;
    use super::*;

    fn message(headers: &str, payload: &str) -> Vec<u8> {
        let length = PRELUDE_BYTES + headers.len() + payload.len() + CHECKSUM_BYTES;
        let mut bytes = [length as u32, headers.len() as u32, 0].map(u32::to_be_bytes).concat();
        bytes.extend(headers.bytes().chain(payload.bytes()).chain([0; CHECKSUM_BYTES]));
        bytes
    }

    #[test]
    fn the_records_of_a_put_are_read_from_any_pieces_of_an_event_stream() {
        let records = [7, 9].map(|time| (key(time, 1), Bytes::from_static(b"data")));
        let all = [message(":event-type", "{}"), message(":event-type", &put_body("s", &records))].concat();
        for piece in 1..=all.len() {
            let mut received = BytesMut::new();
            let mut times: Vec<u64> = Vec::new();
            for bytes in all.chunks(piece) {
                received.extend_from_slice(bytes);
                while let Some(event) = take_event(&mut received).expect("no error") {
                    times.extend(event);
                }
            }
            assert_eq!(times, [7, 9], "pieces of {piece}");
        }
    }

    #[test]
    fn an_exception_or_a_wrong_length_is_an_error() {
        for bytes in [message(":exception-type", "{}"), vec![0; PRELUDE_BYTES]] {
            assert!(take_event(&mut BytesMut::from(&bytes[..])).is_err());
        }
    }
}
