//! What is known of a shard: which record is at which sequence number, whoever told.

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

/// Where a read begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// Behind this record, or at the oldest one.
    Behind(Option<Sequence>),
    /// At the first record that arrived in this millisecond or later.
    Since(u64),
}

impl Place {
    /// The record behind which it begins.
    pub fn after(self) -> Option<Sequence> {
        match self {
            Place::Behind(after) => after,
            Place::Since(_) => None,
        }
    }
}

/// A slice of the shard that a reader was answered: so many records from `first` to `last`.
#[derive(Debug)]
pub(crate) struct Slice {
    pub line: u64,
    pub from: Place,
    pub first: Sequence,
    pub last: Sequence,
    pub records: u64,
}

/// Everything that was seen of a shard.
#[derive(Debug, Default)]
pub(crate) struct Shard {
    entries: BTreeMap<Sequence, Entry>,
    /// Line of each answer to a writer or a reader that raised the highest number, and that number.
    told: Vec<(u64, Sequence)>,
    /// What readers were answered. That nothing is missing between the first and the last of a slice only the end of
    /// the history tells.
    pub slices: Vec<Slice>,
    /// The line at which a reader was first told that it is closed.
    ended: Option<u64>,
    /// The lowest number that a reader has called its last.
    last: Option<Sequence>,
    /// What there is in the end, by reader.
    pub found: BTreeMap<u64, FinalReads>,
}

/// Reads behind the final mark: from the oldest record on without a gap to the tip.
#[derive(Debug, Default)]
pub(crate) struct FinalReads {
    seen: BTreeSet<Sequence>,
    at_tip: bool,
}

impl FinalReads {
    /// Takes an answer in when it goes on where the last one ended.
    pub fn take(&mut self, after: Option<Sequence>, sequences: impl Iterator<Item = Sequence>, tip: bool) {
        if after == self.seen.last().copied() {
            self.seen.extend(sequences);
            self.at_tip = tip;
        }
    }
}

impl Shard {
    /// Notes what is at `sequence`; everybody has to be told the same.
    pub fn note(&mut self, line: u64, shard: u32, sequence: Sequence, entry: Entry, findings: &mut Findings) {
        let known = self.entries.entry(sequence).or_insert(entry);
        if (known.op, known.key, known.digest) != (entry.op, entry.key, entry.digest) {
            let what = format!(
                "shard {shard} has the record of put {} at {sequence}, and was said to have that of put {}",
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

    /// A reader has come to its end, behind `last`; none when it was answered no record.
    pub fn end(&mut self, line: u64, last: Option<Sequence>) {
        self.ended.get_or_insert(line);
        self.last = self.last.into_iter().chain(last).min();
    }

    /// An acknowledgement that came before a put began has the smaller number (I3); what began after the
    /// shard's end was seen is elsewhere (I4).
    pub fn acknowledge(&mut self, line: u64, shard: u32, sequence: Sequence, begun: u64, findings: &mut Findings) {
        if let Some(before) = self.told_before(begun).filter(|before| *before >= sequence) {
            let what = format!("a put that began later is at {sequence} in shard {shard}, before {before}");
            findings.add(Invariant::I3, line, what);
        }
        if let Some(ended) = self.ended.filter(|ended| *ended < begun) {
            let what =
                format!("a put is at {sequence} in shard {shard}, whose end a reader saw before, at line {ended}");
            findings.add(Invariant::I4, line, what);
        }
        self.tell(line, sequence);
    }

    /// Somebody was told that there is a record at `sequence`.
    pub fn tell(&mut self, line: u64, sequence: Sequence) {
        if self.told.last().is_none_or(|(_, highest)| *highest < sequence) {
            self.told.push((line, sequence));
        }
    }

    /// The highest number that anybody was told of before `line`.
    pub fn told_before(&self, line: u64) -> Option<Sequence> {
        let before = self.told.partition_point(|(told, _)| *told < line);
        before.checked_sub(1).map(|at| self.told[at].1)
    }

    /// When each record arrived that somebody has read, in milliseconds, and of which put it is.
    pub fn arrived(&self) -> impl Iterator<Item = (u64, u64)> {
        self.entries.values().filter_map(|entry| Some((entry.arrival_ms?, entry.op)))
    }

    /// What only the whole history shows. Where final reads tell what there is, `is_final`, nothing has expired.
    pub fn finish(&self, shard: u32, line: u64, is_final: bool, findings: &mut Findings) {
        self.arrivals(shard, line, findings);
        if let Some((sequence, last)) = self.entries.last_key_value().map(|(last, _)| *last).zip(self.last)
            && sequence > last
        {
            let what = format!("shard {shard} has a record at {sequence}, behind its end at {last}");
            findings.add(Invariant::I4, line, what);
        }
        // By number: a slice is whole when it has as many records as there are.
        let numbers: Vec<Sequence> = self.entries.keys().copied().collect();
        for slice in &self.slices {
            let from = match slice.from {
                Place::Behind(Some(after)) => numbers.partition_point(|number| *number <= after),
                Place::Behind(None) if is_final => 0,
                // Some may have expired before a reader began at the oldest one.
                Place::Behind(None) => numbers.partition_point(|number| *number < slice.first),
                Place::Since(moment) => self.arrived_since(moment, &numbers),
            };
            let to = numbers.partition_point(|number| *number <= slice.last);
            let due = to.saturating_sub(from) as u64;
            if due != slice.records {
                let what = format!(
                    "a read of shard {shard} has {} records up to {}, where there are {due}",
                    slice.records, slice.last
                );
                findings.add(Invariant::I5, slice.line, what);
            }
        }
    }

    /// Which of the `numbers` is that of the first record that arrived at `moment` or later.
    fn arrived_since(&self, moment: u64, numbers: &[Sequence]) -> usize {
        numbers.partition_point(|number| self.entries[number].arrival_ms.is_none_or(|arrival| arrival < moment))
    }

    /// What was acknowledged or read, and is not there in the end (I1), whoever reads it then.
    pub fn lost(&self, shard: u32, line: u64, findings: &mut Findings) {
        let mut whole = self.found.values().filter(|found| found.at_tip).peekable();
        if whole.peek().is_none() {
            let what = format!("no final read of shard {shard} goes from its oldest record to its tip");
            return findings.add(Invariant::Format, line, what);
        }
        for found in whole {
            for (sequence, entry) in self.entries.iter().filter(|(sequence, _)| !found.seen.contains(sequence)) {
                let what = format!("the record of put {} at {sequence} in shard {shard} is gone", entry.op);
                findings.add(Invariant::I1, line, what);
            }
        }
    }

    fn arrivals(&self, shard: u32, line: u64, findings: &mut Findings) {
        let mut latest = 0;
        for (sequence, arrival) in self.entries.iter().filter_map(|(at, entry)| Some((at, entry.arrival_ms?))) {
            if arrival < latest {
                let what = format!("the record at {sequence} in shard {shard} arrived before the one in front of it");
                findings.add(Invariant::I3, line, what);
            }
            latest = latest.max(arrival);
        }
    }
}
