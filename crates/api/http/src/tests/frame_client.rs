//! An HTTP/2 client that reads, and replies to pings, only when its test says so. Source of the frames: RFC 9113.

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

pub(super) const TOLERANT_AGENT: &str = "aws-sdk-go-v2/1.41.1";
pub(super) const GOAWAY: u8 = 7;
/// The flow-control window that a client starts with.
pub(super) const WINDOW_BYTES: usize = 65_535;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
/// In a ping, this flag marks the reply.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

pub(super) struct FrameClient {
    pub(super) io: DuplexStream,
    /// Whether it has read a GOAWAY.
    pub(super) has_goaway: bool,
    agent: &'static str,
    requests: u32,
}

pub(super) struct Frame {
    pub(super) kind: u8,
    flags: u8,
    bytes: usize,
}

impl FrameClient {
    pub(super) async fn new(mut io: DuplexStream, agent: &'static str) -> Self {
        io.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.expect("written");
        let mut client = FrameClient { io, has_goaway: false, agent, requests: 0 };
        client.send(SETTINGS, 0, 0, &[]).await;
        client
    }

    /// Sends `GET http://a/PATH`.
    pub(super) async fn get(&mut self, path: &str) {
        // The numbers are indexes of the static table. Source: RFC 7541, appendix A.
        let field = |index: &[u8], value: &str| [index, &[value.len() as u8], value.as_bytes()].concat();
        let head = [vec![0x82, 0x86], field(&[4], path), field(&[1], "a"), field(&[15, 43], self.agent)].concat();
        self.requests += 1;
        self.send(HEADERS, END_STREAM | END_HEADERS, self.last_stream(), &head).await;
    }

    /// Lets the server send `bytes` more of the last response.
    pub(super) async fn widen_window(&mut self, bytes: usize) {
        self.widen_window_of(self.last_stream(), bytes).await;
    }

    pub(super) async fn widen_window_of(&mut self, stream: u32, bytes: usize) {
        for stream in [0, stream] {
            self.send(WINDOW_UPDATE, 0, stream, &(bytes as u32).to_be_bytes()).await;
        }
    }

    /// Reads to the end of a response, and returns the size of its body. `None` if the connection ends first.
    pub(super) async fn response(&mut self) -> Option<usize> {
        let mut bytes = 0;
        loop {
            let frame = self.next().await?;
            if frame.kind == DATA {
                bytes += frame.bytes;
                if frame.flags & END_STREAM != 0 {
                    return Some(bytes);
                }
            }
        }
    }

    /// `None` if the connection has ended.
    pub(super) async fn next(&mut self) -> Option<Frame> {
        let mut head = [0; 9];
        self.io.read_exact(&mut head).await.ok()?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        self.io.read_exact(&mut payload).await.ok()?;
        let frame = Frame { kind: head[3], flags: head[4], bytes: payload.len() };
        self.has_goaway |= frame.kind == GOAWAY;
        if frame.kind == PING {
            self.send(PING, END_STREAM, 0, &payload).await;
        }
        Some(frame)
    }

    fn last_stream(&self) -> u32 {
        self.requests * 2 - 1
    }

    async fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = (payload.len() as u32).to_be_bytes();
        let frame = [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat();
        self.io.write_all(&frame).await.expect("the server has not closed the connection");
    }
}
