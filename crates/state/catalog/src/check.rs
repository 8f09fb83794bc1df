//! Checks the catalog's invariants.

mod accounts;
mod capacity;
mod cluster;
mod consumers;
mod encryption;
mod group_changes;
mod lineage;
mod monitoring;
mod policies;
mod reshard;
mod retention;
mod streams;

use crate::catalog::Catalog;
use crate::stream::StreamMap;

/// An invariant does not hold: the catalog must not be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("catalog invariant violated: {rule}: {detail}")]
pub struct Violation {
    pub rule: &'static str,
    /// The values that break it.
    pub detail: String,
}

impl Catalog {
    /// Checks every invariant, in time proportional to the catalog's size. Never panics.
    ///
    /// # Errors
    /// The first [`Violation`].
    pub fn check(&self) -> Result<(), Violation> {
        cluster::check(self)?;
        streams::check(self)?;
        group_changes::check(self)?;
        accounts::check(self)?;
        self.map.streams().try_for_each(|stream| {
            lineage::check(stream)?;
            reshard::check(self, stream)?;
            retention::check(stream)?;
            capacity::check(stream)?;
            consumers::check(stream)?;
            monitoring::check(stream)?;
            policies::check(stream)?;
            encryption::check(stream)
        })
    }
}

impl Catalog {
    /// Checks that no counter is near overflow, so that applying a command never runs out of ids.
    ///
    /// # Errors
    /// [`Violation`] for a counter that is implausibly high.
    pub(crate) fn check_counter_headroom(&self) -> Result<(), Violation> {
        let counters = &self.counters;
        let wide = [
            counters.map_version.0,
            counters.changed_at,
            counters.next_node.0,
            counters.next_replica.0,
            counters.next_stream.0,
        ];
        let token_key = self.token_keys.as_ref().map_or(1, |keys| keys.current.id);
        let has_room = wide.into_iter().all(|next| next <= WIDE_MAX)
            && [counters.next_group.0, token_key].into_iter().all(|next| next <= NARROW_MAX);
        ensure(has_room, "no counter is near overflow", || format!("{counters:?}, token key {token_key}"))
    }
}

/// Checks I6 for one stream, in time proportional to its shards.
pub(crate) fn check_tiling(stream: &StreamMap) -> Result<(), Violation> {
    streams::tiling(stream)
}

/// A bootstrap's node id can be as high as 2^63. All other counters start at 1.
const WIDE_MAX: u64 = u64::MAX - (1 << 32);
/// [`WIDE_MAX`] for 32-bit counters.
const NARROW_MAX: u32 = u32::MAX - (1 << 16);

/// Fails with `detail` unless `holds`.
fn ensure(holds: bool, rule: &'static str, detail: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { rule, detail: detail() }) }
}
