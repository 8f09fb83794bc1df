//! The token buckets of a group's shards, kept by its leader (D6).

use anabranch_limiter::{Consumed, Exceeded, Following, ShardBudget, ShardLimits};
use anabranch_shard::ShardNo;
use anabranch_types::Monotonic;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::OwnedMutexGuard;

/// Budgets of the shards used in this term.
#[derive(Default)]
pub(crate) struct Budgets {
    term_state: Mutex<TermState>,
    /// Held while budgets are rebuilt from recent writes.
    rebuild_lock: Arc<tokio::sync::Mutex<()>>,
}

/// Reset in every new term, because another replica may have led in between.
#[derive(Default)]
struct TermState {
    term: u64,
    /// `None` for a shard without limits.
    by_shard: HashMap<ShardNo, Option<ShardBudget>>,
}

impl TermState {
    fn budget(&mut self, shard: ShardNo) -> Option<&mut ShardBudget> {
        self.by_shard.get_mut(&shard)?.as_mut()
    }
}

impl Budgets {
    fn term_state(&self, term: u64) -> MutexGuard<'_, TermState> {
        let mut term_state = self.term_state.lock();
        if term_state.term < term {
            *term_state = TermState { term, by_shard: HashMap::new() };
        }
        term_state
    }

    /// Applies the current limits of `shards`. Returns the limited ones that need a budget rebuilt in this term.
    ///
    /// New limits start with a full budget, because the traffic under the old ones is no debt.
    pub fn update(
        &self,
        term: u64,
        shards: Vec<(ShardNo, Option<ShardLimits>)>,
        now: impl Fn() -> Monotonic,
    ) -> Vec<(ShardNo, ShardLimits)> {
        let mut term_state = self.term_state(term);
        let mut missing = Vec::new();
        for (shard, limits) in shards {
            let Some(limits) = limits else {
                term_state.by_shard.insert(shard, None);
                continue;
            };
            match term_state.by_shard.get_mut(&shard) {
                Some(Some(budget)) if budget.has_limits(&limits) => {}
                Some(outdated) => *outdated = Some(ShardBudget::new(&limits, now())),
                None => missing.push((shard, limits)),
            }
        }
        missing
    }

    /// Serializes rebuilds. After acquiring it, call [`Budgets::update`] again.
    pub async fn rebuild_lock(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.rebuild_lock).lock_owned().await
    }

    /// Creates a shard's budget from its recent writes, unless it already has one.
    pub fn init(&self, term: u64, shard: ShardNo, limits: &ShardLimits, consumed: Vec<Consumed>, now: Monotonic) {
        let rebuilt = || Some(ShardBudget::rebuilt(limits, consumed, now));
        self.term_state(term).by_shard.entry(shard).or_insert_with(rebuilt);
    }

    /// Admits the records of one shard in order, until one is throttled. Returns its position and the cause, which also
    /// applies to all later ones. `sizes` are data and key bytes.
    pub fn admit_writes(
        &self,
        shard: ShardNo,
        sizes: impl Iterator<Item = u64>,
        now: Monotonic,
    ) -> Option<(usize, Exceeded)> {
        let mut term_state = self.term_state.lock();
        let budget = term_state.budget(shard)?;
        sizes.enumerate().find_map(|(at, bytes)| Some((at, budget.admit_write(bytes, 1, now).err()?)))
    }

    /// Charges a retried write unconditionally. The budget may go into debt.
    pub fn charge_writes(&self, shard: ShardNo, bytes: u64, records: u64, now: Monotonic) {
        if let Some(budget) = self.term_state.lock().budget(shard) {
            budget.charge_write(bytes, records, now);
        }
    }

    /// Refunds a write that certainly did not happen.
    pub fn refund_writes(&self, shard: ShardNo, bytes: u64, records: u64) {
        if let Some(budget) = self.term_state.lock().budget(shard) {
            budget.refund_write(bytes, records);
        }
    }

    pub fn admit_read(&self, shard: ShardNo, now: Monotonic) -> Result<(), Exceeded> {
        self.term_state.lock().budget(shard).map_or(Ok(()), |budget| budget.admit_read_call(now))
    }

    /// Admits one long-poll read, which does not count as a read call.
    pub fn admit_following_read(&self, shard: ShardNo, following: Following, now: Monotonic) -> Result<(), Exceeded> {
        self.term_state.lock().budget(shard).map_or(Ok(()), |budget| budget.admit_following_read(following, now))
    }

    /// Charges the bytes that a read returned. The budget may go into debt.
    pub fn charge_read(&self, shard: ShardNo, bytes: u64, following: Option<Following>, now: Monotonic) {
        if let Some(budget) = self.term_state.lock().budget(shard) {
            budget.charge_read_bytes(bytes, following, now);
        }
    }

    /// Drops the budgets of deleted shards.
    pub fn retain(&self, exists: impl Fn(ShardNo) -> bool) {
        self.term_state.lock().by_shard.retain(|shard, _| exists(*shard));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::num::NonZeroU64;

    #[test]
    fn a_shard_gets_one_full_budget_whenever_its_limits_change() {
        let (budgets, shard, now) = (Budgets::default(), ShardNo(1), Monotonic::from_secs(9));
        let admitted = |limit: u64| {
            let limits = NonZeroU64::new(limit)
                .map(|rate| ShardLimits { write_records_per_second: rate, ..ShardLimits::default() });
            assert!(budgets.update(1, vec![(shard, limits)], || now).is_empty());
            budgets.admit_writes(shard, std::iter::repeat_n(1, 5_000), now).map_or(5_000, |(at, _)| at)
        };
        assert_eq!([0, 10, 10, 3_000, 0].map(admitted), [5_000, 10, 0, 3_000, 5_000]);
        let limits = ShardLimits::default();
        assert_eq!(budgets.update(2, vec![(shard, Some(limits))], || now), [(shard, limits)], "a new term");
    }
}
