//! Dispatches a history's events to the individual checks.

use crate::catalog::Catalog;
use crate::counter::Counter;
use crate::digest;
use crate::event::{Event, FORMAT, Limit};
use crate::leases::{Leases, Position};
use crate::limits::{self, Limited};
use crate::progress::Progress;
use crate::puts::{Outcome, Puts, Sent};
use crate::queue::Queue;
use crate::reads::{ReadResponse, Reads};
use crate::shard::{ReadStart, Shard};
use crate::tiling;
use crate::violation::{Findings, Invariant};
use std::collections::BTreeMap;
use std::io::{self, BufRead};

#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error("line {line} cannot be read: {source}")]
    Io {
        /// The line number, from 1.
        line: u64,
        source: io::Error,
    },
    #[error("line {line} is not a valid event: {source}")]
    Line {
        /// The line number, from 1.
        line: u64,
        source: serde_json::Error,
    },
    /// The first line does not declare the supported format version.
    #[error("the first line must be {{\"event\":\"begin\",\"format\":{FORMAT}}}")]
    Format,
}

/// The result of checking a history.
#[derive(Debug)]
pub struct Report {
    pub findings: Findings,
    pub lines: u64,
    /// Puts that were acknowledged.
    pub stored: u64,
    /// Records that readers received.
    pub read: u64,
    /// The longest wait of a probe while a majority was healthy.
    pub longest_wait_ms: u64,
    /// The number of catalog calls whose response revealed the stream's state.
    pub calls: u64,
    /// The highest share of the burst allowance that any shard used, if the history has limits.
    pub burst_percent: Option<u64>,
}

#[derive(Debug, Default)]
pub struct Checker {
    puts: Puts,
    reads: Reads,
    progress: Progress,
    catalog: Catalog,
    leases: Leases,
    counter: Counter,
    queue: Queue,
    /// The limits on records and on bytes.
    limits: Option<(Limit, Limit)>,
    shards: BTreeMap<u32, Shard>,
    /// The first hash reported for each group and applied index.
    replicas: BTreeMap<(u32, u64), u64>,
    findings: Findings,
    lines: u64,
}

impl Checker {
    /// Checks all lines of `history`.
    ///
    /// # Errors
    /// [`HistoryError`] at the first invalid line.
    pub fn check(history: impl BufRead) -> Result<Report, HistoryError> {
        let mut checker = Checker::default();
        for (text, line) in history.lines().zip(1..) {
            let text = text.map_err(|source| HistoryError::Io { line, source })?;
            let event = serde_json::from_str(&text).map_err(|source| HistoryError::Line { line, source })?;
            if line == 1 && event != (Event::Begin { format: FORMAT }) {
                return Err(HistoryError::Format);
            }
            checker.record(event);
        }
        Ok(checker.finish())
    }

    pub fn record(&mut self, event: Event) {
        self.lines += 1;
        let (line, findings) = (self.lines, &mut self.findings);
        match event {
            Event::Begin { .. } => {}
            Event::Put { op, client, key, digest, bytes } => {
                self.puts.begin(line, op, Sent { client, key: digest::of(&key), digest, bytes }, findings);
            }
            Event::Resent { op } => self.puts.resend(line, op, findings),
            Event::Stored { op, shard, sequence } => {
                self.puts.end(line, op, Outcome::Stored { shard, sequence }, &mut self.shards, findings);
                if let Some(sent) = self.puts.sent(op) {
                    self.progress.acknowledge(sent.client);
                }
            }
            Event::Refused { op } => self.puts.end(line, op, Outcome::Rejected, &mut self.shards, findings),
            Event::Unknown { op } => self.puts.end(line, op, Outcome::Unknown, &mut self.shards, findings),
            Event::Read { op, reader, shard, after } => {
                self.reads.begin(line, op, (reader, shard, ReadStart::After(after)), findings);
            }
            Event::ReadSince { op, reader, shard, since_ms } => {
                self.reads.begin(line, op, (reader, shard, ReadStart::Since(since_ms)), findings);
            }
            Event::Seen { op, records, tip, ended } => {
                let response = ReadResponse { records, tip, ended };
                self.reads.end(line, op, response, &mut self.puts, &mut self.shards, findings);
            }
            Event::Open { shards } => tiling::check(line, shards, findings),
            Event::Limits { records, bytes } => self.limits = Some((records, bytes)),
            Event::Call { op, stream, operation } => self.catalog.begin(line, op, stream, operation, findings),
            Event::Answered { op, verdict } => self.catalog.end(line, op, verdict, findings),
            Event::Granted { shard, epoch, parents, after, now_ms } => {
                let position = after.map_or(Position::Start, Position::After);
                self.leases.grant(line, (shard, epoch), &parents, position, findings);
                self.leases.tenure((shard, epoch)).granted_ms = now_ms;
            }
            Event::Confirmed { shard, epoch, until_ms } => self.leases.tenure((shard, epoch)).confirm(until_ms),
            Event::Abandoned { shard, epoch, now_ms } => self.leases.tenure((shard, epoch)).abandon(now_ms),
            Event::Checkpoint { op, shard, epoch, after, finishes } => {
                let position = if finishes { Position::End } else { after.map_or(Position::Start, Position::After) };
                self.leases.begin_checkpoint(op, (shard, epoch), position);
            }
            Event::Checkpointed { op } => self.leases.accept_checkpoint(line, op, findings),
            Event::Count { op, operation } => self.counter.begin(line, op, operation),
            Event::Counted { op, value, wrote } => self.counter.end(line, op, value, wrote, findings),
            Event::Queue { max_receive_count } => self.queue.max_receive_count = Some(max_receive_count),
            Event::Receive(receive) => self.queue.begin_receive(line, receive),
            Event::Received { op, at_ms, records } => self.queue.end_receive(line, op, at_ms, records, findings),
            Event::Settle { receive, put, at_ms, settlement } => {
                self.queue.begin_settle(line, (receive, put), (settlement, at_ms), findings);
            }
            Event::Settled { receive, put, accepted } => {
                self.queue.end_settle(line, (receive, put), accepted, findings)
            }
            Event::Probe { client } => self.progress.begin(client),
            Event::Clock { now_ms, majority_is_well } => self.progress.tick(line, now_ms, majority_is_well, findings),
            Event::Expired { before_ms } => self.reads.expired_before_ms = before_ms,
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

    /// Returns the violations found so far.
    pub fn findings(&self) -> &Findings {
        &self.findings
    }

    /// Runs the checks that need the whole history. Lost records are detected only if it has [`Event::Final`].
    pub fn finish(mut self) -> Report {
        for (number, shard) in &self.shards {
            shard.finish(*number, self.lines, self.reads.is_final, &mut self.findings);
            if self.reads.is_final {
                shard.lost(*number, self.lines, &mut self.findings);
            }
        }
        self.queue.finish(self.lines, &self.puts, self.reads.is_final, &mut self.findings);
        self.leases.finish(self.lines, &mut self.findings);
        std::mem::take(&mut self.counter).finish(self.lines, &mut self.findings);
        let burst_percent = self.limits.map(|(records, bytes)| self.check_limits(records, bytes));
        Report {
            findings: self.findings,
            lines: self.lines,
            stored: self.puts.stored,
            read: self.reads.received,
            longest_wait_ms: self.progress.longest_wait_ms,
            calls: self.catalog.decided,
            burst_percent,
        }
    }

    /// Checks each shard's limits, and returns the highest percentage of the burst allowance used.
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
