//! Delays commit notifications so that they can travel with the next entries.
//!
//! openraft notifies followers of each commit immediately, in an empty request if it has no entries to send. That
//! doubles the messages of a moderately busy group. The delay is harmless: followers apply slightly later, and a new
//! leader commits durable entries regardless of the notifications it received.

use crate::raft_types::RaftTypes;
use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use std::time::Duration;
use tokio::time::Instant;

/// The longest delay. It exceeds the gap between entries of a busy group and is short compared with a heartbeat, which
/// also carries the commit index.
const WAIT_MAX: Duration = Duration::from_millis(20);

type Request = AppendEntriesRequest<RaftTypes>;

struct Delayer<S> {
    /// `None` once it has ended.
    input: Option<S>,
    /// The first request probes the follower's log and is never delayed.
    begun: bool,
    /// The newest empty request and the time to send it.
    delayed: Option<(Request, Instant)>,
}

/// Delays empty requests, and drops each one that a later request supersedes. The later request carries a newer commit
/// index, and its response covers both.
pub(crate) fn delay_commits<S>(input: S) -> impl Stream<Item = Request>
where
    S: Stream<Item = Request> + Unpin,
{
    let delayer = Delayer { input: Some(input), begun: false, delayed: None };
    stream::unfold(delayer, |mut delayer| async move {
        let next = delayer.next().await?;
        Some((next, delayer))
    })
}

impl<S: Stream<Item = Request> + Unpin> Delayer<S> {
    async fn next(&mut self) -> Option<Request> {
        while let Some(input) = &mut self.input {
            let next = match &self.delayed {
                None => Ok(input.next().await),
                Some((_, deadline)) => tokio::time::timeout_at(*deadline, input.next()).await,
            };
            match next {
                Ok(Some(request)) if self.begun && request.entries.is_empty() => {
                    let deadline =
                        self.delayed.take().map_or_else(|| Instant::now() + WAIT_MAX, |(_, deadline)| deadline);
                    self.delayed = Some((request, deadline));
                }
                Ok(Some(request)) => {
                    (self.begun, self.delayed) = (true, None);
                    return Some(request);
                }
                Ok(None) => self.input = None,
                Err(_) => break,
            }
        }
        self.delayed.take().map(|(request, _)| request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::codec::{KIND_COMMAND, decode_entry, to_raft_log_id};
    use crate::raft_types::RaftVote;
    use anabranch_walog::{Entry, LogId};
    use bytes::Bytes;
    use futures::FutureExt;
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
        let mut sent = Box::pin(delay_commits(input));
        requests.unbounded_send(request(None, 1)).expect("open");
        assert_eq!(shape(sent.next().await), Some((0, 1)), "the first request probes the follower");
        requests.unbounded_send(request(None, 2)).expect("open");
        assert_eq!(sent.next().now_or_never().map(shape), None, "the notification is delayed");
        requests.unbounded_send(request(None, 3)).expect("open");
        requests.unbounded_send(request(Some(5), 3)).expect("open");
        assert_eq!(shape(sent.next().await), Some((1, 3)));
        assert_eq!(sent.next().now_or_never().map(shape), None, "the notifications were superseded");
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_notification_is_sent_alone_if_no_entries_follow() {
        let (requests, input) = mpsc::unbounded();
        let mut sent = Box::pin(delay_commits(input));
        requests.unbounded_send(request(Some(5), 4)).expect("open");
        assert_eq!(shape(sent.next().await), Some((1, 4)));
        let since = Instant::now();
        requests.unbounded_send(request(None, 5)).expect("open");
        assert_eq!(shape(sent.next().await), Some((0, 5)));
        assert_eq!(since.elapsed().as_millis(), WAIT_MAX.as_millis(), "it is delayed no longer");
    }

    #[tokio::test(start_paused = true)]
    async fn a_delayed_notification_is_sent_before_the_stream_ends() {
        let sent = delay_commits(stream::iter([request(Some(5), 4), request(None, 5)]));
        let sent: Vec<_> = sent.map(|request| shape(Some(request))).collect().await;
        assert_eq!(sent, [Some((1, 4)), Some((0, 5))]);
    }
}
