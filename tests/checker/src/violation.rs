//! The violations found in a history.

use std::fmt;

/// An invariant. docs/guarantees.md defines them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Invariant {
    /// Nothing acknowledged is lost.
    I1,
    /// A record is read unchanged, at the position where it was acknowledged.
    I2,
    /// Sequence numbers are unique and increase over time.
    I3,
    /// Consecutive puts of a key keep their order, and no record follows the end of a shard.
    I4,
    /// Reads see committed records without gaps, and never go backwards.
    I5,
    /// The open shards partition the hash key space.
    I6,
    /// Epochs fence, checkpoints never move back, and parents finish before their children start.
    I7,
    /// A shard accepts no more than its rate limits plus its burst.
    I8,
    /// Replicas agree.
    I9,
    /// A put is applied at most once, and never if it was rejected.
    I12,
    /// A put that is sent again with its identity is stored once.
    I13,
    /// A queue delivers each stored record until it is acknowledged or dead, and never within its visibility timeout.
    I14,
    /// Catalog calls, and calls on one table item, take effect in a total order, each between its start and its response.
    Linearizable,
    /// Every shard accepts records while only a minority of nodes is faulty.
    Progress,
    /// The history itself is malformed, which is a bug in its writer.
    Format,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub invariant: Invariant,
    /// The line that shows it, from 1. Checks of the whole history report the last line.
    pub line: u64,
    /// What was expected and what was seen.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}, line {}: {}", self.invariant, self.line, self.what)
    }
}

#[derive(Debug, Default)]
pub struct Findings {
    /// The first [`FINDINGS_MAX`] violations.
    pub violations: Vec<Violation>,
    /// The total number of violations.
    pub count: u64,
}

/// Further violations are only counted, because one bug can cause millions.
pub const FINDINGS_MAX: usize = 1_000;

impl Findings {
    pub(crate) fn add(&mut self, invariant: Invariant, line: u64, what: String) {
        self.count += 1;
        if self.violations.len() < FINDINGS_MAX {
            self.violations.push(Violation { invariant, line, what });
        }
    }
}
