//! Finds the streams that are not the cause of a shortage.

use anabranch_runtime::Holding;
use anabranch_types::Holder;
use std::collections::BTreeMap;

/// The bytes of each holder, under a limit that changes and that one put may exceed. A `Pool` allows neither.
///
/// A holder is within its fair part if the limit would suffice once every larger holder had shrunk to its size.
#[derive(Default)]
pub(super) struct Holdings {
    total: usize,
    /// No entry is zero.
    by_holder: BTreeMap<Holder, usize>,
}

impl Holdings {
    pub fn total(&self) -> usize {
        self.total
    }

    pub fn add(&mut self, holder: &Holder, bytes: usize) {
        if bytes > 0 {
            self.total += bytes;
            *self.by_holder.entry(holder.clone()).or_default() += bytes;
        }
    }

    pub fn remove(&mut self, holder: &Holder, bytes: usize) {
        debug_assert!(bytes <= *self.by_holder.get(holder).unwrap_or(&0), "I15: a holder returns only its own bytes");
        self.total -= bytes;
        if let Some(held) = self.by_holder.get_mut(holder) {
            *held -= bytes;
            if *held == 0 {
                self.by_holder.remove(holder);
            }
        }
        debug_assert_eq!(self.total == 0, self.by_holder.is_empty(), "the total is the sum of the holdings");
    }

    /// Whether `holder` with `more` bytes is within its fair part of `limit`. False for the largest holder, and for one
    /// that would have nothing.
    pub fn is_within_part(&self, holder: &Holder, more: usize, limit: usize) -> bool {
        let own = self.by_holder.get(holder).unwrap_or(&0) + more;
        let excess: usize = self.by_holder.values().map(|held| held.saturating_sub(own)).sum();
        own > 0 && excess > 0 && self.total + more - excess <= limit
    }

    pub fn list(&self) -> Vec<Holding> {
        let holding = |(holder, bytes): (&Holder, &usize)| Holding {
            holder: holder.clone(),
            amount: *bytes as u64,
            address: None,
        };
        self.by_holder.iter().map(holding).collect()
    }
}
