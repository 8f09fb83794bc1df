//! The `[memory]` table. A budget that is not set follows the memory limit of the process.

use super::{MIB, MemoryConfig, Violation};
use serde::Deserialize;

/// The smallest budget that fits the largest request (docs/internals/adr/0008-memory.md).
pub(super) const BUDGET_BYTES_MIN: u64 = 176 * MIB;
/// The largest budget that is derived from a limit. The rest serves better as page cache.
const DERIVED_BUDGET_BYTES_MAX: u64 = 4_096 * MIB;
/// Memory outside the budget and the block cache: 64 MiB each for the program and CloudWatch metrics, and 144 MiB for
/// full tables with their costliest requests (crates/state/coordination/tests/memory.rs).
const OVERHEAD_BYTES: u64 = 272 * MIB;
/// A limit that is short by no more than this only causes a warning. It suffices while the tables are small.
const SHORTAGE_BYTES_MAX: u64 = 80 * MIB;

/// The table as it is deserialized.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct MemoryFile {
    budget_bytes: Option<u64>,
    memtable_bytes: Option<u64>,
    block_cache_bytes: Option<u64>,
}

impl MemoryFile {
    /// Fills in the omitted keys for a process that may use `limit` bytes.
    ///
    /// # Errors
    /// The budget is omitted, and the smallest one does not fit in `limit`.
    pub(super) fn resolve(&self, limit: Option<u64>) -> Result<MemoryConfig, Violation> {
        let memory = self.fitted(limit);
        let is_far_too_small = memory.excess(limit.map(|limit| limit.saturating_add(SHORTAGE_BYTES_MAX))).is_some();
        match memory.excess(limit) {
            Some(excess) if self.budget_bytes.is_none() && is_far_too_small => {
                Err(Violation { key: "memory", element: 0, rule: format!("{excess}. Raise the limit").into() })
            }
            Some(_) | None => Ok(memory),
        }
    }

    fn fitted(&self, limit: Option<u64>) -> MemoryConfig {
        let defaults = MemoryConfig::default();
        let block_cache_bytes = self.block_cache_bytes.unwrap_or(defaults.block_cache_bytes);
        // Half of the limit remains for the overhead and for the page cache, which counts towards the limit.
        let derived = |limit: u64| {
            let least = BUDGET_BYTES_MIN.max(self.memtable_bytes.unwrap_or(0).saturating_mul(4));
            let half = (limit / 2).min(limit.saturating_sub(OVERHEAD_BYTES));
            half.saturating_sub(block_cache_bytes).min(DERIVED_BUDGET_BYTES_MAX).max(least)
        };
        let budget_bytes = self.budget_bytes.or(limit.map(derived)).unwrap_or(defaults.budget_bytes);
        let memtable_bytes = self.memtable_bytes.unwrap_or(defaults.memtable_bytes.min(budget_bytes / 4));
        MemoryConfig { budget_bytes, memtable_bytes, block_cache_bytes }
    }
}

impl MemoryConfig {
    /// Returns the defaults, lowered as far as possible if they do not suit `limit`. For development nodes, which
    /// often share one limit.
    pub fn default_within(limit: Option<u64>) -> Self {
        let (fitted, defaults) = (MemoryFile::default().fitted(limit), MemoryConfig::default());
        if fitted.budget_bytes < defaults.budget_bytes { fitted } else { defaults }
    }

    /// Describes the shortage if these settings do not fit in `limit`.
    pub(super) fn excess(&self, limit: Option<u64>) -> Option<String> {
        let needed = self.budget_bytes.saturating_add(self.block_cache_bytes).saturating_add(OVERHEAD_BYTES);
        let limit = limit.filter(|limit| *limit < needed)? / MIB;
        let [needed, budget, cache, overhead] =
            [needed, self.budget_bytes, self.block_cache_bytes, OVERHEAD_BYTES].map(|bytes| bytes.div_ceil(MIB));
        Some(format!(
            "the memory limit of this container or cgroup is {limit} MiB, but the node needs {needed} MiB: {budget} \
             MiB of budget, {cache} MiB of block cache, and {overhead} MiB for the program, tables and metrics"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the budget and the memtable size in MiB.
    fn resolved(file: &MemoryFile, limit_mib: u64) -> Result<(u64, u64), String> {
        let memory = file.resolve(Some(limit_mib * MIB)).map_err(|violation| violation.rule.into_owned())?;
        Ok((memory.budget_bytes / MIB, memory.memtable_bytes / MIB))
    }

    #[test]
    fn an_omitted_budget_follows_the_limit() {
        let file = MemoryFile::default();
        assert_eq!(file.resolve(None).ok(), Some(MemoryConfig::default()));
        let budgets = [432, 512, 1_024, 65_536].map(|limit| resolved(&file, limit));
        assert_eq!(budgets, [Ok((176, 44)), Ok((176, 44)), Ok((448, 96)), Ok((4_096, 96))]);
        let memtable = MemoryFile { memtable_bytes: Some(96 * MIB), ..file };
        assert_eq!(resolved(&memtable, 700), Ok((384, 96)));
    }

    #[test]
    fn a_small_limit_is_an_error_unless_the_budget_is_set() {
        let error = resolved(&MemoryFile::default(), 256).expect_err("too small");
        assert!(error.contains("is 256 MiB, but the node needs 512 MiB"), "{error}");
        let set = MemoryFile { budget_bytes: Some(256 * MIB), ..MemoryFile::default() };
        assert_eq!(resolved(&set, 256), Ok((256, 64)));
    }

    #[test]
    fn a_development_node_only_lowers_its_budget() {
        let budget = |limit_mib: u64| MemoryConfig::default_within(Some(limit_mib * MIB)).budget_bytes / MIB;
        assert_eq!([256, 512, 8_192].map(budget), [176, 176, 384]);
    }
}
