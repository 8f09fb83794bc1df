//! Carries client requests to a node over the simulated network.
//!
//! Each request opens a connection, sends its number, and gets one byte back on completion. The request and its
//! response are passed in memory, so the network decides only whether and when they arrive. A lost message breaks the
//! connection.

use crate::network::{CLIENT_PORT, host};
use crate::node::Serving;
use anabranch_runtime::OnFailure;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use turmoil::net::{TcpListener, TcpStream};

/// How long a client tries to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A request, as a closure that the node runs.
pub type Call = Box<dyn FnOnce(Arc<Serving>) -> BoxFuture<'static, ()> + Send>;

/// One node's client port, which survives restarts. Clones share it.
#[derive(Clone)]
pub struct ClientPort {
    node: usize,
    calls: Arc<Mutex<Calls>>,
}

/// The requests that the node has not started, by number.
#[derive(Default)]
struct Calls {
    last: u64,
    waiting: BTreeMap<u64, Call>,
}

/// Why a request got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoResponse {
    /// The connection failed, so the request definitely did not run.
    NotSent,
    /// The request may have run.
    Unknown,
}

impl ClientPort {
    pub fn new(node: usize) -> Self {
        ClientPort { node, calls: Arc::default() }
    }

    /// Runs `operation` on the node and waits at most `within` for the result.
    pub async fn call<T, F, Fut>(&self, within: Duration, operation: F) -> Result<T, NoResponse>
    where
        T: Send + 'static,
        F: FnOnce(Arc<Serving>) -> Fut + Send + 'static,
        Fut: Future<Output = T> + Send + 'static,
    {
        let connecting = TcpStream::connect((host(self.node), CLIENT_PORT));
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        let connection = connected.ok().and_then(Result::ok).ok_or(NoResponse::NotSent)?;
        let response = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&response);
        let call: Call = Box::new(move |serving| {
            Box::pin(async move {
                let output = operation(serving).await;
                *slot.lock() = Some(output);
            })
        });
        let number = self.enqueue(call);
        let exchanged = tokio::time::timeout(within, exchange(connection, number)).await;
        // If the node has not started the request by now, it never will.
        self.calls.lock().waiting.remove(&number);
        match exchanged {
            Ok(Ok(())) => response.lock().take().ok_or(NoResponse::Unknown),
            Ok(Err(_)) | Err(_) => Err(NoResponse::Unknown),
        }
    }

    fn enqueue(&self, call: Call) -> u64 {
        let mut calls = self.calls.lock();
        calls.last += 1;
        let number = calls.last;
        calls.waiting.insert(number, call);
        number
    }

    /// Serves requests from `listener` until the node crashes.
    ///
    /// # Errors
    /// The listener failed.
    pub async fn serve(self, listener: TcpListener, serving: Arc<Serving>) -> io::Result<()> {
        loop {
            let (connection, _) = listener.accept().await?;
            let (port, of_call) = (self.clone(), Arc::clone(&serving));
            let executed = async move { port.execute(connection, of_call).await };
            serving.env.tasks.spawn("call", OnFailure::Log, executed);
        }
    }

    /// Runs one request, even if its client disconnects in the meantime.
    async fn execute(&self, mut connection: TcpStream, serving: Arc<Serving>) -> io::Result<()> {
        let number = connection.read_u64().await?;
        let Some(call) = self.calls.lock().waiting.remove(&number) else { return Ok(()) };
        call(serving).await;
        connection.write_u8(1).await
    }
}

/// Sends the request's number and waits for its completion.
async fn exchange(mut connection: TcpStream, number: u64) -> io::Result<()> {
    connection.write_u64(number).await?;
    connection.read_u8().await.map(drop)
}
