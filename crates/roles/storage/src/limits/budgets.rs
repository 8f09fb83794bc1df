//! The token buckets of a group's shards, kept by its leader (D6).

use anabranch_limiter::{Consumed, Exceeded, ShardBudget, ShardLimits};
use anabranch_shard::ShardNo;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// Budgets of the shards used in this term. `now` is monotonic time since node start.
pub(crate) struct Budgets {
    limits: Option<ShardLimits>,
    term_state: Mutex<TermState>,
    /// Held while budgets are rebuilt from recent writes.
    rebuild_lock: Arc<tokio::sync::Mutex<()>>,
}

/// Reset in every new term, because another replica may have led in between.
#[derive(Default)]
struct TermState {
    term: u64,
    by_shard: HashMap<ShardNo, ShardBudget>,
}

impl Budgets {
    /// `None` disables all limits.
    pub fn new(limits: Option<ShardLimits>) -> Self {
        Budgets { limits, term_state: Mutex::default(), rebuild_lock: Arc::default() }
    }

    fn term_state(&self, term: u64) -> MutexGuard<'_, TermState> {
        let mut term_state = self.term_state.lock();
        if term_state.term < term {
            *term_state = TermState { term, by_shard: HashMap::new() };
        }
        term_state
    }

    /// The `shards` that have no budget in this term yet and need one rebuilt. Empty if limits are disabled.
    pub fn missing(&self, term: u64, mut shards: Vec<ShardNo>) -> Vec<ShardNo> {
        if self.limits.is_none() {
            return Vec::new();
        }
        let term_state = self.term_state(term);
        shards.retain(|shard| !term_state.by_shard.contains_key(shard));
        shards
    }

    /// Serializes rebuilds. After acquiring it, check [`Budgets::missing`] again.
    pub async fn rebuild_lock(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.rebuild_lock).lock_owned().await
    }

    /// Creates a shard's budget from its recent writes, unless it already has one.
    pub fn init(&self, term: u64, shard: ShardNo, consumed: Vec<Consumed>, now: Duration) {
        if let Some(limits) = &self.limits {
            let rebuilt = || ShardBudget::rebuilt(limits, consumed, now);
            self.term_state(term).by_shard.entry(shard).or_insert_with(rebuilt);
        }
    }

    /// Admits the records of one shard in order, until one is throttled. Returns its position and the cause, which also
    /// applies to all later ones. `sizes` are data and key bytes.
    pub fn admit_writes(
        &self,
        shard: ShardNo,
        sizes: impl Iterator<Item = u64>,
        now: Duration,
    ) -> Option<(usize, Exceeded)> {
        let limits = self.limits.as_ref()?;
        let mut term_state = self.term_state.lock();
        let budget = term_state.by_shard.entry(shard).or_insert_with(|| ShardBudget::new(limits, now));
        sizes.enumerate().find_map(|(at, bytes)| Some((at, budget.admit_write(bytes, 1, now).err()?)))
    }

    /// Charges a retried write unconditionally. The budget may go into debt.
    pub fn charge_writes(&self, shard: ShardNo, bytes: u64, records: u64, now: Duration) {
        let Some(limits) = &self.limits else { return };
        let mut term_state = self.term_state.lock();
        let budget = term_state.by_shard.entry(shard).or_insert_with(|| ShardBudget::new(limits, now));
        budget.charge_write(bytes, records, now);
    }

    /// Refunds a write that certainly did not happen.
    pub fn refund_writes(&self, shard: ShardNo, bytes: u64, records: u64) {
        if let Some(budget) = self.term_state.lock().by_shard.get_mut(&shard) {
            budget.refund_write(bytes, records);
        }
    }

    pub fn admit_read(&self, shard: ShardNo, now: Duration) -> Result<(), Exceeded> {
        let Some(limits) = &self.limits else { return Ok(()) };
        let mut term_state = self.term_state.lock();
        let budget = term_state.by_shard.entry(shard).or_insert_with(|| ShardBudget::new(limits, now));
        budget.admit_read_call(now)
    }

    /// Admits one long-poll read, which does not count as a read call.
    pub fn admit_following_read(&self, shard: ShardNo, now: Duration) -> Result<(), Exceeded> {
        let Some(limits) = &self.limits else { return Ok(()) };
        let mut term_state = self.term_state.lock();
        let budget = term_state.by_shard.entry(shard).or_insert_with(|| ShardBudget::new(limits, now));
        budget.admit_following_read(now)
    }

    /// Charges the bytes that a read returned. The budget may go into debt.
    pub fn charge_read(&self, shard: ShardNo, bytes: u64, now: Duration) {
        if let Some(budget) = self.term_state.lock().by_shard.get_mut(&shard) {
            budget.charge_read_bytes(bytes, now);
        }
    }

    /// Drops the budgets of deleted shards.
    pub fn retain(&self, exists: impl Fn(ShardNo) -> bool) {
        self.term_state.lock().by_shard.retain(|shard, _| exists(*shard));
    }
}
