//! The members of a feed and their queues. It has no tasks and reads no clock.
//!
//! A member's queue continues its records without a gap. So a member that misses a page gets no later one.

use super::page::{Claim, Page, SharedPage};
use anabranch_cluster::{FeedId, FeedPage, FeedPoll, FeedReply, MemberId, ReadRequest};
use anabranch_memory::MemoryBudget;
use anabranch_runtime::{MOMENT, SLOW_AFTER};
use anabranch_types::{Counter, Monotonic};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Waker};

/// The most joins, and the most departures, in one poll. This keeps a poll within a message of the read stream.
const NEWS_MAX: usize = 256;
/// A member is dismissed once it has this many pages, or more than its next read may return.
const QUEUED_PAGES_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Members {
    by_id: BTreeMap<MemberId, Member>,
    next_id: MemberId,
    /// No poll has named the members from this id on.
    unannounced: MemberId,
    left: Vec<MemberId>,
    next_round: u64,
    expire_at: Monotonic,
    is_closed: bool,
}

struct Member {
    /// Its `from` is the first counter that the reader has not taken.
    read: ReadRequest,
    memory: MemoryBudget,
    queue: VecDeque<(Claim, Monotonic)>,
    is_dismissed: bool,
    /// The last round that found the member at the tip, and that tip.
    confirmed: Option<(u64, Counter)>,
    waker: Option<Waker>,
}

impl Members {
    pub fn join(&mut self, read: ReadRequest, memory: MemoryBudget) -> Option<MemberId> {
        if self.is_closed {
            return None;
        }
        let id = self.next_id;
        self.next_id.0 += 1;
        let member = Member { read, memory, queue: VecDeque::new(), is_dismissed: false, confirmed: None, waker: None };
        self.by_id.insert(id, member);
        Some(id)
    }

    pub fn leave(&mut self, id: MemberId) {
        if self.by_id.remove(&id).is_some_and(|member| !member.is_dismissed) && id < self.unannounced {
            self.left.push(id);
        }
    }

    pub fn close(&mut self) {
        self.is_closed = true;
        std::mem::take(&mut self.by_id).into_values().filter_map(|member| member.waker).for_each(Waker::wake);
    }

    /// Whether the leader has yet to learn of a join or a departure.
    pub fn has_news(&self) -> bool {
        self.unannounced < self.next_id || !self.left.is_empty()
    }

    pub fn next_round(&self) -> u64 {
        self.next_round
    }

    /// The request of any of these members.
    pub fn read_of(&self, ids: &[MemberId]) -> Option<ReadRequest> {
        ids.iter().find_map(|id| self.by_id.get(id)).map(|member| member.read)
    }

    /// `None` if no member remains. Call it only after the previous poll's reply was received.
    pub fn next_poll(&mut self, feed: FeedId) -> Option<FeedPoll> {
        if self.by_id.is_empty() {
            return None;
        }
        let mut new = self.by_id.range(self.unannounced..);
        let joined = new.by_ref().take(NEWS_MAX).map(|(id, member)| (*id, member.read)).collect();
        self.unannounced = new.next().map_or(self.next_id, |(id, _)| *id);
        debug_assert!(self.unannounced <= self.next_id, "the next member to join is still to be announced");
        let left = self.left.split_off(self.left.len().saturating_sub(NEWS_MAX));

        let round = self.next_round;
        self.next_round += 1;
        // The first poll never waits, because a call that wakes it could arrive before the feed exists.
        Some(FeedPoll { feed, round, joined, left, waits: round > 0 && !self.has_news(), follower: None })
    }

