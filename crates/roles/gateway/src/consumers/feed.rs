//! One long poll for each group, which serves all of this gateway's readers at the tip
//! (docs/internals/design/records.md#feeds).
//!
//! A feed's task only fills queues, so it waits for no client and no key. Any failure ends the feed, and its members
//! return to their own reads.

#[cfg(feature = "planted-bugs")]
mod faults;
mod members;
mod page;

pub(super) use page::Page;

use super::cursor::OVERRUN_MAX;
use crate::gateway::Gateway;
use anabranch_cluster::{
    FeedId, FeedPoll, FeedReply, LEADER_CHECK_INTERVAL, MemberId, NodeError, ReadReply, ReadRequest, StorageNode,
};
use anabranch_memory::MemoryBudget;
use anabranch_runtime::OnFailure;
use anabranch_types::GroupId;
use members::Members;
use page::SharedPage;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Feeds(Mutex<BTreeMap<GroupId, Arc<Feed>>>);

#[derive(Default)]
struct Feed {
    members: Mutex<Members>,
    /// Notified when a member joins or leaves.
    changed: Notify,
}

/// A reader's place in a feed. Dropping it leaves the feed.
pub(super) struct Membership {
    feed: Arc<Feed>,
    id: MemberId,
}

impl Membership {
    /// Joins at the position of `request`. An earlier read of the same reader must have passed a barrier.
    pub fn join(gateway: &Gateway, request: ReadRequest, memory: MemoryBudget) -> Option<Self> {
        let group = gateway.view.group_of(request.shard)?;

        let mut feeds = gateway.feeds.0.lock();
        let is_new = !feeds.contains_key(&group);
        let feed = Arc::clone(feeds.entry(group).or_default());
        drop(feeds);

        let id = feed.members.lock().join(ReadRequest { group, ..request }, memory)?;
        feed.changed.notify_one();
        if is_new {
            let poller = Poller { gateway: gateway.clone(), group, feed: Arc::clone(&feed) };
            gateway.env.tasks.spawn_until_stopped("feed", OnFailure::Log, poller.run());
        }
        Some(Membership { feed, id })
    }

    /// Serves a long poll. `None` if the reader must leave and make its own read. Cancel-safe.
    pub async fn read(&self, gateway: &Gateway, request: &ReadRequest) -> Option<Page> {
        let members = &self.feed.members;
        let first_round = members.lock().next_round();
        let queued = poll_fn(|cx| members.lock().take(self.id, request, gateway.env.clock.monotonic(), cx.waker()));
        let page = match tokio::time::timeout(request.wait_max, queued).await {
            Ok(page) => page?,
            Err(_) => members.lock().take_empty(self.id, first_round)?,
        };

        // The records may have been trimmed while they were queued.
        let kept_from = gateway.view.load().map.stream(request.shard.stream)?.stream.kept_from(request.shard.shard);
        if request.from < kept_from {
            return None;
        }
        page.count_served();
        Some(page)
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.feed.members.lock().leave(self.id);
        self.feed.changed.notify_one();
    }
}

/// The task of a feed. Dropping it ends the feed.
struct Poller {
    gateway: Gateway,
    group: GroupId,
    feed: Arc<Feed>,
}

impl Poller {
    async fn run(self) {
        let env = &self.gateway.env;
        let id = FeedId(env.random.u64());
        #[cfg(feature = "planted-bugs")]
        let mut faults = faults::Repeats::default();
        loop {
            let Some(poll) = self.feed.members.lock().next_poll(id) else { return };
            let deadline = env.clock.monotonic() + LEADER_CHECK_INTERVAL + OVERRUN_MAX;
            let attempt = |leader, _| self.attempt(leader, &poll);
            let reply =
                match self.gateway.router.call_long_poll(self.group, deadline, LEADER_CHECK_INTERVAL, attempt).await {
                    Ok(Some(reply)) => reply,
                    ended => {
                        tracing::debug!(group = %self.group, round = poll.round, error = ?ended.err(), "a feed ended");
                        return;
                    }
                };
            #[cfg(feature = "planted-bugs")]
            let reply = faults.repeat_some(env, reply);

            match self.distribute(reply) {
                Duration::ZERO => tokio::task::yield_now().await,
                pause => env.sleep(pause).await,
            }
        }
    }

    async fn attempt(
        &self,
        leader: Arc<dyn StorageNode>,
        poll: &FeedPoll,
    ) -> Result<Option<FeedReply<ReadReply>>, NodeError> {
        let members = &self.feed.members;
        let read_of = |ids: &[MemberId]| members.lock().read_of(ids);
        // Only the next poll can carry joins and departures. Cancelling this one could lose its reply.
        let interrupt = async {
            while !members.lock().has_news() {
                self.feed.changed.notified().await;
            }
            leader.wake_feed(self.group, poll.feed).await?;
            pending().await
        };
        let reply = tokio::select! {
            biased;
            reply = self.gateway.router.feed(&leader, self.group, poll.clone(), &read_of) => reply,
            failure = interrupt, if poll.waits => failure,
        };
        #[cfg(feature = "planted-bugs")]
        let reply = faults::lose_some(&self.gateway.env, reply?);
        reply
    }

    /// Queues the pages of `reply`, and returns the pause before the next poll.
    fn distribute(&self, reply: FeedReply<ReadReply>) -> Duration {
        let now = self.gateway.env.clock.monotonic();
        let events = reply.pages.iter().map(|page| page.members.len() as u64).sum();
        let bytes = reply.pages.iter().map(|page| page.members.len() as u64 * page.read.records.counted_bytes()).sum();
        let next_poll_at = self.gateway.spacing.next_poll_at(now, events, bytes);
        let pause = if reply.has_more { Duration::ZERO } else { next_poll_at.saturating_sub(now) };

        let reply = reply.convert(SharedPage::copy_of);
        let woken = self.feed.members.lock().receive(reply, now);
        woken.into_iter().for_each(Waker::wake);
        pause
    }
}

impl Drop for Poller {
    fn drop(&mut self) {
        self.gateway.feeds.0.lock().remove(&self.group);
        self.feed.members.lock().close();
    }
}
