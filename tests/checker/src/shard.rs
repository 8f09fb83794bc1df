//! What is known about a shard from all acknowledgements and reads.

use crate::sequence::Sequence;
use crate::violation::{Findings, Invariant};
use std::collections::{BTreeMap, BTreeSet};

/// A record, as far as it is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry {
    pub op: u64,
    pub key: u64,
    pub digest: u64,
    /// None while only its acknowledgement was seen.
    pub arrival_ms: Option<u64>,
}

impl Entry {
    fn arrived_before(&self, moment_ms: u64) -> bool {
        self.arrival_ms.is_some_and(|arrival_ms| arrival_ms < moment_ms)
    }
}

/// Where a read begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadStart {
    /// After this record, or at the oldest one.
    After(Option<Sequence>),
    /// At the first record that arrived in this millisecond or later.
    Since(u64),
}

impl ReadStart {
    /// The record after which the read starts, if any.
    pub fn after(self) -> Option<Sequence> {
        match self {
            ReadStart::After(after) => after,
            ReadStart::Since(_) => None,
        }
    }
}

/// The part of a shard that one read returned: `records` records from `first` to `last`.
#[derive(Debug)]
pub(crate) struct Slice {
    pub line: u64,
    pub from: ReadStart,
    pub first: Sequence,
    pub last: Sequence,
    pub records: u64,
    /// The read may have skipped the records that arrived before this time.
    pub expired_before_ms: u64,
}

/// Everything that was seen of a shard.
#[derive(Debug, Default)]
pub(crate) struct Shard {
    entries: BTreeMap<Sequence, Entry>,
    /// Each new highest sequence number that a client saw, with its line.
    highest_seen: Vec<(u64, Sequence)>,
    /// What reads returned. Gaps in a slice can be detected only at the end of the history.
    pub slices: Vec<Slice>,
    /// The line at which a reader first saw the shard's end.
    ended: Option<u64>,
    /// The lowest sequence number that a reader saw as the shard's last.
    last: Option<Sequence>,
    /// The shard's final contents, by reader.
    pub found: BTreeMap<u64, FinalReads>,
}

/// One reader's reads after [`Event::Final`], which must run from the oldest record to the tip without a gap.
#[derive(Debug, Default)]
pub(crate) struct FinalReads {
    seen: BTreeSet<Sequence>,
    at_tip: bool,
    expired_before_ms: u64,
}

impl FinalReads {
    /// Adds a response if it continues where the previous one ended.
    pub fn take(
        &mut self,
        after: Option<Sequence>,
        sequences: impl Iterator<Item = Sequence>,
        tip: bool,
        expired_before_ms: u64,
    ) {
        if after == self.seen.last().copied() {
            self.seen.extend(sequences);
            self.at_tip = tip;
            self.expired_before_ms = expired_before_ms;
        }
    }
}

impl Shard {
    /// Records the entry at `sequence`. All clients must see the same one.
    pub fn note(&mut self, line: u64, shard: u32, sequence: Sequence, entry: Entry, findings: &mut Findings) {
        let known = self.entries.entry(sequence).or_insert(entry);
        if (known.op, known.key, known.digest) != (entry.op, entry.key, entry.digest) {
            let what = format!(
                "shard {shard} has the record of put {} at {sequence}, but earlier it had that of put {}",
                entry.op, known.op
            );
            return findings.add(Invariant::I3, line, what);
        }
        match (known.arrival_ms, entry.arrival_ms) {
            (Some(before), Some(now)) if before != now => {
                let what = format!("the record at {sequence} in shard {shard} arrived at {before} ms, now at {now} ms");
                findings.add(Invariant::I2, line, what);
            }
            (None, Some(_)) => known.arrival_ms = entry.arrival_ms,
            _ => {}
        }
    }

    /// Records that a reader reached the shard's end after `last`, or without any record.
    pub fn end(&mut self, line: u64, last: Option<Sequence>) {
        self.ended.get_or_insert(line);
        self.last = self.last.into_iter().chain(last).min();
    }

    /// Checks an acknowledgement. Its number must exceed all that were seen before the put started (I3), and the
    /// shard's end must not have been seen by then (I4).
    pub fn acknowledge(&mut self, line: u64, shard: u32, sequence: Sequence, begun: u64, findings: &mut Findings) {
        if let Some(before) = self.highest_seen_before(begun).filter(|before| *before >= sequence) {
            let what = format!("a put that began later is at {sequence} in shard {shard}, before {before}");
            findings.add(Invariant::I3, line, what);
        }
        if let Some(ended) = self.ended.filter(|ended| *ended < begun) {
            let what =
                format!("a put is at {sequence} in shard {shard}, whose end a reader saw before, at line {ended}");
            findings.add(Invariant::I4, line, what);
        }
        self.observe(line, sequence);
    }

