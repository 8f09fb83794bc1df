//! Two reference servers.
//!
//! The null pipeline shows the cost of the protocol and the disk alone. It hashes the body, parses the JSON, decodes
//! the data, hashes the keys, computes checksums and appends with group commit. It does not verify signatures, route or
//! serve reads.
//!
//! The sink ignores the body, and shows the load generator's limit.

mod appender;
mod parse;

use crate::http::{self, Head};
use anyhow::Context;
use appender::Appender;
use std::net::SocketAddr;
use std::path::Path;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const READ_BYTES: usize = 256 * 1024;

/// Serves PutRecords into a new file at `path`, and the number of syncs at `/metrics`.
pub fn serve_durably(address: SocketAddr, path: &Path) -> anyhow::Result<()> {
    serve(address, Some(Appender::start(path)?))
}

/// Acknowledges every request without parsing it.
pub fn serve_nothing(address: SocketAddr) -> anyhow::Result<()> {
    serve(address, None)
}

fn serve(address: SocketAddr, appender: Option<Appender>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind(address).await.with_context(|| format!("listen on {address}"))?;
        loop {
            let (stream, _) = listener.accept().await?;
            stream.set_nodelay(true)?;
            let appender = appender.clone();
            tokio::spawn(async move {
                if let Err(error) = drive(stream, appender).await {
                    eprintln!("connection: {error:#}");
                }
            });
        }
    })
}

async fn drive(mut stream: TcpStream, appender: Option<Appender>) -> anyhow::Result<()> {
    let mut received = Vec::with_capacity(READ_BYTES);
    let mut response = Vec::new();
    loop {
        let head = loop {
            if let Some(head) = http::head(&received)? {
                break head;
            }
            received.reserve(READ_BYTES);
            if stream.read_buf(&mut received).await? == 0 {
                return Ok(());
            }
        };
        let end = head.length + head.content_length.context("a request without a length")?;
        received.reserve(end.saturating_sub(received.len()));
        while received.len() < end {
            if stream.read_buf(&mut received).await? == 0 {
                return Ok(());
            }
        }
        let body = respond(&head, &received[head.length..end], appender.as_ref()).await?;
        received.drain(..end);
        response.clear();
        response.extend_from_slice(format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len()).as_bytes());
        response.extend_from_slice(body.as_bytes());
        stream.write_all(&response).await?;
    }
}

async fn respond(head: &Head, body: &[u8], appender: Option<&Appender>) -> anyhow::Result<String> {
    let Some(appender) = appender else { return Ok("{\"FailedRecordCount\":0}".to_owned()) };
    if head.first_line.starts_with("GET ") {
        return Ok(format!("anabranch_log_syncs_total {}\n", appender.syncs()));
    }
    let parsed = parse::put_records(body)?;
    appender.append(parsed.frame).await?;
    Ok(parsed.response)
}
