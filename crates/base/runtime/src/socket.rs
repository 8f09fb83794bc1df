//! The options of every TCP connection that a node sends on.

use std::io;
use tokio::net::TcpStream;

/// The bytes that may wait in a socket. The kernel's default is megabytes, behind which a ping would queue, and which
/// would hide a reader that has stopped.
pub const UNSENT_BYTES_MAX: usize = 128 << 10;

/// Makes `stream` send at once, and hold few unsent bytes.
///
/// # Errors
/// An operating system error.
pub fn send_promptly(stream: &TcpStream) -> io::Result<()> {
    // Some sandboxes lack this option, and only latency depends on it.
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX as u32) {
        tracing::debug!(%error, "cannot limit the unsent bytes of a socket");
    }
    stream.set_nodelay(true)
}
