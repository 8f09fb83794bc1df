//! The messages of a feed: one long poll that serves a gateway's readers at the tip of a group
//! (docs/internals/design/records.md#feeds).

use crate::roles::referral::LeaderRead;
use crate::roles::storage::ReadRequest;
use anabranch_types::{Counter, NodeId};
use std::time::Duration;

/// How long a leader holds the poll of a feed, or a worker's watch. It then checks all members of the feed. This bounds
/// how long a deposed leader can keep its readers waiting.
pub const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A reply of this size crosses any supported link between nodes well within an attempt's timeout.
pub const QUICK_REPLY_BYTES: u64 = 1 << 20;

/// A random number that the gateway chooses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeedId(pub u64);

/// A reader of one feed. It gets a new id whenever it joins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberId(pub u64);

#[derive(Debug, Clone)]
pub struct FeedPoll {
    pub feed: FeedId,
    /// The number of replies that the gateway has queued. Round 0 opens the feed.
    pub round: u64,
    /// The new members, each with the long poll that it would make itself.
    pub joined: Vec<(MemberId, ReadRequest)>,
    pub left: Vec<MemberId>,
    /// Whether the leader may wait for records.
    pub waits: bool,
    /// As in [`crate::StorageNode::read_or_refer`]. The router sets it.
    pub follower: Option<NodeId>,
}

/// `R` holds the records of a page. The router replaces each referral with its records.
#[derive(Debug, Clone)]
pub struct FeedReply<R = LeaderRead> {
    pub round: u64,
    /// At most one for each member.
    pub pages: Vec<FeedPage<R>>,
    /// These members continue with their own reads, after their page if they have one.
    pub dismissed: Vec<MemberId>,
    /// Set if the leader has checked all members. Those that it has not dismissed now have every record below this
    /// counter.
    pub tip: Option<Counter>,
    /// Whether the reply had no space for the records of some members.
    pub has_more: bool,
}

/// The next records of some members of one shard. The leader has charged each of them.
#[derive(Debug, Clone)]
pub struct FeedPage<R = LeaderRead> {
    pub members: Vec<MemberId>,
    pub read: R,
}

impl<R> FeedReply<R> {
    pub fn empty(round: u64) -> Self {
        FeedReply { round, pages: Vec::new(), dismissed: Vec::new(), tip: None, has_more: false }
    }

    /// Converts each page. The members of a page that fails are dismissed, because they would skip its records.
    pub fn convert<T>(self, mut convert: impl FnMut(R) -> Option<T>) -> FeedReply<T> {
        let FeedReply { round, pages, mut dismissed, tip, has_more } = self;
        let mut converted = Vec::with_capacity(pages.len());
        for FeedPage { members, read } in pages {
            match convert(read) {
                Some(read) => converted.push(FeedPage { members, read }),
                None => dismissed.extend(members),
            }
        }
        FeedReply { round, pages: converted, dismissed, tip, has_more }
    }
}
