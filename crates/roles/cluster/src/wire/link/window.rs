//! The flow control of one append stream on a link.
//!
//! The receiver never stops reading the socket, so a stalled group cannot block the others. Each stream instead limits
//! its messages that have no response yet. The limit is part of the peer protocol, and both ends count.

use anabranch_consensus::AppendMessage;
use futures::StreamExt;
use futures::stream::BoxStream;
use std::collections::VecDeque;
use tokio::sync::watch;

/// A message may start while the earlier ones total less than this.
const WINDOW_BYTES: usize = 4 << 20;
/// What a message costs in addition to its bytes.
const OVERHEAD_BYTES: usize = 256;
/// The capacity of a stream's queue: the most messages in a window, plus one for a final error.
pub(in crate::wire) const MESSAGES_MAX: usize = WINDOW_BYTES / OVERHEAD_BYTES + 1;

#[derive(Default)]
pub(in crate::wire) struct Window {
    /// Oldest first.
    costs: VecDeque<usize>,
    total: usize,
}

impl Window {
    pub fn is_open(&self) -> bool {
        self.total < WINDOW_BYTES
    }

    pub fn is_empty(&self) -> bool {
        self.costs.is_empty()
    }

    pub fn add_message(&mut self, bytes: usize) {
        debug_assert!(self.is_open(), "a message starts only in an open window");
        self.costs.push_back(bytes + OVERHEAD_BYTES);
        self.total += bytes + OVERHEAD_BYTES;
        debug_assert!(self.costs.len() < MESSAGES_MAX, "a window fits in its stream's queue");
    }

    pub fn add_response(&mut self) {
        self.total -= self.costs.pop_front().unwrap_or(0);
        debug_assert_eq!(self.total == 0, self.costs.is_empty(), "the total is the sum of the costs");
    }
}

/// Applies the window to `messages` that travel without a link. Call the returned function for each response.
pub(in crate::wire) fn windowed(
    messages: BoxStream<'static, AppendMessage>,
) -> (BoxStream<'static, AppendMessage>, impl Fn() + Send) {
    let window = watch::Sender::new(Window::default());
    let messages = futures::stream::unfold((messages, window.clone()), |(mut messages, window)| async move {
        drop(window.subscribe().wait_for(Window::is_open).await);
        let message = messages.next().await?;
        window.send_modify(|window| window.add_message(message.bytes()));
        Some((message, (messages, window)))
    });
    (messages.boxed(), move || window.send_modify(Window::add_response))
}
