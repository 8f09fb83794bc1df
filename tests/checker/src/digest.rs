//! Hashes that stand in for strings, so that a history of millions of records fits in memory.

use std::hash::{DefaultHasher, Hash, Hasher};

/// Hashes `text`. The result is stable only within one run.
pub(crate) fn of(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}
