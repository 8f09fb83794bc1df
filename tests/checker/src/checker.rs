//! Takes a history line by line.

use crate::catalog::Catalog;
use crate::digest;
use crate::event::{Event, FORMAT, Limit};
use crate::limits::{self, Limited};
use crate::progress::Progress;
use crate::puts::{Outcome, Puts, Sent};
use crate::reads::{Answer, Reads};
use crate::shard::{Place, Shard};
use crate::tiling;
use crate::violation::{Findings, Invariant};
use std::collections::BTreeMap;
use std::io::{self, BufRead};

/// A history is not one of this format.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// It cannot be read.
    #[error("line {line} cannot be read: {source}")]
    Io {
        /// From 1.
        line: u64,
        /// Why.
        source: io::Error,
    },
    /// It is no event.
    #[error("line {line} is no event: {source}")]
    Line {
        /// From 1.
        line: u64,
        /// Why.
        source: serde_json::Error,
    },
    /// The first line names another version, or none.
    #[error("the first line has to be {{\"event\":\"begin\",\"format\":{FORMAT}}}")]
    Format,
}

/// What a whole history shows.
#[derive(Debug)]
pub struct Report {
    /// What is wrong.
    pub findings: Findings,
    /// Lines.
    pub lines: u64,
    /// Puts that were acknowledged.
    pub stored: u64,
    /// Records that readers were answered.
    pub read: u64,
    /// The longest that a probe went unacknowledged while a majority was well.
    pub longest_wait_ms: u64,
    /// Calls about streams whose answer told what was there.
    pub calls: u64,
    /// Where limits were told, the most that any shard needed of a burst, in per cent.
    pub burst_percent: Option<u64>,
}

/// Judges one history.
#[derive(Debug, Default)]
pub struct Checker {
    puts: Puts,
    reads: Reads,
    progress: Progress,
    catalog: Catalog,
    /// Of records and of bytes.
    limits: Option<(Limit, Limit)>,
    shards: BTreeMap<u32, Shard>,
    /// By group and newest command, the hash that was told first.
    replicas: BTreeMap<(u32, u64), u64>,
    findings: Findings,
    lines: u64,
}

impl Checker {
    /// Judges all lines of `history`.
    ///
    /// # Errors
    /// [`Unreadable`] at the first line that is no event.
    pub fn judge(history: impl BufRead) -> Result<Report, Unreadable> {
        let mut checker = Checker::default();
        for (text, line) in history.lines().zip(1..) {
            let text = text.map_err(|source| Unreadable::Io { line, source })?;
            let event = serde_json::from_str(&text).map_err(|source| Unreadable::Line { line, source })?;
            if line == 1 && event != (Event::Begin { format: FORMAT }) {
                return Err(Unreadable::Format);
            }
            checker.take(event);
        }
        Ok(checker.finish())
    }

    /// Takes the next event.
    pub fn take(&mut self, event: Event) {
        self.lines += 1;
        let (line, findings) = (self.lines, &mut self.findings);
        match event {
            Event::Begin { .. } => {}
            Event::Put { op, client, key, digest, bytes } => {
                self.puts.begin(line, op, Sent { client, key: digest::of(&key), digest, bytes }, findings);
            }
            Event::Stored { op, shard, sequence } => {
                self.puts.end(line, op, Outcome::Stored { shard, sequence }, &mut self.shards, findings);
                if let Some(sent) = self.puts.sent(op) {
                    self.progress.acknowledge(sent.client);
                }
            }
            Event::Refused { op } => self.puts.end(line, op, Outcome::Refused, &mut self.shards, findings),
            Event::Unknown { op } => self.puts.end(line, op, Outcome::Unknown, &mut self.shards, findings),
            Event::Read { op, reader, shard, after } => {
                self.reads.begin(line, op, (reader, shard, Place::Behind(after)), findings);
            }
            Event::ReadSince { op, reader, shard, since_ms } => {
                self.reads.begin(line, op, (reader, shard, Place::Since(since_ms)), findings);
            }
            Event::Seen { op, records, tip, ended } => {
                let answer = Answer { records, tip, ended };
                self.reads.end(line, op, answer, &mut self.puts, &mut self.shards, findings);
            }
            Event::Open { shards } => tiling::check(line, shards, findings),
            Event::Limits { records, bytes } => self.limits = Some((records, bytes)),
            Event::Call { op, stream, operation } => self.catalog.begin(line, op, stream, operation, findings),
            Event::Answered { op, verdict } => self.catalog.end(line, op, verdict, findings),
            Event::Probe { client } => self.progress.begin(client),
            Event::Clock { now_ms, majority_is_well } => self.progress.tick(line, now_ms, majority_is_well, findings),
            Event::Final => self.reads.is_final = true,
            Event::Replica { group, applied, hash } => {
                let first = *self.replicas.entry((group, applied)).or_insert(hash);
                if first != hash {
                    let what = format!("replicas of group {group} differ at command {applied}");
                    findings.add(Invariant::I9, line, what);
                }
            }
        }
    }

    /// What is wrong with what was told so far.
    pub fn findings(&self) -> &Findings {
        &self.findings
    }

    /// What the whole history shows. A history without a final mark tells nothing of what is lost.
    pub fn finish(mut self) -> Report {
        for (number, shard) in &self.shards {
            shard.finish(*number, self.lines, self.reads.is_final, &mut self.findings);
            if self.reads.is_final {
                shard.lost(*number, self.lines, &mut self.findings);
            }
        }
        let burst_percent = self.limits.map(|(records, bytes)| self.check_limits(records, bytes));
        Report {
            findings: self.findings,
            lines: self.lines,
            stored: self.puts.stored,
            read: self.reads.answered,
            longest_wait_ms: self.progress.longest_wait_ms,
            calls: self.catalog.decided,
            burst_percent,
        }
    }

    /// The most that any shard needed of a burst, in per cent.
    fn check_limits(&mut self, records: Limit, bytes: Limit) -> u64 {
        let mut most = 0;
        for (&shard, known) in &self.shards {
            let counted = known.arrived().map(|(at_ms, _)| (at_ms, 1));
            let limited = Limited { shard, limit: records, unit: "records" };
            most = most.max(limits::check(self.lines, limited, counted, &mut self.findings));
            let weighed = known.arrived().filter_map(|(at_ms, op)| Some((at_ms, self.puts.sent(op)?.bytes)));
            let limited = Limited { shard, limit: bytes, unit: "bytes" };
            most = most.max(limits::check(self.lines, limited, weighed, &mut self.findings));
        }
        most
    }
}
