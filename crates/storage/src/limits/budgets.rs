//! The token buckets of a group's shards, kept by its leader (D6).

use anabranch_limiter::{Consumed, Exceeded, ShardBudget, ShardLimits};
use anabranch_shard::ShardNo;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;

/// Budgets of the shards that were used in this term. `now` is time since node start.
pub(crate) struct Budgets {
    limits: Option<ShardLimits>,
    term_state: Mutex<TermState>,
    /// Whose it is reads back what shards took.
    rebuild_lock: Arc<tokio::sync::Mutex<()>>,
}

/// Another term means that another replica may have led meanwhile: its budgets are worth nothing.
#[derive(Default)]
struct TermState {
    term: u64,
    by_shard: HashMap<ShardNo, ShardBudget>,
}

impl Budgets {
    /// None lifts all limits.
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

    /// Those of `shards` that have limits and no budget in this term yet: what they took lately is
    /// to be read back first.
    pub fn missing(&self, term: u64, mut shards: Vec<ShardNo>) -> Vec<ShardNo> {
        if self.limits.is_none() {
            return Vec::new();
        }
        let term_state = self.term_state(term);
        shards.retain(|shard| !term_state.by_shard.contains_key(shard));
        shards
    }

    /// The turn to read that back. Who has waited for it asks again which are lacking.
    pub async fn rebuild_lock(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.rebuild_lock).lock_owned().await
    }

    /// Begins a shard's budget with what it took lately, unless it has one by now.
    pub fn init(&self, term: u64, shard: ShardNo, consumed: Vec<Consumed>, now: Duration) {
        if let Some(limits) = &self.limits {
            let rebuilt = || ShardBudget::rebuilt(limits, consumed, now);
            self.term_state(term).by_shard.entry(shard).or_insert_with(rebuilt);
        }
    }

    /// Admits records of one shard, each for itself, in order: a record that does not fit is
    /// refused and the next is asked. `sizes` are data and key bytes.
    pub fn admit_writes(
        &self,
        shard: ShardNo,
        sizes: impl Iterator<Item = u64>,
        now: Duration,
    ) -> Vec<Result<(), Exceeded>> {
        let Some(limits) = &self.limits else { return sizes.map(|_| Ok(())).collect() };
        let mut term_state = self.term_state.lock();
        let budget = term_state.by_shard.entry(shard).or_insert_with(|| ShardBudget::new(limits, now));
        sizes.map(|bytes| budget.admit_write(bytes, 1, now)).collect()
    }

    /// Charges a write that an earlier try may have made, whatever is left; may go into debt.
    pub fn charge_writes(&self, shard: ShardNo, bytes: u64, records: u64, now: Duration) {
        let Some(limits) = &self.limits else { return };
        let mut term_state = self.term_state.lock();
        let budget = term_state.by_shard.entry(shard).or_insert_with(|| ShardBudget::new(limits, now));
        budget.charge_write(bytes, records, now);
    }

    /// Gives back what a write that certainly did not happen had taken.
    pub fn refund_writes(&self, shard: ShardNo, bytes: u64, records: u64) {
        if let Some(budget) = self.term_state.lock().by_shard.get_mut(&shard) {
            budget.refund_write(bytes, records);
        }
    }

    /// Admits one read call.
    pub fn admit_read(&self, shard: ShardNo, now: Duration) -> Result<(), Exceeded> {
        let Some(limits) = &self.limits else { return Ok(()) };
        let mut term_state = self.term_state.lock();
        let budget = term_state.by_shard.entry(shard).or_insert_with(|| ShardBudget::new(limits, now));
        budget.admit_read_call(now)
    }

    /// Admits one read of a follower.
    pub fn admit_following_read(&self, shard: ShardNo, now: Duration) -> Result<(), Exceeded> {
        let Some(limits) = &self.limits else { return Ok(()) };
        let mut term_state = self.term_state.lock();
        let budget = term_state.by_shard.entry(shard).or_insert_with(|| ShardBudget::new(limits, now));
        budget.admit_following_read(now)
    }

    /// Charges what a read call has answered; may go into debt.
    pub fn charge_read(&self, shard: ShardNo, bytes: u64, now: Duration) {
        if let Some(budget) = self.term_state.lock().by_shard.get_mut(&shard) {
            budget.charge_read_bytes(bytes, now);
        }
    }

    /// Forgets shards that are gone.
    pub fn retain(&self, exists: impl Fn(ShardNo) -> bool) {
        self.term_state.lock().by_shard.retain(|shard, _| exists(*shard));
    }
}
