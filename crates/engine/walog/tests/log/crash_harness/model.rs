//! The model of one group: the submitted requests and which of them were acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anabranch_walog::{Entry, GroupLog, LogId};
use bytes::Bytes;

use super::problem::{Kind, Problem};

/// Not completed yet.
pub const WAITING: u64 = 0;
/// Completed with an error.
pub const FAILED: u64 = u64::MAX;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    Append(Vec<Entry>),
    Truncate(Option<LogId>),
    Purge(LogId),
    Vote(Bytes),
}

/// A group's log after some requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Held {
    pub purged: Option<LogId>,
    pub entries: BTreeMap<u64, Entry>,
    pub vote: Option<Bytes>,
}

impl Held {
    pub fn last(&self) -> Option<LogId> {
        self.entries.values().next_back().map(|entry| entry.id).or(self.purged)
    }

    fn apply(&mut self, op: &Op) {
        match op {
            Op::Append(entries) => self.entries.extend(entries.iter().map(|entry| (entry.id.index, entry.clone()))),
            Op::Truncate(kept) => {
                let first_cut = kept.map_or(0, |kept| kept.index + 1);
                self.entries.retain(|index, _| *index < first_cut);
            }
            Op::Purge(upto) => {
                if self.purged.is_none_or(|purged| purged.index < upto.index) {
                    self.purged = Some(*upto);
                    self.entries.retain(|index, _| *index > upto.index);
                }
            }
            Op::Vote(vote) => self.vote = Some(vote.clone()),
        }
    }

    /// Reads the group's state and all its entries from the log.
    pub fn of(log: &GroupLog) -> Result<Self, Problem> {
        let state = log.state();
        let first = state.purged.map_or(0, |purged| purged.index + 1);
        let end = state.last.map_or(0, |last| last.index + 1);
        let misread = |what: String| Problem::new(Kind::Misread, format!("group {}: {what}", log.id()));
        let entries = log.read(first..end, u64::MAX).map_err(|error| misread(error.to_string()))?;
        let held = Self {
            purged: state.purged,
            entries: entries.into_iter().map(|entry| (entry.id.index, entry)).collect(),
            vote: state.vote,
        };
        let consistent = held.last() == state.last;
        if consistent { Ok(held) } else { Err(misread(format!("last is {:?}, held {held:?}", state.last))) }
    }
}

/// A request and the batch that acknowledged it.
struct Request {
    op: Op,
    result_batch: Arc<AtomicU64>,
}

/// One group's recovered state and the requests submitted since.
#[derive(Default)]
pub struct GroupModel {
    pub held: Held,
    confirmed: Held,
    requests: Vec<Request>,
    pub committed: Option<LogId>,
    pub term: u64,
}

impl GroupModel {
    /// Records a request. On completion, the caller stores the ordinal of the last written batch, or [`FAILED`], in the
    /// returned cell.
    pub fn submit(&mut self, op: Op) -> Arc<AtomicU64> {
        self.held.apply(&op);
        let result_batch = Arc::new(AtomicU64::new(WAITING));
        self.requests.push(Request { op, result_batch: Arc::clone(&result_batch) });
        result_batch
    }

    /// Undoes the last request, which the log rejected.
    pub fn rejected(&mut self) {
        self.requests.pop();
        self.held = self.confirmed.clone();
        for requests in &self.requests {
            self.held.apply(&requests.op);
        }
    }

    pub fn forget(&mut self) {
        *self = Self { term: self.term, ..Self::default() };
    }

    /// The number of requests that must survive: all up to the last one acknowledged by batch `upto`.
    fn owed(&self, upto: u64) -> usize {
        let acknowledged =
            |requests: &Request| (WAITING + 1..=upto).contains(&requests.result_batch.load(Ordering::Relaxed));
        self.requests.iter().rposition(acknowledged).map_or(0, |last| last + 1)
    }

    /// Checks the state recovered after a crash and continues from it. Requests acknowledged by batch `upto` must be
    /// present. Any prefix of the later ones may be.
    pub fn survived(&mut self, found: Held, upto: u64) -> Result<(), Problem> {
        let owed = self.owed(upto);
        let mut candidate = self.confirmed.clone();
        for requests in &self.requests[..owed] {
            candidate.apply(&requests.op);
        }
        // An append may survive in part, because its entries can span batches.
        let rest = self.requests[owed..].iter().flat_map(|requests| match &requests.op {
            Op::Append(entries) => entries.iter().map(|entry| Op::Append(vec![entry.clone()])).collect(),
            op @ (Op::Truncate(_) | Op::Purge(_) | Op::Vote(_)) => vec![op.clone()],
        });
        let mut rest = rest.collect::<Vec<_>>().into_iter();
        loop {
            if candidate == found {
                (self.held, self.confirmed) = (found.clone(), found);
                self.requests.clear();
                return Ok(());
            }
            match rest.next() {
                Some(op) => candidate.apply(&op),
                None => break,
            }
        }
        let (requests, last) = (self.requests.len(), candidate.last());
        let found = format!("found {:?} .. {:?}", found.purged, found.last());
        Err(Problem::new(Kind::Lost, format!("{requests} requests, {owed} acknowledged, up to {last:?}; {found}")))
    }
}
