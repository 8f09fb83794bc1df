//! Tracks reads and their responses.

use crate::digest;
use crate::event::Record;
use crate::puts::Puts;
use crate::sequence::Sequence;
use crate::shard::{Entry, ReadStart, Shard, Slice};
use crate::violation::{Findings, Invariant};
use std::collections::{BTreeMap, HashMap};

#[derive(Debug, Clone, Copy)]
struct Read {
    reader: u64,
    shard: u32,
    from: ReadStart,
    begun: u64,
    is_final: bool,
}

#[derive(Debug)]
pub(crate) struct ReadResponse {
    pub records: Vec<Record>,
    pub tip: bool,
    pub ended: bool,
}

/// All reads of a history.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    open: HashMap<u64, Read>,
    /// The last sequence number that each reader received from each shard.
    reached: HashMap<(u64, u32), Sequence>,
    pub received: u64,
    /// Whether reads that start now are final reads.
    pub is_final: bool,
    /// Records that arrived before this time may have expired.
    pub expired_before_ms: u64,
}

impl Reads {
    pub fn begin(&mut self, line: u64, op: u64, (reader, shard, from): (u64, u32, ReadStart), findings: &mut Findings) {
        let read = Read { reader, shard, from, begun: line, is_final: self.is_final };
        if self.open.insert(op, read).is_some() {
            findings.add(Invariant::Format, line, format!("read {op} begins a second time"));
        }
    }

    pub fn end(
        &mut self,
        line: u64,
        op: u64,
        ReadResponse { records, tip, ended }: ReadResponse,
        puts: &mut Puts,
        shards: &mut BTreeMap<u32, Shard>,
        findings: &mut Findings,
    ) {
        let Some(read) = self.open.remove(&op) else {
            return findings.add(Invariant::Format, line, format!("read {op} ends without having begun, or twice"));
        };
        self.received += records.len() as u64;
        let shard = shards.entry(read.shard).or_default();
        let after = read.from.after();
        let mut last = after;
        for record in &records {
            if last.is_some_and(|last| last >= record.sequence) {
                let what = format!("read {op} of shard {} goes back to {}", read.shard, record.sequence);
                findings.add(Invariant::I5, line, what);
            }
            last = last.max(Some(record.sequence));
            let (key, arrival_ms) = (digest::of(&record.key), Some(record.arrival_ms));
            let entry = Entry { op: record.op, key, digest: record.digest, arrival_ms };
            puts.check_position(line, read.shard, record.sequence, &entry, findings);
            shard.note(line, read.shard, record.sequence, entry, findings);
        }
        let expired_before_ms = self.expired_before_ms;
        let due = shard.highest_seen_before(read.begun).filter(|due| !shard.has_expired(*due, expired_before_ms));
        let tip = tip || ended;
        // A response that reaches the tip must include everything that any client saw before the read started.
        if tip && due > last {
            let what = format!(
                "read {op} claims to reach the tip of shard {} at {}, but {} was acknowledged or read earlier",
                read.shard,
                shown(last),
                shown(due)
            );
            findings.add(Invariant::I5, line, what);
        }
        if let ([first, ..], Some(last)) = (&records[..], last) {
            let (first, records) = (first.sequence, records.len() as u64);
            shard.observe(line, last);
            shard.slices.push(Slice { line, from: read.from, first, last, records, expired_before_ms });
            self.check_monotonic(line, op, read, last, findings);
        }
        if ended {
            shard.end(line, last);
        }
        if let (true, ReadStart::After(after)) = (read.is_final, read.from) {
            let sequences = records.iter().map(|record| record.sequence);
            shard.found.entry(read.reader).or_default().take(after, sequences, tip, expired_before_ms);
        }
    }

    fn check_monotonic(&mut self, line: u64, op: u64, read: Read, last: Sequence, findings: &mut Findings) {
        let reached = self.reached.entry((read.reader, read.shard)).or_insert(last);
        if read.from.after().is_some() && *reached > last {
            let what = format!(
                "read {op}: reader {} was at {reached} in shard {} and is back at {last}",
                read.reader, read.shard
            );
            findings.add(Invariant::I5, line, what);
        }
        *reached = last;
    }
}

fn shown(place: Option<Sequence>) -> String {
    place.map_or_else(|| "its beginning".to_owned(), |sequence| sequence.to_string())
}
