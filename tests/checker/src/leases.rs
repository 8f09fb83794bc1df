//! Checks the leases and checkpoints of one consumer group that is never reset (I7).

use crate::sequence::Sequence;
use crate::violation::{Findings, Invariant};
use std::collections::BTreeMap;

/// How far a checkpoint says that a shard is processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Position {
    Start,
    After(Sequence),
    End,
}

#[derive(Debug)]
struct Attempt {
    shard: u32,
    epoch: u64,
    position: Position,
    /// The highest epoch that a worker had received for the shard when the attempt began.
    newest_epoch: u64,
}

#[derive(Debug, Default)]
struct Shard {
    /// The position at which each epoch started.
    grants: BTreeMap<u64, Position>,
    /// The furthest acknowledged checkpoint of each epoch.
    accepted: BTreeMap<u64, Position>,
    /// The furthest checkpoint that was sent, whatever its outcome.
    sent: Option<Position>,
    tenures: BTreeMap<u64, Tenure>,
}

/// When the worker of one epoch could process its shard.
#[derive(Debug, Default)]
pub(crate) struct Tenure {
    pub granted_ms: u64,
    confirmed_until_ms: u64,
    abandoned_ms: Option<u64>,
}

impl Tenure {
    pub fn confirm(&mut self, until_ms: u64) {
        self.confirmed_until_ms = self.confirmed_until_ms.max(until_ms);
    }

    pub fn abandon(&mut self, now_ms: u64) {
        self.abandoned_ms.get_or_insert(now_ms);
    }

    fn end_ms(&self) -> u64 {
        self.confirmed_until_ms.min(self.abandoned_ms.unwrap_or(u64::MAX))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Leases {
    shards: BTreeMap<u32, Shard>,
    attempts: BTreeMap<u64, Attempt>,
}

impl Leases {
    pub fn grant(
        &mut self,
        line: u64,
        (shard, epoch): (u32, u64),
        parents: &[u32],
        at: Position,
        findings: &mut Findings,
    ) {
        for parent in parents {
            if self.shards.get(parent).and_then(|parent| parent.sent) != Some(Position::End) {
                findings.add(
                    Invariant::I7,
                    line,
                    format!("shard {shard} was granted before its parent {parent} was finished"),
                );
            }
        }
        let known = self.shards.entry(shard).or_default();
        if at > known.sent.unwrap_or(Position::Start) {
            findings.add(
                Invariant::I7,
                line,
                format!("shard {shard} was granted at {at:?}, which no worker has reached"),
            );
        }
        if known.grants.insert(epoch, at).is_some() {
            findings.add(Invariant::I7, line, format!("shard {shard} was granted twice under epoch {epoch}"));
        }
    }

    pub fn tenure(&mut self, (shard, epoch): (u32, u64)) -> &mut Tenure {
        self.shards.entry(shard).or_default().tenures.entry(epoch).or_default()
    }

    pub fn begin_checkpoint(&mut self, op: u64, (shard, epoch): (u32, u64), position: Position) {
        let known = self.shards.entry(shard).or_default();
        known.sent = known.sent.max(Some(position));
        let newest_epoch = known.grants.keys().next_back().copied().unwrap_or(0);
        self.attempts.insert(op, Attempt { shard, epoch, position, newest_epoch });
    }

    pub fn accept_checkpoint(&mut self, line: u64, op: u64, findings: &mut Findings) {
        let Some(Attempt { shard, epoch, position, newest_epoch }) = self.attempts.remove(&op) else {
            return findings.add(Invariant::Format, line, format!("checkpoint {op} has not begun"));
        };
        if epoch < newest_epoch {
            let what = format!(
                "a checkpoint of shard {shard} was accepted under epoch {epoch} after the grant of {newest_epoch}"
            );
            findings.add(Invariant::I7, line, what);
        }
        let furthest = self.shards.entry(shard).or_default().accepted.entry(epoch).or_insert(position);
        *furthest = position.max(*furthest);
    }

    /// A grant and the acknowledgement of an earlier checkpoint can be observed in either order, so this runs last.
    pub fn finish(&self, line: u64, findings: &mut Findings) {
        for (shard, known) in &self.shards {
            for (epoch, at) in &known.grants {
                let earlier = known.accepted.range(..epoch).chain(known.grants.range(..epoch));
                if let Some(reached) = earlier.map(|(_, position)| position).max().filter(|reached| *reached > at) {
                    let what = format!("shard {shard} moved back from {reached:?} to {at:?} in epoch {epoch}");
                    findings.add(Invariant::I7, line, what);
                }
            }

            let mut held_until_ms = 0;
            for (epoch, tenure) in &known.tenures {
                if tenure.granted_ms < held_until_ms {
                    let early_ms = held_until_ms - tenure.granted_ms;
                    let what = format!(
                        "shard {shard} was granted in epoch {epoch} {early_ms} ms before a confirmed lease ended"
                    );
                    findings.add(Invariant::I7, line, what);
                }
                held_until_ms = held_until_ms.max(tenure.end_ms());
            }
        }
    }
}
