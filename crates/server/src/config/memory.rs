//! The `[memory]` table. A budget that is not set is the largest with which all allowances fit the memory limit,
//! or else a share of the machine.

use super::{Environment, MIB, MemoryConfig, Violation};
use anabranch_catalog::{NodeRole, NodeRoles};
use anabranch_storage::StorageAllowances;
use serde::Deserialize;

/// The smallest budget that fits the largest request (docs/internals/design/memory.md).
pub(super) const BUDGET_BYTES_MIN: u64 = 176 * MIB;
/// The largest budget that is derived from a limit. The rest serves better as page cache.
const DERIVED_BUDGET_BYTES_MAX: u64 = 4_096 * MIB;
/// A node without a memory limit may share its machine, so it leaves space for this many like itself.
const NODES_PER_MACHINE: u64 = 4;
/// The binary, its threads and the catalog. It is an estimate, which nothing enforces.
const PROGRAM_BYTES: u64 = 64 * MIB;
/// A limit fails the start only if it lacks this much in addition to the budget and the block cache. A larger one can
/// suffice, because few nodes fill every allowance. Raising this would stop deployed nodes.
const START_BYTES_MIN: u64 = 192 * MIB;

/// The table as it is deserialized.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, default)]
pub(super) struct MemoryFile {
    budget_bytes: Option<u64>,
    memtable_bytes: Option<u64>,
    block_cache_bytes: Option<u64>,
}

/// The most memory that one part of a node holds.
struct Allowance {
    name: &'static str,
    bytes: u64,
}

impl MemoryFile {
    /// Fills in the omitted keys. The size of the machine can only raise the default budget.
    ///
    /// # Errors
    /// As [`MemoryFile::resolve`].
    pub(super) fn resolve_in(&self, roles: NodeRoles, environment: &Environment) -> Result<MemoryConfig, Violation> {
        let memory = self.resolve(roles, environment.memory_limit_bytes)?;
        if environment.memory_limit_bytes.is_some() {
            return Ok(memory);
        }
        let of_machine = self.fitted(roles, environment.machine_memory_bytes.map(|bytes| bytes / NODES_PER_MACHINE));
        Ok(if of_machine.budget_bytes > memory.budget_bytes { of_machine } else { memory })
    }

    /// Fills in the omitted keys for a process that may use `limit` bytes.
    ///
    /// # Errors
    /// The budget is omitted, and `limit` is far too small for the smallest one.
    fn resolve(&self, roles: NodeRoles, limit: Option<u64>) -> Result<MemoryConfig, Violation> {
        let memory = self.fitted(roles, limit);
        let start_bytes = memory.budget_bytes.saturating_add(memory.block_cache_bytes).saturating_add(START_BYTES_MIN);
        let is_far_too_small = limit.is_some_and(|limit| limit < start_bytes);
        match memory.excess(roles, limit) {
            Some(excess) if self.budget_bytes.is_none() && is_far_too_small => {
                Err(Violation { key: "memory", element: 0, rule: format!("{excess}. Raise the limit").into() })
            }
            Some(_) | None => Ok(memory),
        }
    }

    fn fitted(&self, roles: NodeRoles, limit: Option<u64>) -> MemoryConfig {
        let budget_bytes = self.budget_bytes.or_else(|| Some(self.derived_budget(roles, limit?)));
        self.with_budget(budget_bytes.unwrap_or(MemoryConfig::default().budget_bytes))
    }

    /// The largest budget with which the allowances fit `limit`, or else the smallest valid one.
    fn derived_budget(&self, roles: NodeRoles, limit: u64) -> u64 {
        let least = BUDGET_BYTES_MIN.max(self.memtable_bytes.unwrap_or(0).saturating_mul(4));
        // The page cache counts towards the limit too, so the budget and the block cache take at most half of it.
        let most = (limit / 2).saturating_sub(self.with_budget(least).block_cache_bytes).min(DERIVED_BUDGET_BYTES_MAX);
        let mut candidates = (least..=most).rev().step_by(MIB as usize);
        candidates.find(|budget| self.with_budget(*budget).total_bytes(roles) <= limit).unwrap_or(least)
    }

