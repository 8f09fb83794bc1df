//! Bounds the work of the requests that a leader has proposed and not yet applied.
//!
//! A trial run measures a table request against the applied state. The result does not hold if an unapplied request
//! changes the same item, so such a request counts as the most expensive cheap one.

use crate::message::{Command, Request, decode};
use crate::state::State;
use anabranch_table::limits::CHEAP_COMMAND_WORK_BYTES;
use std::collections::BTreeMap;

/// Also bounds the outcome of an entry, because a reply can hold only what its request has examined.
const WORK_BYTES_MAX: usize = 64 * CHEAP_COMMAND_WORK_BYTES;
/// The least that a request counts, for its decoding, its rows and its reply.
const WORK_BYTES_MIN: usize = 4 << 10;

/// A table's name and an encoded key.
type Item = (String, Vec<u8>);

/// The sum of all claims. Only leaders use it, so replicas need not agree on it.
#[derive(Debug, Default)]
pub struct Unapplied {
    work_bytes: usize,
    /// The number of claims on each item.
    items: BTreeMap<Item, usize>,
}

/// One request's part of [`Unapplied`].
#[derive(Debug)]
#[must_use = "release it once the request is applied"]
pub struct Claim {
    work_bytes: usize,
    items: Vec<Item>,
}

impl Unapplied {
    /// Whether one more request may be proposed.
    pub fn has_space(&self) -> bool {
        self.work_bytes < WORK_BYTES_MAX
    }

    /// Adds an encoded request. Returns `None` if it is so expensive that it would delay the others.
    pub fn claim(&mut self, state: &State, request: &[u8]) -> Option<Claim> {
        let mut claim = Claim { work_bytes: request.len(), items: Vec::new() };
        if Request::is_table(request) {
            claim = self.try_table(state, decode(request).ok()?)?;
        }
        claim.work_bytes = claim.work_bytes.max(WORK_BYTES_MIN);
        self.work_bytes += claim.work_bytes;
        claim.items.iter().for_each(|item| *self.items.entry(item.clone()).or_default() += 1);
        Some(claim)
    }

    fn try_table(&self, state: &State, request: Request) -> Option<Claim> {
        let Command::Table(command) = request.command else { return None };
        // A retry does no work, but its recorded reply can be large.
        if state.has_applied(request.id) {
            return Some(Claim { work_bytes: CHEAP_COMMAND_WORK_BYTES, items: Vec::new() });
        }
        let measured = state.tables().cheap_work(&command)?;
        let targets = state.tables().targets(&command);
        let is_settled = |target: &Option<Item>| target.as_ref().is_some_and(|item| !self.items.contains_key(item));
        // A command without items depends on its whole table.
        let is_exact = !targets.is_empty() && targets.iter().all(is_settled);
        Some(Claim {
            work_bytes: if is_exact { measured } else { CHEAP_COMMAND_WORK_BYTES },
            items: targets.into_iter().flatten().collect(),
        })
    }

    pub fn release(&mut self, claim: Claim) {
        self.work_bytes -= claim.work_bytes;
        for item in claim.items {
            if let Some(count @ 2..) = self.items.remove(&item) {
                self.items.insert(item, count - 1);
            }
        }
    }
}