    /// Records that a client saw `sequence`.
    pub fn observe(&mut self, line: u64, sequence: Sequence) {
        if self.highest_seen.last().is_none_or(|(_, highest)| *highest < sequence) {
            self.highest_seen.push((line, sequence));
        }
    }

    /// Returns the highest sequence number that any client saw before `line`.
    pub fn highest_seen_before(&self, line: u64) -> Option<Sequence> {
        let before = self.highest_seen.partition_point(|(highest_seen, _)| *highest_seen < line);
        before.checked_sub(1).map(|at| self.highest_seen[at].1)
    }

    pub fn has_expired(&self, sequence: Sequence, expired_before_ms: u64) -> bool {
        self.entries.get(&sequence).is_some_and(|entry| entry.arrived_before(expired_before_ms))
    }

    /// Returns the arrival time in milliseconds and the put number of each record that was read.
    pub fn arrived(&self) -> impl Iterator<Item = (u64, u64)> {
        self.entries.values().filter_map(|entry| Some((entry.arrival_ms?, entry.op)))
    }

    /// Runs the checks that need the whole history. With `is_final`, the history declares every expiry.
    pub fn finish(&self, shard: u32, line: u64, is_final: bool, findings: &mut Findings) {
        self.arrivals(shard, line, findings);
        if let Some((sequence, last)) = self.entries.last_key_value().map(|(last, _)| *last).zip(self.last)
            && sequence > last
        {
            let what = format!("shard {shard} has a record at {sequence}, after its end at {last}");
            findings.add(Invariant::I4, line, what);
        }
        // A slice has no gap if it has as many records as are known in its range.
        let numbers: Vec<Sequence> = self.entries.keys().copied().collect();
        for slice in &self.slices {
            let from = match slice.from {
                ReadStart::After(Some(after)) => numbers.partition_point(|number| *number <= after),
                ReadStart::After(None) if is_final => 0,
                // Older records may have expired before the read started.
                ReadStart::After(None) => numbers.partition_point(|number| *number < slice.first),
                ReadStart::Since(moment) => self.arrived_since(moment, &numbers),
            };
            let to = numbers.partition_point(|number| *number <= slice.last);
            let skipped = numbers[from..].iter().take_while(|number| **number < slice.first);
            let expired = skipped.take_while(|number| self.has_expired(**number, slice.expired_before_ms)).count();
            let due = to.saturating_sub(from + expired) as u64;
            if due != slice.records {
                let what = format!(
                    "a read of shard {shard} has {} records up to {}, but there are {due}",
                    slice.records, slice.last
                );
                findings.add(Invariant::I5, slice.line, what);
            }
        }
    }

    /// Returns the index in `numbers` of the first record that arrived at or after `moment`.
    fn arrived_since(&self, moment: u64, numbers: &[Sequence]) -> usize {
        numbers.partition_point(|number| self.entries[number].arrival_ms.is_none_or(|arrival| arrival < moment))
    }

    /// Reports records that were acknowledged or read but are missing from any complete final read (I1).
    pub fn lost(&self, shard: u32, line: u64, findings: &mut Findings) {
        let mut complete = self.found.values().filter(|found| found.at_tip).peekable();
        if complete.peek().is_none() {
            let what = format!("no final read of shard {shard} goes from its oldest record to its tip");
            return findings.add(Invariant::Format, line, what);
        }
        for found in complete {
            let missing = self.entries.iter().filter(|(sequence, _)| !found.seen.contains(sequence));
            for (sequence, entry) in missing.filter(|(_, entry)| !entry.arrived_before(found.expired_before_ms)) {
                let what = format!("the record of put {} at {sequence} in shard {shard} is gone", entry.op);
                findings.add(Invariant::I1, line, what);
            }
        }
    }

    fn arrivals(&self, shard: u32, line: u64, findings: &mut Findings) {
        let mut latest = 0;
        for (sequence, arrival) in self.entries.iter().filter_map(|(at, entry)| Some((at, entry.arrival_ms?))) {
            if arrival < latest {
                let what = format!("the record at {sequence} in shard {shard} arrived before the previous one");
                findings.add(Invariant::I3, line, what);
            }
            latest = latest.max(arrival);
        }
    }
}
