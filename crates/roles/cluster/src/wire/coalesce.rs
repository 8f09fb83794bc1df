//! Lets the messages of concurrent tasks share one frame and one system call.

use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::sync::mpsc;

/// The messages of `queue`. After a pause, the first one waits until the tasks that are ready have run.
///
/// tonic sends all messages that are available at once. Without the wait, the scheduler would run the connection right
/// after each sender. An idle node has no ready tasks, so it adds no delay.
pub(super) fn coalesced<T: Send + 'static>(queue: mpsc::Receiver<T>) -> BoxStream<'static, T> {
    let messages = futures::stream::unfold(queue, |mut queue| async move {
        let was_empty = queue.is_empty();
        let message = queue.recv().await?;
        if was_empty {
            tokio::task::yield_now().await;
        }
        Some((message, queue))
    });
    messages.fuse().boxed()
}
