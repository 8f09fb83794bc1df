//! The read barrier: a majority confirms that this replica still leads. A read that does not wait, such as GetRecords,
//! always passes its own. The continued reads of streaming readers share one.
//!
//! Applied state is committed on every replica, so records, positions and shard ends need no barrier (I5). The barrier
//! proves that a reply at the tip lacks no acknowledged record, and it sends the readers of a deposed leader elsewhere.
//! A reader gets that proof with its first read. Afterwards, any reader's barrier of the last moment is enough.

use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NodeError, ReadRequest};
use anabranch_runtime::MOMENT;
use anabranch_types::Monotonic;
use parking_lot::Mutex;

/// The term and the start time of the newest barrier that a read has passed.
#[derive(Default)]
pub(crate) struct LastBarrier(Mutex<Option<(u64, Monotonic)>>);

impl LastBarrier {
    fn record(&self, term: u64, started: Monotonic) {
        let mut last = self.0.lock();
        *last = Some((term, started)).max(*last);
    }

    /// A barrier of an earlier term does not count, because a new leader may not have applied all committed entries.
    fn is_recent(&self, term: u64, now: Monotonic) -> bool {
        let last = *self.0.lock();
        last.is_some_and(|(passed_in, started)| passed_in == term && now < started + MOMENT)
    }
}

/// Confirms that this replica may serve `request`.
pub(crate) async fn pass(host: &HostedGroup, request: &ReadRequest) -> Result<(), NodeError> {
    let term = host.group().term();
    let may_share = is_continued(host, term, request);
    if !may_share && request.confirmation.is_some() {
        // Other reads cannot share this barrier, because the request may have been delayed for any time.
        return host.leader_barrier(request.confirmation).await;
    }
    pass_or_share(host, term, may_share).await
}

pub(super) async fn pass_or_share(host: &HostedGroup, term: u64, may_share: bool) -> Result<(), NodeError> {
    let now = host.monotonic();
    if may_share && host.last_barrier().is_recent(term, now) {
        return host.check_leader();
    }
    host.leader_barrier(None).await?;
    host.last_barrier().record(term, now);
    Ok(())
}

/// Whether an earlier read of the same reader has passed a barrier. A gRPC Follow call starts with a read that does not
/// wait, and a subscription gets its slot after a barrier. Only a barrier proves that a shard is absent.
fn is_continued(host: &HostedGroup, term: u64, request: &ReadRequest) -> bool {
    if request.wait_max.is_zero() {
        return false;
    }
    let shared = host.shared();
    let no = shared.state.read().shard(request.shard.stream, request.shard.shard).map(|shard| shard.no);
    no.is_some_and(|no| request.subscription.is_none_or(|read| host.subscriptions().holds(term, no, &read)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_barrier_is_shared_briefly_and_only_in_its_term() {
        let (last, started) = (LastBarrier::default(), Monotonic::from_secs(9));
        assert!(!last.is_recent(0, Monotonic::ZERO));
        last.record(3, started);
        last.record(3, started.minus(MOMENT));
        assert!(last.is_recent(3, started + MOMENT / 2), "an older barrier that ends later does not replace it");
        assert!(!last.is_recent(3, started + MOMENT));
        assert!(!last.is_recent(4, started));
    }
}
