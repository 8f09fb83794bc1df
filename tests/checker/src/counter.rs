//! Checks that one table item, a counter that starts at 0, is linearizable.
//!
//! Every write adds 1, so each value identifies its write and the order of writes is known. That makes the check exact
//! without a search.

use crate::event::CounterOperation;
use crate::violation::{Findings, Invariant};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
struct Pending {
    operation: CounterOperation,
    line: u64,
    /// The highest value that had been returned when the call began.
    floor: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Counter {
    /// Calls without a result. A write among them may have taken effect.
    pending: BTreeMap<u64, Pending>,
    /// Each value that was the highest so far when it was returned, and that line.
    highest: BTreeMap<u64, u64>,
    /// The values of acknowledged writes.
    written: BTreeSet<u64>,
}

impl Counter {
    fn floor(&self) -> u64 {
        self.highest.keys().next_back().copied().unwrap_or(0)
    }

    pub fn begin(&mut self, line: u64, op: u64, operation: CounterOperation) {
        self.pending.insert(op, Pending { operation, line, floor: self.floor() });
    }

    pub fn end(&mut self, line: u64, op: u64, value: u64, wrote: bool, findings: &mut Findings) {
        let Some(Pending { operation, floor, .. }) = self.pending.remove(&op) else {
            return findings.add(Invariant::Format, line, format!("counter call {op} has not begun"));
        };
        let obeys_condition = match operation {
            CounterOperation::Read => !wrote,
            CounterOperation::Add => wrote,
            CounterOperation::AddIf(expected) if wrote => value == expected + 1,
            CounterOperation::AddIf(expected) => value != expected,
        };
        if !obeys_condition || value < floor + u64::from(wrote) || wrote && !self.written.insert(value) {
            let what = format!("{operation:?} returned {value} (wrote: {wrote}), and began after {floor} was returned");
            findings.add(Invariant::Linearizable, line, what);
        }
        if value > self.floor() {
            self.highest.insert(value, line);
        }
    }

    /// Every value without an acknowledged write needs its own write of unknown outcome, begun before the value was seen.
    pub fn finish(mut self, line: u64, findings: &mut Findings) {
        for value in (1..=self.floor()).filter(|value| !self.written.contains(value)) {
            let seen_at = self.highest.range(value..).next().map_or(line, |(_, line)| *line);
            let mut candidates = self.pending.iter().filter(|(_, call)| call.line < seen_at && call.floor < value);
            // A conditional write can explain only this value, so it is used first.
            let conditional = candidates.clone().find(|(_, call)| call.operation == CounterOperation::AddIf(value - 1));
            let Some((&op, _)) = conditional.or(candidates.find(|(_, call)| call.operation == CounterOperation::Add))
            else {
                return findings.add(
                    Invariant::Linearizable,
                    seen_at,
                    format!("no write explains the counter value {value}"),
                );
            };
            self.pending.remove(&op);
        }
    }
}
