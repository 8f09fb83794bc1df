//! Repeats a call after a split has moved its shards to another group.

use super::ViewWatch;
use crate::error::NodeError;
use crate::roles::storage::ShardKey;
use anabranch_runtime::Env;
use anabranch_types::{GroupId, Monotonic};
use std::time::Duration;

/// The longest wait for a newer view. The view that lags may be the leader's.
const RETRY_AFTER: Duration = Duration::from_millis(100);

impl ViewWatch {
    /// Repeats `call` while it fails with [`NodeError::Moved`]. It must be safe to repeat, and must take its groups
    /// from the newest view each time.
    ///
    /// # Errors
    /// Those of `call`. `Moved` only near `deadline`.
    pub async fn follow_moves<T, Fut>(
        &self,
        env: &Env,
        deadline: Monotonic,
        call: impl Fn() -> Fut,
    ) -> Result<T, NodeError>
    where
        Fut: Future<Output = Result<T, NodeError>>,
    {
        loop {
            let version = self.0.view.load().map.version();
            match call().await {
                Err(NodeError::Moved { .. }) if env.clock.monotonic() + 2 * RETRY_AFTER < deadline => {}
                result => return result,
            }
            self.wait_within(RETRY_AFTER, move |view| view.map.version() > version).await;
        }
    }

    /// As [`ViewWatch::follow_moves`], for a call to the group of one shard. `known` is its group in an earlier view.
    ///
    /// # Errors
    /// Also `NoSuchShard` if the shard has left both the catalog and that group.
    pub async fn follow_shard<T, Fut>(
        &self,
        env: &Env,
        shard: ShardKey,
        known: GroupId,
        deadline: Monotonic,
        call: impl Fn(GroupId) -> Fut,
    ) -> Result<T, NodeError>
    where
        Fut: Future<Output = Result<T, NodeError>>,
    {
        let attempt = || async {
            let current = self.group_of(shard);
            if current.is_none() && self.load().map.group(known).is_none() {
                return Err(NodeError::NoSuchShard { group: known });
            }
            match call(current.unwrap_or(known)).await {
                Err(NodeError::Moved { group }) if current.is_none() => Err(NodeError::NoSuchShard { group }),
                result => result,
            }
        };
        self.follow_moves(env, deadline, attempt).await
    }

    /// The shard's group in the newest view.
    pub fn group_of(&self, shard: ShardKey) -> Option<GroupId> {
        Some(self.0.view.load().map.stream(shard.stream)?.shard(shard.shard)?.group)
    }
}
