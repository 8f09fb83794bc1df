//! The members of a feed, their positions, and the shards that need a read.

use anabranch_cluster::{MemberId, ReadReply, ReadRequest};
use anabranch_shard::ShardNo;
use anabranch_types::Counter;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

#[derive(Default)]
pub(super) struct Roster {
    shards: BTreeMap<ShardNo, FedShard>,
    /// Oldest first, so that a busy shard starves no other.
    due: VecDeque<ShardNo>,
}

#[derive(Default)]
pub(super) struct FedShard {
    pub members: Vec<Member>,
    /// Whether its next change will be noted.
    pub is_watched: bool,
    is_due: bool,
}

pub(super) struct Member {
    pub id: MemberId,
    /// Every record below its `from` was sent to the member.
    pub read: ReadRequest,
}

impl Member {
    /// Moves past `reply` if that continues its records within its limits. `reply` was read from the counter `from`.
    ///
    /// The positions of members that need the same records can differ, because counters span the group.
    pub fn advance(&mut self, from: Counter, reply: &ReadReply) -> bool {
        let read = &mut self.read;
        let records = &reply.records;
        let continues = from <= read.from && records.first().is_none_or(|first| read.from <= first.counter);
        let fits =
            records.len() <= 1 || (records.len() <= read.records_max && records.counted_bytes() <= read.bytes_max);
        if continues && fits {
            read.from = read.from.max(reply.next);
        }
        continues && fits
    }
}

impl Roster {
    /// The shard becomes due, because a put may have raced with the join.
    pub fn add(&mut self, no: ShardNo, member: Member) {
        self.make_due(no).members.push(member);
    }

    pub fn remove(&mut self, mut left: Vec<MemberId>) {
        if left.is_empty() {
            return;
        }
        left.sort_unstable();
        for shard in self.shards.values_mut() {
            shard.members.retain(|member| left.binary_search(&member.id).is_err());
        }
    }

    /// The shard has no record in `empty`. Its members skip that range, so that their scan stays in memory.
    pub fn note_change(&mut self, no: ShardNo, empty: Range<Counter>) {
        let shard = self.make_due(no);
        shard.is_watched = false;
        for member in shard.members.iter_mut().filter(|member| empty.contains(&member.read.from)) {
            member.read.from = empty.end;
        }
    }

    pub fn make_all_due(&mut self) {
        for (no, shard) in &mut self.shards {
            if !std::mem::replace(&mut shard.is_due, true) {
                self.due.push_back(*no);
            }
        }
    }

    fn make_due(&mut self, no: ShardNo) -> &mut FedShard {
        let shard = self.shards.entry(no).or_default();
        if !std::mem::replace(&mut shard.is_due, true) {
            self.due.push_back(no);
        }
        shard
    }

    pub fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// The caller must bring each member of the shard to the tip, or remove it.
    pub fn next_due(&mut self) -> Option<(ShardNo, &mut FedShard)> {
        loop {
            let no = self.due.pop_front()?;
            let shard = self.shards.get_mut(&no)?;
            shard.is_due = false;
            if shard.is_watched || !shard.members.is_empty() {
                return self.shards.get_mut(&no).map(|shard| (no, shard));
            }
            self.shards.remove(&no);
        }
    }
}

#[cfg(test)]
mod tests;
