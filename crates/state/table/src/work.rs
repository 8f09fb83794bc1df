//! Bounds the work of one request.
//!
//! Work is counted in bytes of decoded data (see [`Value::weight`](crate::Value::weight)), never in time, so that all
//! replicas reject the same commands. A change to what a command is charged needs a feature level.

use std::cell::Cell;

use crate::limits::{MAX_ITEM_WEIGHT, MAX_WORK_BYTES};
use crate::response::{TableError, invalid};
use crate::value::{Item, item_weight};

/// What a probe is charged for each stored byte before it decodes or copies an item.
const PROBE_WORK_PER_STORED_BYTE: usize = 4;

/// The work that one request has done.
#[derive(Debug)]
pub struct Work {
    limit_bytes: Option<usize>,
    used_bytes: Cell<usize>,
    is_probe: bool,
    /// Whether the limits of feature level 13 apply: on the weight of items, on definitions and on tokens.
    pub(crate) limits_memory: bool,
}

impl Work {
    /// Allows [`MAX_WORK_BYTES`].
    pub fn bounded() -> Self {
        Work { limit_bytes: Some(MAX_WORK_BYTES), ..Work::unbounded() }
    }

    /// Like [`Work::bounded`], with the limits on memory of feature level 13.
    pub fn with_memory_limits() -> Self {
        Work { limits_memory: true, ..Work::bounded() }
    }

    /// For commands that were logged before feature level 12.
    pub fn unbounded() -> Self {
        Work { limit_bytes: None, used_bytes: Cell::new(0), is_probe: false, limits_memory: false }
    }

    /// For a trial run, which is cheap unless it ends [half used](Work::is_half_used). No replica applies its result.
    pub(crate) fn probe(cheap_bytes: usize) -> Self {
        Work { limit_bytes: Some(2 * cheap_bytes), is_probe: true, ..Work::unbounded() }
    }

    /// Checks the limit before a stored item is read. A probe stops before a large one.
    pub(crate) fn admit(&self, stored: &[u8]) -> Result<(), TableError> {
        self.charge(|| if self.is_probe { stored.len() * PROBE_WORK_PER_STORED_BYTE } else { 0 })
    }

    /// Returns a new count with another limit, unless this one has none.
    pub(crate) fn with_limit(&self, bytes: usize) -> Self {
        Work { limit_bytes: self.limit_bytes.and(Some(bytes)), ..Work::unbounded() }
    }

    /// The weight that an item may have after a write. One that is already past the limit can change, but not grow.
    pub(crate) fn item_weight_max(&self, old: Option<&Item>) -> usize {
        if self.limits_memory { old.map_or(0, item_weight).max(MAX_ITEM_WEIGHT) } else { usize::MAX }
    }

    /// Adds to the count, and returns whether it is within the limit. Weighing is work too, so it stops at the limit.
    pub(crate) fn spend(&self, bytes: impl FnOnce() -> usize) -> bool {
        if self.limit_bytes.is_some() && !self.is_exceeded() {
            self.used_bytes.set(self.used_bytes.get() + bytes());
        }
        !self.is_exceeded()
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.used_bytes.get()
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.limit_bytes.is_some_and(|limit| self.used_bytes.get() > limit)
    }

    pub(crate) fn is_half_used(&self) -> bool {
        self.limit_bytes.is_some_and(|limit| self.used_bytes.get() > limit / 2)
    }

    /// Like [`Work::spend`], with the error for the client.
    pub(crate) fn charge(&self, bytes: impl FnOnce() -> usize) -> Result<(), TableError> {
        self.spend(bytes);
        self.check()
    }

    pub(crate) fn check(&self) -> Result<(), TableError> {
        match self.limit_bytes {
            Some(limit) if self.is_exceeded() => Err(invalid!(
                "The request exceeds the work limit of {} MiB of data examined or copied; use fewer or smaller items, \
                 or shorter expressions",
                limit >> 20
            )),
            _ => Ok(()),
        }
    }
}

pub(crate) fn too_heavy() -> TableError {
    invalid!(
        "The item exceeds the limit of {} MiB in memory; use fewer maps, sets and values, or store them as one string",
        MAX_ITEM_WEIGHT >> 20
    )
}
