//! Forgets the unreadable records that this node no longer needs to report.
//!
//! A read, a verification or a give-up clears a range when it passes it. Nothing passes one that has expired, was
//! trimmed or deleted, or whose group another node leads.

use super::{ROUND, Tier};
use crate::hosting::Hosting;
use anabranch_cluster::ShardKey;
use anabranch_types::Counter;

pub(super) async fn run(hosting: &Hosting, tier: &Tier) {
    loop {
        for (shard, counters, _) in tier.status.earlier_losses() {
            if first_needed(hosting, shard).is_none_or(|first| first >= counters.end) {
                tier.status.forget_unreadable(shard, counters.start);
            }
        }
        hosting.env.tick(ROUND).await;
    }
}

/// Where the shard's objects with visible records begin. `None` unless this node leads it.
fn first_needed(hosting: &Hosting, key: ShardKey) -> Option<Counter> {
    let host = hosting.storage.hosted(hosting.view.group_of(key)?).filter(|host| host.is_leader())?;
    let shared = host.shared();
    let state = shared.state.read();
    let shard = state.shard(key.stream, key.shard)?;
    let after_hidden = shard.tier.as_ref()?.hidden.map_or(Counter::ZERO, |last| last.counter.next());
    Some(after_hidden.max(shard.kept_from()))
}
