//! The leader's side of the feeds of a group (docs/internals/design/records.md#feeds).
//!
//! `feed/roster.rs` has the members and their positions, and `feed/round.rs` reads for them.

mod roster;
mod round;

pub(super) use round::BLOCKING_MAX;

use super::barrier;
use super::budget::ReadBudget;
use crate::hosted_group::HostedGroup;
use crate::shared_state::SharedState;
use anabranch_cluster::{FeedId, FeedPoll, FeedReply, LEADER_CHECK_INTERVAL, MemberId, NodeError, ReadRequest};
use anabranch_runtime::STALLED_AFTER;
use anabranch_shard::ShardNo;
use anabranch_types::{Counter, Monotonic};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use roster::{Member, Roster};
use round::Round;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Feeds(Mutex<BTreeMap<FeedId, Entry>>);

struct Entry {
    /// A running poll owns the feed, so one that fails or is cancelled ends it.
    feed: Option<Feed>,
    wake: Arc<Notify>,
    polled_at: Monotonic,
}

#[derive(Default)]
struct Feed {
    term: u64,
    next_round: u64,
    check_at: Monotonic,
    roster: Roster,
    /// Each yields a shard that has changed, and a range of counters before the change in which the shard has no
    /// record.
    changes: FuturesUnordered<BoxFuture<'static, (ShardNo, Range<Counter>)>>,
}

impl Feeds {
    /// Ends the wait of the feed's current poll, or else of its next one.
    pub fn wake(&self, feed: FeedId) {
        if let Some(entry) = self.0.lock().get(&feed) {
            entry.wake.notify_one();
        }
    }

    pub fn forget_idle(&self, now: Monotonic) {
        self.0.lock().retain(|_, entry| now < entry.polled_at + STALLED_AFTER);
    }

    /// `None` unless the gateway has queued every earlier reply, because the positions here assume that.
    fn take(&self, poll: &FeedPoll, term: u64, now: Monotonic) -> Option<(Feed, Arc<Notify>)> {
        let mut entries = self.0.lock();
        let entry = entries.entry(poll.feed).or_insert_with(|| {
            let feed = Feed { term, check_at: now + LEADER_CHECK_INTERVAL, ..Feed::default() };
            Entry { feed: Some(feed), wake: Arc::default(), polled_at: now }
        });
        entry.polled_at = now;
        let feed = entry.feed.take().filter(|feed| feed.term == term && feed.next_round == poll.round)?;
        Some((feed, Arc::clone(&entry.wake)))
    }

    fn put_back(&self, id: FeedId, feed: Feed) {
        if let Some(entry) = self.0.lock().get_mut(&id) {
            entry.feed = Some(Feed { next_round: feed.next_round + 1, ..feed });
        }
    }
}

pub(crate) async fn poll(host: &HostedGroup, poll: FeedPoll) -> Result<Option<FeedReply>, NodeError> {
    let term = host.group().term();
    barrier::pass_or_share(host, term, true).await?;
    let Some((mut feed, wake)) = host.feeds().take(&poll, term, host.monotonic()) else { return Ok(None) };

    let mut reply = FeedReply::empty(poll.round);
    feed.roster.remove(poll.left);
    for (id, read) in poll.joined {
        if feed.join(host, id, read).await.is_err() {
            reply.dismissed.push(id);
        }
    }

    let mut waits = poll.waits;
    loop {
        feed.serve(Round::new(host, poll.follower, &mut reply)).await;
        // Check after registering for changes, so that a term that begins later ends the wait below.
        host.check_leader()?;
        if host.group().term() != term {
            return Ok(None);
        }
        if !waits || !reply.pages.is_empty() || !reply.dismissed.is_empty() || reply.tip.is_some() {
            break;
        }

        tokio::select! {
            biased;
            () = wake.notified() => waits = false,
            Some((no, empty)) = feed.changes.next() => feed.roster.note_change(no, empty),
            () = host.env().sleep(feed.check_at.saturating_sub(host.monotonic())) => {}
        }
    }
    host.feeds().put_back(poll.feed, feed);
    Ok(Some(reply))
}

impl Feed {
    async fn join(&mut self, host: &HostedGroup, id: MemberId, read: ReadRequest) -> Result<(), NodeError> {
        let no = super::shard_no(host, &host.shared(), &read)?;
        ReadBudget::at_tip(&read).begin(host, no, &read).await?;

        #[cfg(feature = "planted-bugs")]
        let read = if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::JoinSkipsRecords) {
            ReadRequest { from: host.shared().published(), ..read }
        } else {
            read
        };
        self.roster.add(no, Member { id, read });
        Ok(())
    }

    /// Reads the shards that are due, in their order, until the reply is full.
    async fn serve(&mut self, mut round: Round<'_>) {
        while let Some(Some((no, empty))) = self.changes.next().now_or_never() {
            self.roster.note_change(no, empty);
        }

        // A takeover or a trim signals no change.
        let tip = (round.begun >= self.check_at).then(|| round.shared.published());
        if tip.is_some() {
            self.check_at = round.begun + LEADER_CHECK_INTERVAL;
            self.roster.make_all_due();
        }

        while !round.is_full()
            && let Some((no, shard)) = self.roster.next_due()
        {
            if !std::mem::replace(&mut shard.is_watched, true) {
                self.changes.push(next_change(&round.shared, no));
            }
            round.serve(no, &mut shard.members).await;
        }
        round.finish(tip, self.roster.has_due());
    }
}

/// Call it before reading the shard. A batch is then either visible to that read or completes the future.
fn next_change(shared: &SharedState, no: ShardNo) -> BoxFuture<'static, (ShardNo, Range<Counter>)> {
    let signal = shared.waiters.register(no);
    let since = shared.published();
    Box::pin(async move { (no, since..signal.wait().await.from) })
}
