//! The bytes that open a link.
//!
//! The caller sends [`MARK`], and then the headers of a greeting and of a call. The listener responds to each with the
//! headers that it would send over HTTP/2, so both protocols share every check of identity.
//!
//! ```text
//! headers   bytes u16 | per header: name, ":", value, "\n"
//! ```

use super::invalid;
use http::{HeaderMap, HeaderName, HeaderValue};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The first byte of a link. It starts neither HTTP/2 nor TLS, so an older node closes the connection.
pub(in crate::wire) const MARK: u8 = b'L';
/// The type of HTTP/2's SETTINGS frame.
const SETTINGS: u8 = 4;

/// Starts a link on a new connection.
pub(in crate::wire) async fn start(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
    stream.write_all(&[MARK]).await?;
    stream.flush().await?;
    skip_settings(stream).await
}

/// The listener has to speak first, because a caller with TLS waits for that. It sends its HTTP/2 settings before it
/// knows the protocol.
pub(in crate::wire) async fn skip_settings(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    let mut head = [0; 9];
    stream.read_exact(&mut head).await?;
    let [0, 0, bytes, SETTINGS, ..] = head else { return Err(invalid("the listener is not a node")) };
    stream.read_exact(&mut vec![0; usize::from(bytes)]).await.map(drop)
}

pub(in crate::wire) async fn write_headers(
    stream: &mut (impl AsyncWrite + Unpin),
    headers: &HeaderMap,
) -> io::Result<()> {
    let lines = headers.iter().flat_map(|(name, value)| [name.as_str().as_bytes(), b":", value.as_bytes(), b"\n"]);
    let lines = lines.collect::<Vec<&[u8]>>().concat();
    let bytes = u16::try_from(lines.len()).map_err(|_| invalid("the headers are too long"))?;
    stream.write_all(&[&bytes.to_le_bytes()[..], &lines[..]].concat()).await?;
    stream.flush().await
}

/// Reads no byte past the headers.
pub(in crate::wire) async fn read_headers(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: u32,
) -> io::Result<HeaderMap> {
    let bytes = stream.read_u16_le().await?;
    if u32::from(bytes) > bytes_max {
        return Err(invalid(format!("headers of {bytes} bytes exceed the limit of {bytes_max}")));
    }
    let mut lines = vec![0; usize::from(bytes)];
    stream.read_exact(&mut lines).await?;
    let header = |line: &str| {
        let (name, value) = line.split_once(':')?;
        Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
    };
    let headers = str::from_utf8(&lines).ok().and_then(|lines| lines.lines().map(header).collect::<Option<_>>());
    headers.ok_or_else(|| invalid("the headers are malformed"))
}
