//! Checks that calls that create, split and delete streams are linearizable. Each must take effect at one instant
//! between its start and its response. A call with an unknown outcome may take effect at any later instant, or never.
//!
//! Each stream name is checked separately, because linearizability is local (Herlihy and Wing, 1990). The checker keeps
//! every candidate state that explains the responses so far, so it needs only one pass. Describe calls are not checked,
//! because a node serves them from its own catalog replica, which may lag.

use crate::event::{CallOutcome, Operation};
use crate::violation::{Findings, Invariant};
use std::collections::{BTreeMap, BTreeSet};

/// The limit on calls per name that are pending or have an unknown outcome. Each can triple the candidate states.
pub const OPEN_CALLS_MAX: usize = 8;

/// The state of a stream name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stream {
    Absent,
    Whole,
    Split,
    /// Becomes `Absent` on its own. Until then, further deletions succeed.
    Deleting,
}

impl Stream {
    /// Returns the next state and the response of `operation`.
    fn after(self, operation: Operation) -> (Stream, CallOutcome) {
        match (operation, self) {
            (Operation::Create, Stream::Absent) => (Stream::Whole, CallOutcome::Done),
            (Operation::Create, Stream::Whole | Stream::Split | Stream::Deleting) => (self, CallOutcome::Exists),
            (Operation::Split, Stream::Whole) => (Stream::Split, CallOutcome::Done),
            (Operation::Split, Stream::Split | Stream::Deleting) => (self, CallOutcome::Refused),
            (Operation::Split | Operation::Delete, Stream::Absent) => (self, CallOutcome::NotFound),
            (Operation::Delete, Stream::Whole | Stream::Split | Stream::Deleting) => {
                (Stream::Deleting, CallOutcome::Done)
            }
        }
    }
}

/// One possible state of a stream name, given the history so far.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    stream: Stream,
    /// The open calls that have already taken effect, with the responses that they must get.
    due: BTreeMap<u64, CallOutcome>,
}

impl Candidate {
    /// Applies the response of call `op`. Returns `None` if it contradicts this candidate.
    fn with_response(mut self, op: u64, operation: Operation, verdict: CallOutcome) -> Option<Candidate> {
        let due = self.due.remove(&op);
        let fits = if verdict == CallOutcome::Refused { due.is_none() } else { due == Some(verdict) };
        // A stream is gone when its deletion is acknowledged. Source: docs/reference/compatibility.md.
        if (operation, verdict, self.stream) == (Operation::Delete, CallOutcome::Done, Stream::Deleting) {
            self.stream = Stream::Absent;
        }
        fits.then_some(self)
    }
}

#[derive(Debug)]
struct Name {
    open: BTreeMap<u64, Operation>,
    /// Empty after a violation, which ends the checking of this name.
    candidates: BTreeSet<Candidate>,
}

impl Default for Name {
    fn default() -> Self {
        Name { open: BTreeMap::new(), candidates: [Candidate { stream: Stream::Absent, due: BTreeMap::new() }].into() }
    }
}

impl Name {
    /// Adds every state that the open calls can reach from the candidates, in any order.
    fn expand(&mut self) {
        let mut fresh: Vec<Candidate> = self.candidates.iter().cloned().collect();
        while let Some(candidate) = fresh.pop() {
            let deleted = (candidate.stream == Stream::Deleting)
                .then(|| Candidate { stream: Stream::Absent, ..candidate.clone() });
            let called = self.open.iter().filter(|(op, _)| !candidate.due.contains_key(op)).map(|(op, operation)| {
                let (stream, verdict) = candidate.stream.after(*operation);
                let mut due = candidate.due.clone();
                due.insert(*op, verdict);
                Candidate { stream, due }
            });
            fresh.extend(called.chain(deleted).filter(|next| self.candidates.insert(next.clone())));
        }
    }
}

/// The catalog calls of a history.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    names: BTreeMap<String, Name>,
    /// The stream name of each pending call.
    pending: BTreeMap<u64, String>,
    /// The number of calls whose response revealed the stream's state.
    pub decided: u64,
}

impl Catalog {
    pub fn begin(&mut self, line: u64, op: u64, stream: String, operation: Operation, findings: &mut Findings) {
        let name = self.names.entry(stream.clone()).or_default();
        if name.open.insert(op, operation).is_some() {
            findings.add(Invariant::Format, line, format!("call {op} begins a second time"));
        }
        if name.open.len() > OPEN_CALLS_MAX && !name.candidates.is_empty() {
            name.candidates.clear();
            findings.add(Invariant::Format, line, format!("more than {OPEN_CALLS_MAX} calls on {stream} are open"));
        }
        self.pending.insert(op, stream);
    }

    pub fn end(&mut self, line: u64, op: u64, verdict: CallOutcome, findings: &mut Findings) {
        let Some(stream) = self.pending.remove(&op) else {
            return findings.add(Invariant::Format, line, format!("call {op} ends without having begun, or twice"));
        };
        let name = self.names.get_mut(&stream).expect("a started call has a name entry");
        if verdict == CallOutcome::Unknown || name.candidates.is_empty() {
            return;
        }
        self.decided += u64::from(verdict != CallOutcome::Refused);
        name.expand();
        let operation = name.open.remove(&op).expect("a call stays open until it ends");
        let candidates = std::mem::take(&mut name.candidates).into_iter();
        name.candidates = candidates.filter_map(|candidate| candidate.with_response(op, operation, verdict)).collect();
        if name.candidates.is_empty() {
            let what = format!("no order of the calls on {stream} explains {verdict:?} for call {op} ({operation:?})");
            findings.add(Invariant::Linearizable, line, what);
        }
    }
}
