//! Whether a shard took no more than its limits allow (I8), by the times at which its records arrived.

use crate::event::Limit;
use crate::violation::{Findings, Invariant};

const MS_PER_SECOND: u128 = 1_000;

/// A shard's limit, and what it counts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limited {
    pub shard: u32,
    pub limit: Limit,
    pub unit: &'static str,
}

/// In no span of time more has come than the rate allows for it, and the burst. `arrivals` are milliseconds and units,
/// in the shard's order. Answers how much of the burst was needed, in per cent.
pub(crate) fn check(
    line: u64,
    Limited { shard, limit, unit }: Limited,
    arrivals: impl Iterator<Item = (u64, u64)>,
    findings: &mut Findings,
) -> u64 {
    // A leaky bucket, in thousandths of a unit: its level is the most by which any span up to now exceeds the rate.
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
            "up to {highest_at_ms} ms shard {shard} took {excess} {unit} beyond {per_second} a second, \
             and its burst is {burst}"
        );
        findings.add(Invariant::I8, line, what);
    }
    u64::try_from(excess * 100 / u128::from(burst.max(1))).unwrap_or(u64::MAX)
}
