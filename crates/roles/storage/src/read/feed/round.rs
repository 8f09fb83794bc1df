//! Builds one reply of a feed. Anything unusual dismisses a member, whose own read then handles it.

use super::roster::Member;
use crate::hosted_group::HostedGroup;
use crate::read::budget::ReadBudget;
use crate::read::own_copy::{permits_for, scan_in_memory, scan_with_permit};
use crate::read::{empty_reply, grant, scan_permits};
use crate::shared_state::SharedState;
use crate::tier::extension::must_wait;
use anabranch_cluster::{FeedPage, FeedReply, LeaderRead, MemberId, QUICK_REPLY_BYTES, ReadReply, ReadRequest};
use anabranch_shard::{ShardNo, ShardState};
use anabranch_types::{Counter, Monotonic, NodeId};
use std::sync::Arc;
use std::time::Duration;

/// Each page counts this much more than its records, which bounds the number of scans.
const PAGE_BYTES: usize = 1 << 10;
/// How long a reply may wait for what is not in this replica's memory: for all its scans of the store, or on a follower
/// for a committed record to be applied.
pub(in crate::read) const BLOCKING_MAX: Duration = Duration::from_millis(100);

pub(super) struct Round<'a> {
    host: &'a HostedGroup,
    pub shared: Arc<SharedState>,
    pub begun: Monotonic,
    follower: Option<NodeId>,
    reply: &'a mut FeedReply,
    bytes: usize,
}

impl<'a> Round<'a> {
    pub fn new(host: &'a HostedGroup, follower: Option<NodeId>, reply: &'a mut FeedReply) -> Self {
        Round { host, shared: host.shared(), begun: host.monotonic(), follower, reply, bytes: 0 }
    }

    /// A full reply starts no further shard. It never exceeds twice that size.
    pub fn is_full(&self) -> bool {
        self.bytes >= QUICK_REPLY_BYTES as usize
    }

    pub fn finish(self, tip: Option<Counter>, has_more: bool) {
        self.reply.tip = tip.filter(|_| !has_more);
        self.reply.has_more = has_more;
    }

    /// Brings each member of a shard to the tip, or dismisses it. One scan normally serves all.
    pub async fn serve(&mut self, no: ShardNo, members: &mut Vec<Member>) {
        let mut waiting = std::mem::take(members);
        while let Some(request) = waiting.iter().map(|member| member.read).min_by_key(|read| read.from) {
            let Some(found) = self.read(no, request).await else { break };
            let bytes = found.records.counted_bytes();

            let count = waiting.len();
            let mut served = Vec::new();
            for member in waiting.extract_if(.., |member| member.advance(request.from, &found)) {
                let is_charged = ReadBudget::at_tip(&member.read).try_charge(self.host, no, bytes);
                if is_charged && !found.records.is_empty() {
                    served.push(member.id);
                }
                if is_charged && found.millis_behind_latest == 0 {
                    members.push(member);
                } else {
                    self.reply.dismissed.push(member.id);
                }
            }
            assert!(waiting.len() < count, "a scan serves the member that it was made for");

            if !served.is_empty() {
                self.add_page(no, &request, found, served);
            }
        }
        self.reply.dismissed.extend(waiting.iter().map(|member| member.id));
    }

    async fn read(&self, no: ShardNo, request: ReadRequest) -> Option<ReadReply> {
        if must_wait(self.host.for_tier(), request.shard, request.from) {
            return None;
        }
        let held = || scan_in_memory(self.host, &self.shared, no, request, self.host.env().now());
        let found = match empty_reply(&self.shared, no, request.from).or_else(held) {
            Some(found) => found,
            None => Box::pin(self.scan_store(no, request)).await?,
        };

        // Checked last, because each of these changes can overtake the scan.
        let state = self.shared.state.read();
        let shard = state.shard_by_no(no)?;
        let is_unusual = matches!(shard.state, ShardState::Sealed { .. })
            || shard.cut.is_some_and(|cut| request.from <= cut.counter)
            || state.has_moved(request.shard.stream, request.shard.shard);
        (!is_unusual && self.bytes + found.records.plain_bytes() <= 2 * QUICK_REPLY_BYTES as usize).then_some(found)
    }

    async fn scan_store(&self, no: ShardNo, request: ReadRequest) -> Option<ReadReply> {
        let host = self.host;
        let left = (self.begun + BLOCKING_MAX).saturating_sub(host.monotonic());
        if left.is_zero() {
            return None;
        }
        let scan = async {
            let permit = scan_permits::next(permits_for(host, request.from), request.shard.stream).await?;
            scan_with_permit(host, &self.shared, no, request, host.env().now(), permit).await.ok()?
        };
        tokio::time::timeout(left, scan).await.ok()?
    }

    fn add_page(&mut self, no: ShardNo, request: &ReadRequest, found: ReadReply, members: Vec<MemberId>) {
        self.bytes += PAGE_BYTES + found.records.plain_bytes();
        let read = if let Some(follower) = self.follower
            && let Some(referral) = grant::outline(self.host, &self.shared, no, request, &found)
        {
            grant::hurry(self.host, follower, &referral);
            LeaderRead::Referred(referral)
        } else {
            self.host.count_read(request.shard, found.records.counted_bytes());
            LeaderRead::Served(found)
        };
        self.reply.pages.push(FeedPage { members, read });
    }
}
