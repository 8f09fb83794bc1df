//! Installs the contestants and runs them in rotating order.

use super::super::Harness;
use super::results::Results;
use anyhow::Context;

/// A contestant in a comparison.
pub trait Participant: Copy {
    /// The name in tables.
    fn title(self) -> String;

    /// Whether this is Anabranch, whose failure aborts the run.
    fn is_ours(self) -> bool;

    /// Installs it if necessary.
    fn prepare(self, harness: &Harness) -> anyhow::Result<()>;

    /// Measures all of its loads once.
    fn measure(self, harness: &Harness, results: &mut Results) -> anyhow::Result<()>;
}

/// The contestants that could be installed. The others are recorded as failures.
pub fn installed<C: Participant>(all: &[C], harness: &Harness, results: &mut Results) -> Vec<C> {
    let mut there = Vec::new();
    for one in all.iter().copied() {
        match one.prepare(harness) {
            Ok(()) => there.push(one),
            Err(error) => results.fail(&format!("{} is missing", one.title()), &error),
        }
    }
    there
}

/// Runs each contestant once, starting with a different one in each repeat. A rival's failure is only recorded.
pub fn repeat<C: Participant>(
    contestants: &[C],
    harness: &Harness,
    repeat: usize,
    results: &mut Results,
) -> anyhow::Result<()> {
    let mut order = contestants.to_vec();
    order.rotate_left(repeat % contestants.len().max(1));
    for one in order {
        match one.measure(harness, results) {
            Ok(()) => {}
            Err(error) if one.is_ours() => return Err(error).context(one.title()),
            Err(error) => results.fail(&format!("{} failed", one.title()), &error),
        }
    }
    Ok(())
}
