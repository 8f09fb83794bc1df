//! Ends one HTTP/2 call when it is evicted, and leaves the other calls of its connection alone.
//!
//! The HTTP/2 library does not poll a body while a frame waits for the client's window. So an eviction drops the call's
//! task, which resets its stream and discards its frames.

use anabranch_memory::Outflow;
use anabranch_runtime::SLOW_AFTER;
use futures::FutureExt;
use futures::task::AtomicWaker;
use hyper::rt::Executor;
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::timeout;

/// The response of one HTTP/2 call.
pub(super) struct Sending {
    pub(super) outflow: Outflow,
    /// The charged frames that the HTTP/2 library holds.
    frames: AtomicUsize,
    /// That of the call's task.
    written: AtomicWaker,
}

/// Counts a frame until it is written or discarded.
pub(super) struct UnwrittenFrame(pub(super) Arc<Sending>);

impl Sending {
    pub(super) fn add_frame(self: &Arc<Self>) -> UnwrittenFrame {
        self.frames.fetch_add(1, Ordering::AcqRel);
        UnwrittenFrame(Arc::clone(self))
    }

    pub(super) fn is_written(&self) -> bool {
        self.frames.load(Ordering::Acquire) == 0
    }

    pub(super) fn poll_written(&self, cx: &Context<'_>) -> Poll<()> {
        if !self.is_written() {
            self.written.register(cx.waker());
        }
        if self.is_written() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for UnwrittenFrame {
    fn drop(&mut self) {
        if self.0.frames.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.written.wake();
        }
    }
}

/// Runs each call of a connection as a task, so that one cannot block the others. These tasks end with the connection,
/// because closing it cancels their reads and writes. Clones share it.
#[derive(Clone)]
pub(super) struct Calls(Arc<Connection>);

struct Connection {
    outflow: Outflow,
    /// hyper passes a request to the service, and its task to the executor right after that.
    begun: Mutex<Option<Arc<Sending>>>,
}

impl Calls {
    pub(super) fn new(outflow: Outflow) -> Self {
        Calls(Arc::new(Connection { outflow, begun: Mutex::default() }))
    }

    pub(super) fn begin(&self) -> Arc<Sending> {
        let outflow = self.0.outflow.for_call();
        let sending = Sending { outflow, frames: AtomicUsize::new(0), written: AtomicWaker::new() };
        Arc::clone(self.0.begun.lock().insert(Arc::new(sending)))
    }
}

impl Connection {
    /// The library discards the frames of a reset stream only while it can write.
    async fn close_unless_freed(&self, evicted: &Sending) {
        let is_stuck = self.outflow.is_stuck(Duration::ZERO) && !evicted.is_written();
        if is_stuck || timeout(SLOW_AFTER, poll_fn(|cx| evicted.poll_written(cx))).await.is_err() {
            self.outflow.evict().cancel();
        }
    }
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Calls {
    fn execute(&self, call: F) {
        let Some(sending) = self.0.begun.lock().take() else { return TokioExecutor::new().execute(call) };
        let connection = Arc::clone(&self.0);
        let evictable = sending.outflow.evict().clone().run_until_cancelled_owned(call);
        TokioExecutor::new().execute(evictable.then(|ended| async move {
            if ended.is_none() {
                connection.close_unless_freed(&sending).await;
            }
        }));
    }
}
