//! One gRPC call on an HTTP/2 connection.
//!
//! The connection is the client library's. Messages are framed here, so that a load sends prepared bytes and measures
//! raw calls.

use crate::sigv4::{ACCESS_KEY, SECRET_KEY};
use anabranch_client::{Body, Client, ClientConfig, Connection, Credentials};
use anyhow::{Context, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::stream;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use prost::Message;
use std::convert::Infallible;
use std::net::SocketAddr;
use tokio::sync::mpsc;

/// A message's prefix: the compression flag and a big-endian four-byte length.
const PREFIX_BYTES: usize = 5;
/// The length of the send queue. Credits bound its bytes.
const WAITING_MESSAGES: usize = 4;
/// The receive window.
const WINDOW_BYTES: u32 = 4 << 20;

/// Both sides of the call.
pub struct Link {
    /// Framed messages to the server. Dropping this closes the client's side.
    pub requests_tx: mpsc::Sender<Bytes>,
    /// Messages from the server.
    pub responses: Responses,
}

/// The server's side.
pub struct Responses {
    body: Body,
    frames: Frames,
}

impl Link {
    /// Calls `path` and sends the framed message `first`.
    pub async fn open(connection: &Connection, path: &str, first: Bytes) -> anyhow::Result<Link> {
        let (requests_tx, requests_rx) = mpsc::channel(WAITING_MESSAGES);
        requests_tx.send(first).await?;
        Ok(Link { requests_tx, responses: Responses::of_call(connection, path, &[], requests_rx).await? })
    }
}

impl Responses {
    /// Calls `path` with one framed message, and closes the client's side. The server starts such a call only
    /// after that close.
    pub async fn of_one_message(
        connection: &Connection,
        path: &str,
        metadata: &[(&str, &str)],
        message: Bytes,
    ) -> anyhow::Result<Responses> {
        let (requests_tx, requests_rx) = mpsc::channel(1);
        requests_tx.send(message).await?;
        drop(requests_tx);
        Responses::of_call(connection, path, metadata, requests_rx).await
    }

    async fn of_call(
        connection: &Connection,
        path: &str,
        metadata: &[(&str, &str)],
        requests_rx: mpsc::Receiver<Bytes>,
    ) -> anyhow::Result<Responses> {
        let frames = stream::unfold(requests_rx, |mut requests_rx| async {
            requests_rx.recv().await.map(|message| (Ok::<_, Infallible>(Frame::data(message)), requests_rx))
        });
        let request = Request::post(format!("{}{path}", connection.endpoint()));
        let request = metadata
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, *value))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(StreamBody::new(Box::pin(frames)))?;
        let response = connection.send(request).await.context("the call")?;
        ensure!(response.status() == 200, "the call returned {}", response.status());
        check(response.headers())?;
        Ok(Responses { body: response.into_body(), frames: Frames::default() })
    }

    /// The next message, or `None` after the call has ended with status OK. Cancel-safe.
    pub async fn message<M: Message + Default>(&mut self) -> anyhow::Result<Option<M>> {
        loop {
            if let Some(message) = self.frames.next()? {
                return Ok(Some(M::decode(message)?));
            }
            let Some(frame) = self.body.frame().await else { bail!("the call ended without a status") };
            match frame.context("the connection")?.into_data() {
                Ok(data) => self.frames.push(&data),
                Err(frame) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    ensure!(trailers.contains_key("grpc-status"), "the call ended without a status");
                    return check(&trailers).map(|()| None);
                }
            }
        }
    }
}

/// Opens a connection that signs its calls.
pub async fn connect(address: SocketAddr) -> anyhow::Result<Connection> {
    Ok(Client::new(config(format!("http://{address}")))?.connect().await?)
}

/// The settings of a connection that signs its calls.
pub fn config(url: String) -> ClientConfig {
    let mut config = ClientConfig::new([url]);
    config.credentials = Some(Credentials::new(ACCESS_KEY, SECRET_KEY));
    config.window_bytes = WINDOW_BYTES;
    config
}

/// Fails if the headers have a gRPC status other than OK.
fn check(headers: &HeaderMap) -> anyhow::Result<()> {
    let text = |name: &str| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    match text("grpc-status") {
        Some(status) if status != "0" => {
            bail!("the call ended with status {status}: {}", text("grpc-message").unwrap_or_default())
        }
        Some(_) | None => Ok(()),
    }
}

/// Encodes a message with its prefix.
pub fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut framed = BytesMut::with_capacity(PREFIX_BYTES + length);
    framed.put_u8(0);
    framed.put_u32(u32::try_from(length).expect("a benchmark message is smaller than 4 GiB"));
    message.encode(&mut framed).expect("the buffer fits the message");
    framed.freeze()
}

/// Reassembles messages from received bytes.
#[derive(Default)]
pub struct Frames(BytesMut);

impl Frames {
    /// Appends received bytes.
    pub fn push(&mut self, data: &[u8]) {
        self.0.extend_from_slice(data);
    }

    /// The next complete message. A compressed message is an error.
    pub fn next(&mut self) -> anyhow::Result<Option<Bytes>> {
        let Some((prefix, rest)) = self.0.split_first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
        let [flag, length @ ..] = *prefix;
        ensure!(flag == 0, "a compressed message");
        let length = u32::from_be_bytes(length) as usize;
        if rest.len() < length {
            return Ok(None);
        }
        self.0.advance(PREFIX_BYTES);
        Ok(Some(self.0.split_to(length).freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_put_together_from_any_pieces() {
        let messages = ["a", "", "longer"].map(|text| frame(&text.to_owned()));
        let all = messages.concat();
        for piece in 1..=all.len() {
            let (mut frames, mut decoded) = (Frames::default(), Vec::new());
            for bytes in all.chunks(piece) {
                frames.push(bytes);
                while let Some(message) = frames.next().expect("no error") {
                    decoded.push(String::decode(message).expect("text"));
                }
            }
            assert_eq!(decoded, ["a", "", "longer"], "pieces of {piece}");
        }
    }

    #[test]
    fn a_compressed_message_is_rejected() {
        let mut frames = Frames::default();
        frames.push(&[1, 0, 0, 0, 0]);
        assert!(frames.next().is_err());
    }

    #[test]
    fn a_status_that_is_not_ok_is_reported_as_an_error() {
        let mut headers = HeaderMap::new();
        assert!(check(&headers).is_ok());
        headers.insert("grpc-status", "0".parse().expect("a header"));
        assert!(check(&headers).is_ok());
        headers.insert("grpc-status", "14".parse().expect("a header"));
        headers.insert("grpc-message", "draining".parse().expect("a header"));
        assert_eq!(check(&headers).expect_err("unavailable").to_string(), "the call ended with status 14: draining");
    }
}
