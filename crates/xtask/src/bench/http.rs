//! A minimal HTTP client for a server's status endpoints.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Returns the raw response, including its headers. If the server keeps the connection open, reading ends after a
/// second of silence.
pub fn get(address: SocketAddr, path: &str) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(1)))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: bench\r\nConnection: close\r\n\r\n").as_bytes())?;
    let mut response = Vec::new();
    let mut buffer = [0; 4096];
    while let Ok(count) = stream.read(&mut buffer) {
        response.extend_from_slice(&buffer[..count]);
        if count == 0 {
            break;
        }
    }
    Ok(response)
}

/// The body of a raw response, if its headers are complete.
pub fn body(response: &[u8]) -> Option<&[u8]> {
    const END: &[u8] = b"\r\n\r\n";
    let at = response.windows(END.len()).position(|bytes| bytes == END)?;
    Some(&response[at + END.len()..])
}

/// Parses the number of log syncs from a `/metrics` response.
pub fn syncs_in(response: &[u8]) -> Option<u64> {
    let text = String::from_utf8_lossy(response);
    let line = text.lines().find_map(|line| line.strip_prefix("anabranch_log_syncs_total ").map(str::to_owned))?;
    // The last line may be truncated, so require its line feed.
    text.contains(&format!("{line}\n")).then(|| line.trim().parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sync_count_is_read_only_from_a_complete_line() {
        assert_eq!(syncs_in(b"# HELP x\nanabranch_log_syncs_total 12\n"), Some(12));
        assert_eq!(syncs_in(b"# HELP x\nanabranch_log_syncs_total 12"), None);
        assert_eq!(syncs_in(b"other 1\n"), None);
    }

    #[test]
    fn the_body_follows_the_headers() {
        assert_eq!(body(b"HTTP/1.1 200 OK\r\nA: b\r\n\r\n{}"), Some(&b"{}"[..]));
        assert_eq!(body(b"HTTP/1.1 200 OK\r\n"), None);
    }
}