    /// Queues the reply to the last poll, and returns the readers to wake. Any other reply ends the feed.
    pub fn receive(&mut self, reply: FeedReply<Arc<SharedPage>>, now: Monotonic) -> Vec<Waker> {
        let FeedReply { round, pages, mut dismissed, tip, .. } = reply;
        if self.next_round.checked_sub(1) != Some(round) {
            self.close();
        }

        let mut woken = Vec::with_capacity(pages.len());
        for FeedPage { members, read: page } in pages {
            for id in &members {
                let Some(member) = self.by_id.get_mut(id).filter(|member| !member.is_dismissed) else { continue };
                if !member.push(&page, members.len() > 1, now) {
                    // At once, because a later page would leave a gap.
                    member.is_dismissed = true;
                    dismissed.push(*id);
                }
                woken.extend(member.waker.take());
            }
        }

        for id in dismissed {
            let Some(member) = self.by_id.get_mut(&id) else { continue };
            member.is_dismissed = true;
            woken.extend(member.waker.take());
            self.left.push(id);
        }

        if let Some(tip) = tip {
            self.by_id.range_mut(..self.unannounced).for_each(|(_, member)| member.confirmed = Some((round, tip)));
        }

        if now >= self.expire_at {
            self.expire_at = now + SLOW_AFTER;
            self.left.extend(self.by_id.extract_if(.., |_, member| member.is_over(now)).map(|(id, _)| id));
        }
        woken
    }

    /// The queued pages that fit in `request`. `None` if the reader must make its own read.
    pub fn take(&mut self, id: MemberId, request: &ReadRequest, now: Monotonic, waker: &Waker) -> Poll<Option<Page>> {
        // The positions differ if the reader has not delivered all of its last page.
        match self.by_id.get_mut(&id).filter(|member| member.read.from == request.from && !member.is_over(now)) {
            None => Poll::Ready(None),
            Some(member) if member.queue.is_empty() => {
                member.waker = Some(waker.clone());
                Poll::Pending
            }
            Some(member) => Poll::Ready(member.take(request, now)),
        }
    }

    /// An empty page, if the leader has found the member at the tip in `first_round` or later.
    pub fn take_empty(&mut self, id: MemberId, first_round: u64) -> Option<Page> {
        let member = self.by_id.get_mut(&id).filter(|member| !member.is_dismissed && member.queue.is_empty())?;
        let (_, tip) = member.confirmed.filter(|(round, _)| *round >= first_round)?;
        member.read.from = member.read.from.max(tip);
        Some(Page::of(Vec::new(), member.read.from, 0))
    }
}

impl Member {
    /// An old page is dropped, because the memory of a queue cannot be reclaimed, and its records may expire.
    fn is_over(&self, now: Monotonic) -> bool {
        self.queue.front().map_or(self.is_dismissed, |(_, queued_at)| now >= *queued_at + SLOW_AFTER)
    }

    /// Returns whether it has queued the page and has space for another.
    fn push(&mut self, page: &Arc<SharedPage>, is_shared: bool, now: Monotonic) -> bool {
        debug_assert!(!self.is_dismissed, "a dismissed member gets no later page");
        let Some(grant) = self.memory.try_grant(page.reply.records.plain_bytes()) else { return false };
        self.queue.push_back((Claim { page: Arc::clone(page), grant, is_shared }, now));

        let bytes: u64 = self.queue.iter().map(|(claim, _)| claim.page.reply.records.counted_bytes()).sum();
        self.queue.len() < QUEUED_PAGES_MAX && bytes <= self.read.bytes_max
    }

    fn take(&mut self, request: &ReadRequest, now: Monotonic) -> Option<Page> {
        let mut count = 0;
        let mut bytes = 0;
        let fitting = self.queue.iter().take_while(|(claim, _)| {
            count += claim.page.reply.records.len();
            bytes += claim.page.reply.records.counted_bytes();
            count == 1 || (count <= request.records_max && bytes <= request.bytes_max)
        });
        let (last, (claim, queued_at)) = fitting.enumerate().last()?;

        // An older page may no longer end at the tip, so its age counts as the reader's lag.
        let age = now.saturating_sub(*queued_at);
        let is_newest = last + 1 == self.queue.len() && age < MOMENT;
        let waited_ms = if is_newest { 0 } else { (age.as_millis() as u64).max(1) };
        let millis_behind_latest = claim.page.reply.millis_behind_latest.saturating_add(waited_ms);

        self.read.from = claim.page.reply.next;
        let claims = self.queue.drain(..=last).map(|(claim, _)| claim).collect();
        Some(Page::of(claims, self.read.from, millis_behind_latest))
    }
}

#[cfg(test)]
mod tests;
