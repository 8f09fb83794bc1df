//! Delays commit notifications so that they can travel with the next entries.
//!
//! openraft notifies followers of each commit immediately, in an empty request if it has no entries to send. That
//! doubles the messages of a moderately busy group. The delay is harmless: followers apply slightly later, and a new
//! leader commits durable entries regardless of the notifications it received.
//!
//! Small entries also repeat the previous commit index for a while. A follower then applies them in batches, instead of
//! waking its state machine and writing to its store for each.
//!
//! Neither applies to a commit that a reader awaits on that follower.

use crate::raft_types::{RaftLogId, RaftTypes};
use anabranch_types::NodeId;
use futures::future::OptionFuture;
use futures::{FutureExt, Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The longest delay. It exceeds the gap between entries of a busy group and is short compared with a heartbeat, which
/// also carries the commit index.
const WAIT_MAX: Duration = Duration::from_millis(20);
/// Entries carry a new commit index once this time has passed since the last one.
const BATCH_FOR: Duration = Duration::from_millis(10);
/// Entries also carry a new commit index after this many bytes. Larger batches save little, and would be applied on the
/// blocking pool.
const BATCH_BYTES: usize = 64 << 10;

type Request = AppendEntriesRequest<RaftTypes>;

/// For each follower's node, the highest index that a reader awaits there. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct AwaitedCommits(Arc<Mutex<BTreeMap<NodeId, watch::Sender<u64>>>>);

impl AwaitedCommits {
    pub fn watch(&self, node: NodeId) -> watch::Receiver<u64> {
        let mut nodes = self.0.lock();
        nodes.retain(|_, awaited| !awaited.is_closed());
        nodes.entry(node).or_default().subscribe()
    }

    pub fn raise(&self, node: NodeId, index: u64) {
        if let Some(awaited) = self.0.lock().get(&node).filter(|awaited| *awaited.borrow() < index) {
            awaited.send_replace(index);
        }
    }
}

struct Delayer<S> {
    /// `None` once it has ended.
    input: Option<S>,
    /// `None` before the first request, which probes the follower's log and is never delayed.
    notified: Option<Notified>,
    /// An empty request with the newest commit index, and the time to send it. Without a time, a later notification will
    /// replace it, so it is sent only for a reader.
    delayed: Option<(Request, Option<Instant>)>,
    awaited: watch::Receiver<u64>,
}

/// The last commit index that was passed on unchanged.
struct Notified {
    commit: Option<RaftLogId>,
    at: Instant,
    /// The commands sent since.
    bytes: usize,
}

impl Notified {
    fn lacks(&self, index: u64) -> bool {
        index > self.commit.map_or(0, |commit| commit.index)
    }
}

/// Delays empty requests, and drops each one that a later request supersedes. The response to the later request
/// covers both.
pub(crate) fn delay_commits<S>(input: S, awaited: watch::Receiver<u64>) -> impl Stream<Item = Request>
where
    S: Stream<Item = Request> + Unpin,
{
    let delayer = Delayer { input: Some(input), notified: None, delayed: None, awaited };
    stream::unfold(delayer, |mut delayer| async move {
        let mut next = delayer.next().await?;
        delayer.batch_commits(&mut next);
        Some((next, delayer))
    })
}

impl<S: Stream<Item = Request> + Unpin> Delayer<S> {
    /// Replaces the commit index of `request` with the previous one while the follower's batch is young and small.
    fn batch_commits(&mut self, request: &mut Request) {
        // The commit of these entries will cause another notification, so the follower is not left waiting.
        let is_followed_up = request.entries.last().is_some_and(|last| Some(last.log_id) > request.leader_commit);
        if let Some(notified) = self.notified.as_mut().filter(|_| is_followed_up) {
            for entry in &request.entries {
                if let EntryPayload::Normal(command) = &entry.payload {
                    notified.bytes += command.bytes.len();
                }
            }

            if notified.bytes < BATCH_BYTES
                && notified.at.elapsed() < BATCH_FOR
                && !notified.lacks(*self.awaited.borrow())
            {
                let prev_log_id = request.entries.last().map(|last| last.log_id);
                let withheld = Request { prev_log_id, entries: Vec::new(), ..*request };
                self.delayed = (request.leader_commit > notified.commit).then_some((withheld, None));
                request.leader_commit = notified.commit;
                return;
            }
        }

        self.notified = Some(Notified { commit: request.leader_commit, at: Instant::now(), bytes: 0 });
    }

    async fn next(&mut self) -> Option<Request> {
        while let Some(input) = &mut self.input {
            let deadline = self.delayed.as_ref().and_then(|(_, deadline)| *deadline);
            let is_awaited = |index: &u64| self.notified.as_ref().is_some_and(|notified| notified.lacks(*index));
            let awaited = self.awaited.wait_for(is_awaited).map(|awaited| awaited.is_ok());
            let next = tokio::select! {
                biased;
                next = input.next() => next,
                true = awaited, if self.delayed.is_some() => return self.delayed.take().map(|(request, _)| request),
                Some(()) = OptionFuture::from(deadline.map(tokio::time::sleep_until)) => break,
            };

            match next {
                Some(request) if self.notified.is_some() && request.entries.is_empty() => {
                    self.delayed = Some((request, deadline.or_else(|| Some(Instant::now() + WAIT_MAX))));
                }
                Some(request) => {
                    self.delayed = None;
                    return Some(request);
                }
                None => self.input = None,
            }
        }
        self.delayed.take().and_then(|(request, deadline)| deadline.map(|_| request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::codec::{KIND_COMMAND, decode_entry, to_raft_log_id};
    use crate::raft_types::RaftVote;
    use anabranch_walog::{Entry, LogId};
    use bytes::Bytes;
    use futures::channel::mpsc;

    fn id(index: u64) -> LogId {
        LogId { term: 1, index }
    }

    /// A request with commit index `commit` and at most one entry.
    fn request(entry: Option<u64>, commit: u64) -> Request {
        let command = |index| Entry { id: id(index), kind: KIND_COMMAND, body: Bytes::new() };
        let entries = entry.map(|index| decode_entry(command(index)).expect("an entry"));
        AppendEntriesRequest {
            vote: RaftVote::new_committed(1, 1),
            prev_log_id: entry.map(|index| to_raft_log_id(id(index - 1))),
            entries: entries.into_iter().collect(),
            leader_commit: Some(to_raft_log_id(id(commit))),
        }
    }

    fn shape(request: Option<Request>) -> Option<(usize, u64)> {
        request.map(|request| (request.entries.len(), request.leader_commit.map_or(0, |id| id.index)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_notification_travels_with_the_next_entries() {
        let (requests, input) = mpsc::unbounded();
        let mut sent = Box::pin(delay_commits(input, watch::channel(0).1));
        requests.unbounded_send(request(None, 1)).expect("open");
        assert_eq!(shape(sent.next().await), Some((0, 1)), "the first request probes the follower");
        requests.unbounded_send(request(None, 2)).expect("open");
        assert_eq!(sent.next().now_or_never().map(shape), None, "the notification is delayed");
        requests.unbounded_send(request(None, 3)).expect("open");
        tokio::time::advance(BATCH_FOR).await;
        requests.unbounded_send(request(Some(5), 3)).expect("open");
        assert_eq!(shape(sent.next().await), Some((1, 3)));
        assert_eq!(sent.next().now_or_never().map(shape), None, "the notifications were superseded");
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_notification_is_sent_alone_if_no_entries_follow() {
        let (requests, input) = mpsc::unbounded();
        let mut sent = Box::pin(delay_commits(input, watch::channel(0).1));
        requests.unbounded_send(request(Some(5), 4)).expect("open");
        assert_eq!(shape(sent.next().await), Some((1, 4)));
        let since = Instant::now();
        requests.unbounded_send(request(None, 5)).expect("open");
        assert_eq!(shape(sent.next().await), Some((0, 5)));
        assert_eq!(since.elapsed().as_millis(), WAIT_MAX.as_millis(), "it is delayed no longer");
    }

    #[tokio::test(start_paused = true)]
    async fn small_entries_repeat_the_commit_index_until_a_batch_is_due() {
        let (requests, input) = mpsc::unbounded();
        let mut sent = Box::pin(delay_commits(input, watch::channel(0).1));
        let mut commit_sent_with = async |request| {
            requests.unbounded_send(request).expect("open");
            shape(sent.next().await).expect("the stream is open").1
        };
        assert_eq!(commit_sent_with(request(Some(5), 4)).await, 4);
        assert_eq!(commit_sent_with(request(Some(6), 5)).await, 4);
        tokio::time::advance(BATCH_FOR).await;
        assert_eq!(commit_sent_with(request(Some(7), 6)).await, 6, "the batch is old");
        assert_eq!(commit_sent_with(request(Some(8), 7)).await, 6);
        let large = Entry { id: id(9), kind: KIND_COMMAND, body: vec![0; BATCH_BYTES].into() };
        let large = Request { entries: vec![decode_entry(large).expect("an entry")], ..request(Some(9), 8) };
        assert_eq!(commit_sent_with(large).await, 8, "the batch is large");
        assert_eq!(commit_sent_with(request(Some(10), 10)).await, 10, "no later notification would follow");
    }

    #[tokio::test(start_paused = true)]
    async fn a_delayed_notification_is_sent_before_the_stream_ends() {
        let sent = delay_commits(stream::iter([request(Some(5), 4), request(None, 5)]), watch::channel(0).1);
        let sent: Vec<_> = sent.map(|request| shape(Some(request))).collect().await;
        assert_eq!(sent, [Some((1, 4)), Some((0, 5))]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_that_a_reader_awaits_is_sent_at_once_to_its_node_only() {
        let (requests, input) = mpsc::unbounded();
        let awaited = AwaitedCommits::default();
        let mut sent = Box::pin(delay_commits(input, awaited.watch(NodeId(2))));
        let mut sent_after = |request: Option<Request>| {
            request.into_iter().for_each(|request| requests.unbounded_send(request).expect("open"));
            sent.next().now_or_never().flatten()
        };
        assert_eq!(shape(sent_after(Some(request(Some(5), 4)))), Some((1, 4)));
        awaited.raise(NodeId(3), 5);
        assert_eq!(shape(sent_after(Some(request(None, 5)))), None);
        awaited.raise(NodeId(2), 5);
        assert_eq!(shape(sent_after(None)), Some((0, 5)), "a delayed notification");

        assert_eq!(shape(sent_after(Some(request(Some(7), 6)))), Some((1, 5)));
        assert_eq!(shape(sent_after(None)), None);
        awaited.raise(NodeId(2), 6);
        let withheld = sent_after(None).expect("the index that the entries did not carry");
        assert_eq!(withheld.prev_log_id, Some(to_raft_log_id(id(7))));
        assert_eq!(shape(Some(withheld)), Some((0, 6)));

        awaited.raise(NodeId(2), 7);
        assert_eq!(shape(sent_after(Some(request(Some(8), 7)))), Some((1, 7)), "entries carry it");
        assert_eq!(shape(sent_after(Some(request(None, 8)))), None, "later commits are delayed again");
    }
}
