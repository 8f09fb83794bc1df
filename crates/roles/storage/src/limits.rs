//! In-memory state with which a group's leader enforces and measures per-shard throughput.

pub(crate) mod budgets;
pub(crate) mod consumption;
pub(crate) mod loads;
pub(crate) mod subscriptions;

use crate::hosted_group::HostedGroup;
use crate::shared_state::SharedState;
use anabranch_cluster::{NodeError, ShardKey};
use anabranch_shard::ShardNo;
use anabranch_types::{ShardLimits, StreamUid};
use std::sync::Arc;

impl HostedGroup {
    /// The limits of each shard of `stream`, by this node's view of the catalog. `None` if it has none.
    pub(crate) fn limits_of(&self, stream: StreamUid) -> Option<ShardLimits> {
        let own = self.view().and_then(|view| view.stream_limits(stream));
        own.unwrap_or_default().enforced(self.options().limits)
    }

    /// Rebuilds the missing budgets of `keys` from their recent writes, including those accepted by earlier leaders
    /// (I8), and applies changed limits. Call it before every put and read.
    pub(crate) async fn ensure_budgets(&self, keys: &[ShardKey]) -> Result<(), NodeError> {
        let known = |shared: &SharedState| -> Vec<(ShardNo, Option<ShardLimits>)> {
            let state = shared.state.read();
            let shards = keys.iter().filter_map(|key| state.shard(key.stream, key.shard));
            shards.map(|shard| (shard.no, self.limits_of(shard.stream))).collect()
        };
        let shards = known(&self.shared());
        let clock = || self.monotonic();
        if shards.len() == keys.len() && self.budgets().update(self.group().term(), shards, clock).is_empty() {
            return Ok(());
        }

        // A new leader may not have applied its predecessor's puts and new shards yet.
        self.leader_barrier(None).await?;
        let guard = self.budgets().rebuild_lock().await;
        let term = self.group().term();
        let now = self.env().now();
        let begun = self.monotonic();
        let shared = self.shared();
        let budgets = Arc::clone(self.budgets());
        let missing = budgets.update(term, known(&shared), || begun);

        let (recent, idle): (Vec<_>, Vec<_>) =
            missing.into_iter().partition(|(no, _)| consumption::is_recent(&shared, *no, now));
        idle.into_iter().for_each(|(no, limits)| budgets.init(term, no, &limits, Vec::new(), begun));
        if recent.is_empty() {
            return Ok(());
        }

        // The rebuild continues if the caller is cancelled, so it never has to be repeated.
        let state = Arc::clone(&shared);
        let read = self.read_store(&shared, move || {
            let _guard = guard;
            for (no, limits) in recent {
                budgets.init(term, no, &limits, consumption::recent_writes(&state, no, now, &limits)?, begun);
            }
            Ok(())
        });
        read.await
    }

    /// Frees the budgets and subscriptions of the shards that were dropped or have moved.
    pub(crate) fn forget_absent_shards(&self) {
        let shared = self.shared();
        let state = shared.state.read();
        self.budgets().retain(|no| state.shard_by_no(no).is_some());
        self.subscriptions().retain(|no| state.shard_by_no(no).is_some());
    }
}
