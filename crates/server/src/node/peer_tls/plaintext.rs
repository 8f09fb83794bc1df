//! Decides whether nodes may talk in plaintext, and ends such connections once they may not.

use anabranch_catalog::PEER_ENCRYPTION_LEVEL;
use anabranch_cluster::{PeerStream, Protection, ViewWatch};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Plaintext {
    /// Encryption is turned off.
    Preferred,
    /// The node has no catalog yet. A member of a cluster that rejects plaintext will not respond to it.
    LevelUnknown,
    DuringUpgrade,
    Rejected,
}

impl Plaintext {
    pub fn protections(self) -> &'static [Protection] {
        use Protection::{Checksums, None, Tls};
        match self {
            // TLS reaches the nodes that still encrypt, so a rolling restart can change the setting.
            Plaintext::Preferred => &[Checksums, Tls, None],
            // A node that has just joined a cluster drops its open handshakes.
            Plaintext::LevelUnknown => &[Tls, Tls, Checksums, None],
            Plaintext::DuringUpgrade => &[Tls, Checksums, None],
            Plaintext::Rejected => &[Tls],
        }
    }
}

/// Clones share it.
#[derive(Clone)]
pub(super) struct PlaintextRule {
    encrypts: bool,
    view: Arc<OnceLock<ViewWatch>>,
}

impl PlaintextRule {
    pub fn new(encrypts: bool) -> Self {
        PlaintextRule { encrypts, view: Arc::default() }
    }

    pub fn follow_level(&self, view: ViewWatch) {
        self.view.get_or_init(|| view);
    }

    pub fn current(&self) -> Plaintext {
        if !self.encrypts {
            return Plaintext::Preferred;
        }
        match self.view.get().map(ViewWatch::load).filter(|view| view.map.nodes().next().is_some()) {
            None => Plaintext::LevelUnknown,
            Some(view) if view.feature_level < PEER_ENCRYPTION_LEVEL => Plaintext::DuringUpgrade,
            Some(_) => Plaintext::Rejected,
        }
    }

    /// Lets a plaintext `stream` fail once the level has risen. Its pings find that within a second.
    pub fn until_rejected(&self, stream: Box<dyn PeerStream>) -> Box<dyn PeerStream> {
        if self.encrypts { Box::new(UntilRejected { stream, rule: self.clone() }) } else { stream }
    }
}

struct UntilRejected {
    stream: Box<dyn PeerStream>,
    rule: PlaintextRule,
}

impl UntilRejected {
    fn stream(&mut self) -> io::Result<Pin<&mut Box<dyn PeerStream>>> {
        if self.rule.current() == Plaintext::Rejected {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the cluster now requires TLS"));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for UntilRejected {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.stream()?.poll_read(cx, buf)
    }
}

impl AsyncWrite for UntilRejected {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.stream()?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream()?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
