//! Connects directly or through an HTTP proxy. TLS passes the proxy in a tunnel, and plain requests are forwarded.

use crate::root_cause;
use http::{HeaderValue, Uri, uri::Scheme};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector, proxy::Tunnel};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::net::TcpStream;
use tower_service::Service;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Chooses the proxy of each URL. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Proxies(Option<Arc<Matcher>>);

impl Proxies {
    /// Reads `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`, or else their lower-case forms.
    pub fn from_env() -> Self {
        Proxies(Some(Arc::new(Matcher::from_env())))
    }

    pub fn cover(&self, url: &Uri) -> bool {
        self.of(url).is_some()
    }

    fn of(&self, url: &Uri) -> Option<Intercept> {
        self.0.as_ref()?.intercept(url)
    }

    /// `None` for a request in a tunnel, whose headers reach the server.
    pub(crate) fn authorization(&self, url: &Uri) -> Option<HeaderValue> {
        self.of(url).filter(|_| is_plain(url))?.basic_auth().cloned()
    }
}

fn is_plain(url: &Uri) -> bool {
    url.scheme() == Some(&Scheme::HTTP)
}

#[derive(Debug, Clone)]
pub(crate) struct Connector {
    pub tcp: HttpConnector,
    pub proxies: Proxies,
}

impl Connector {
    async fn connect(mut self, url: Uri) -> Result<Socket, BoxError> {
        let Some(proxy) = self.proxies.of(&url) else {
            return Ok(Socket { io: self.tcp.call(url).await?, is_forwarded: false });
        };
        let is_forwarded = is_plain(&url);
        let address = proxy.uri();
        let connected = if !is_plain(address) {
            Err("its URL must start with http://".to_owned())
        } else if is_forwarded {
            self.tcp.call(address.clone()).await.map_err(|error| root_cause(&error))
        } else {
            let mut tunnel = Tunnel::new(address.clone(), self.tcp);
            if let Some(authorization) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(authorization.clone());
            }
            tunnel.call(url).await.map_err(|error| root_cause(&error))
        };
        Ok(Socket { io: connected.map_err(|cause| format!("cannot use the proxy {address}: {cause}"))?, is_forwarded })
    }
}

impl Service<Uri> for Connector {
    type Response = Socket;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Socket, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(self.clone().connect(url))
    }
}

pub(crate) struct Socket {
    io: TokioIo<TcpStream>,
    /// Makes hyper send the whole URL in each request line.
    is_forwarded: bool,
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        self.io.connected().proxy(self.is_forwarded)
    }
}

impl Read for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl Write for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
