//! When each shard last stored a record of the producer.
//!
//! Several lanes can share a throttled shard, and one of them can get nothing through for minutes. The progress of the
//! whole producer would not do: a healthy shard would keep the records of a dead one retrying forever.

use crate::Error;
use anabranch_types::Monotonic;
use std::collections::HashMap;
use std::sync::Arc;

/// More shards than a stream has open.
const SHARDS_MAX: usize = 1 << 17;

#[derive(Default)]
pub(super) struct ShardProgress {
    stored_at: HashMap<Arc<str>, Monotonic>,
    /// The shards that have stored a record since the last `advance`.
    noted: Vec<Arc<str>>,
}

impl ShardProgress {
    pub fn note_stored(&mut self, shard_id: &Arc<str>) {
        if self.noted.last() != Some(shard_id) {
            self.noted.push(Arc::clone(shard_id));
        }
    }

    pub fn advance(&mut self, now: Monotonic) {
        if self.stored_at.len() > SHARDS_MAX {
            self.stored_at.clear();
        }
        self.stored_at.extend(self.noted.drain(..).map(|shard_id| (shard_id, now)));
    }

    pub fn stored_at(&self, shard_id: &str) -> Option<Monotonic> {
        self.stored_at.get(shard_id).copied()
    }
}

/// The shard that a throttling error names. The text is that of AWS, so it does not change.
pub(super) fn throttling_shard(error: &Error) -> Option<String> {
    error.to_string().strip_prefix("Rate exceeded for shard ")?.split(' ').next().map(str::to_owned)
}