    fn with_budget(&self, budget_bytes: u64) -> MemoryConfig {
        let defaults = MemoryConfig::default();
        MemoryConfig {
            budget_bytes,
            memtable_bytes: self.memtable_bytes.unwrap_or(defaults.memtable_bytes.min(budget_bytes / 4)),
            is_memtable_default: self.memtable_bytes.is_none(),
            block_cache_bytes: self.block_cache_bytes.unwrap_or(defaults.block_cache_bytes),
        }
    }
}

impl MemoryConfig {
    /// Returns the defaults, lowered as far as possible if they do not suit `limit`. For development nodes, which
    /// often share one limit.
    pub fn default_within(limit: Option<u64>) -> Self {
        let fitted = MemoryFile::default().fitted(NodeRoles::ALL, limit);
        let defaults = MemoryConfig::default();
        if fitted.budget_bytes < defaults.budget_bytes { fitted } else { defaults }
    }

    /// Everything for which a node sets memory aside. A new allowance outside the budget needs a row here.
    fn allowances(&self, roles: NodeRoles) -> Vec<Allowance> {
        let mut allowances = vec![
            Allowance { name: "budget", bytes: self.budget_bytes },
            Allowance { name: "block cache", bytes: self.block_cache_bytes },
            Allowance { name: "program", bytes: PROGRAM_BYTES },
            Allowance {
                name: "CloudWatch metrics",
                bytes: anabranch_metric_store::limits::memory_bytes(self.budget_bytes),
            },
        ];
        if roles.has(NodeRole::Storage) {
            let storage = StorageAllowances::of_budget(self.budget_bytes);
            allowances.push(Allowance { name: "tables", bytes: storage.table_bytes });
            allowances.push(Allowance { name: "receipts", bytes: storage.receipt_bytes });
            allowances.push(Allowance { name: "queues", bytes: storage.queue_bytes });
        }
        if roles.has(NodeRole::Gateway) {
            allowances.push(Allowance { name: "channels", bytes: anabranch_delivery::MEMORY_BYTES });
        }
        allowances
    }

    /// The sum of the allowances.
    pub(crate) fn total_bytes(&self, roles: NodeRoles) -> u64 {
        self.allowances(roles).iter().fold(0, |total, allowance| total.saturating_add(allowance.bytes))
    }

    /// Lists the allowances, their total and `limit`, for `anabranch config check`.
    pub fn table(&self, roles: NodeRoles, limit: Option<u64>) -> String {
        let row = |name: &str, mib: &str| format!("{name:<18}  {mib:>6}\n");
        let mut table = row("allowance", "MiB");
        for allowance in self.allowances(roles) {
            table += &row(allowance.name, &allowance.bytes.div_ceil(MIB).to_string());
        }
        table += &row("total", &self.total_bytes(roles).div_ceil(MIB).to_string());
        table += &row("memory limit", &limit.map_or("none".to_owned(), |limit| (limit / MIB).to_string()));
        table
    }

    /// Describes the shortage if the allowances do not fit in `limit`.
    pub(super) fn excess(&self, roles: NodeRoles, limit: Option<u64>) -> Option<String> {
        let needed = self.total_bytes(roles);
        let limit = limit.filter(|limit| *limit < needed)?;
        let part = |allowance: &Allowance| format!("{} {}", allowance.name, allowance.bytes.div_ceil(MIB));
        let parts: Vec<_> = self.allowances(roles).iter().map(part).collect();
        Some(format!(
            "the memory limit of this container or cgroup is {} MiB, but the node needs {} MiB ({})",
            limit / MIB,
            needed.div_ceil(MIB),
            parts.join(", ")
        ))
    }
}

#[cfg(test)]
mod tests;
