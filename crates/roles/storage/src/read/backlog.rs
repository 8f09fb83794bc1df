//! Estimates from memory how much a read would return.

use crate::local_replica::LocalReplica;
use crate::shared_state::SharedState;
use anabranch_cluster::ReadRequest;
use anabranch_shard::Extent;
use anabranch_types::{Counter, Timestamp};

/// The assumed size of a record, for a read that is limited by their number.
const RECORD_BYTES: u64 = 1 << 10;

/// Enough records to repay the calls of a read that the leader grants without a scan.
#[derive(PartialEq, Eq)]
pub(super) enum Backlog {
    /// The read may reach the newest record.
    NearTip,
    FarBehind,
}

impl Backlog {
    pub fn of(replica: &LocalReplica, shared: &SharedState, request: &ReadRequest) -> Option<Self> {
        let bytes_min = replica.options().follower_read_bytes_min;
        let bytes_max = request.bytes_max.min(RECORD_BYTES.saturating_mul(request.records_max as u64));
        // The first read of a subscription claims its slot only when it succeeds, which a grant cannot know.
        if bytes_max < bytes_min || request.subscription.is_some_and(|subscription| subscription.begins) {
            return None;
        }
        let state = shared.state.read();
        let shard = state.shard(request.shard.stream, request.shard.shard)?;
        // Only the leader reads the tier.
        if state.released_target(shard, request.from, Timestamp::EPOCH).is_some()
            && super::tiered::checks_releases(replica)
        {
            return None;
        }
        let bytes = bytes_from(&shard.extents, request.from);
        (bytes >= bytes_min).then_some(if bytes / 2 < bytes_max { Backlog::NearTip } else { Backlog::FarBehind })
    }
}

/// Estimates a shard's bytes from `from` on. It assumes that the log entries of an extent are of equal size.
pub(crate) fn bytes_from(extents: &[Extent], from: Counter) -> u64 {
    let entries =
        |first: Counter, last: Counter| u128::from((last.bits() >> 16).saturating_sub(first.bits() >> 16) + 1);
    let bytes =
        extents.iter().rev().take_while(|extent| extent.last >= from).map(|&Extent { first, last, bytes, .. }| {
            (u128::from(bytes) * entries(from.max(first), last)).div_ceil(entries(first, last)) as u64
        });
    bytes.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_shard::BucketId;

    #[test]
    fn a_backlog_is_the_unread_share_of_each_extent() {
        let at = |index| Counter::new(0, index, 0);
        let extent = |first, last| Extent {
            bucket: BucketId(0),
            first: at(first),
            last: at(last),
            arrival: Timestamp::EPOCH,
            bytes: 1_000,
        };
        let extents = [extent(1, 10), extent(21, 120)];
        assert_eq!([0, 6, 15, 120, 121].map(|from| bytes_from(&extents, at(from))), [2_000, 1_500, 1_000, 10, 0]);
    }
}
