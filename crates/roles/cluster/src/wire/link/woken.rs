//! Lets the task of a link skip the calls that have not woken it, so that idle groups cost almost nothing.
//!
//! `FuturesUnordered` does the same, but it wakes its own task after it has polled all its futures. That would wake
//! another thread for most messages.

use futures::StreamExt;
use futures::stream::BoxStream;
use futures::task::{ArcWake, AtomicWaker, waker_ref};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

/// A stream that, once it is pending, is polled again only after its own wake-up.
pub(in crate::wire) struct Woken<T> {
    stream: BoxStream<'static, T>,
    signal: Arc<Signal>,
}

#[derive(Default)]
struct Signal {
    is_pending: AtomicBool,
    task: AtomicWaker,
}

impl<T> Woken<T> {
    pub fn new(stream: BoxStream<'static, T>) -> Self {
        Woken { stream, signal: Arc::default() }
    }

    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.signal.task.register(cx.waker());
        if self.signal.is_pending.swap(true, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let next = self.stream.poll_next_unpin(&mut Context::from_waker(&waker_ref(&self.signal)));
        if next.is_ready() {
            self.signal.is_pending.store(false, Ordering::Release);
        }
        next
    }
}

impl ArcWake for Signal {
    fn wake_by_ref(signal: &Arc<Self>) {
        signal.is_pending.store(false, Ordering::Release);
        signal.task.wake();
    }
}
