//! Tells lasting conditions from passing ones, such as a burst or an election.

use anabranch_types::Monotonic;
use std::collections::BTreeMap;
use std::time::Duration;

/// Since when a condition has held for each subject without a break.
#[derive(Debug)]
pub struct Lasting<T> {
    since: BTreeMap<T, Monotonic>,
}

impl<T> Default for Lasting<T> {
    fn default() -> Self {
        Lasting { since: BTreeMap::new() }
    }
}

impl<T: Ord + Copy> Lasting<T> {
    /// Records the `subjects` for which the condition holds `now`. Returns those for which it has lasted for `span`.
    pub fn observe(&mut self, subjects: impl IntoIterator<Item = T>, span: Duration, now: Monotonic) -> Vec<T> {
        let since = |subject: T| (subject, self.since.get(&subject).copied().unwrap_or(now));
        self.since = subjects.into_iter().map(since).collect();
        self.since.iter().filter(|(_, since)| now >= **since + span).map(|(subject, _)| *subject).collect()
    }
}
