//! Checks a shard's write limits (I8) against the arrival times of its records.

use crate::event::Limit;
use crate::violation::{Findings, Invariant};

const MS_PER_SECOND: u128 = 1_000;

/// A shard's limit and its unit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limited {
    pub shard: u32,
    pub limit: Limit,
    pub unit: &'static str,
}

/// Checks that no interval exceeds the rate plus the burst. `arrivals` yields milliseconds and units, in shard order.
/// Returns the percentage of the burst that was used.
pub(crate) fn check(
    line: u64,
    Limited { shard, limit, unit }: Limited,
    arrivals: impl Iterator<Item = (u64, u64)>,
    findings: &mut Findings,
) -> u64 {
    // A leaky bucket in thousandths of a unit. Its level is the largest excess over the rate of any interval that ends
    // now.
    let (mut level, mut leaked_until_ms) = (0u128, 0);
    let (mut highest, mut highest_at_ms) = (0, 0);
    for (at_ms, units) in arrivals {
        let leaked = u128::from(at_ms.saturating_sub(leaked_until_ms)) * u128::from(limit.per_second);
        level = level.saturating_sub(leaked) + u128::from(units) * MS_PER_SECOND;
        leaked_until_ms = leaked_until_ms.max(at_ms);
        if level > highest {
            (highest, highest_at_ms) = (level, at_ms);
        }
    }
    let (excess, Limit { per_second, burst }) = (highest.div_ceil(MS_PER_SECOND), limit);
    if excess > u128::from(burst) {
        let what = format!(
            "up to {highest_at_ms} ms shard {shard} accepted {excess} {unit} beyond {per_second} per second, \
             but its burst is {burst}"
        );
        findings.add(Invariant::I8, line, what);
    }
    u64::try_from(excess * 100 / u128::from(burst.max(1))).unwrap_or(u64::MAX)
}
