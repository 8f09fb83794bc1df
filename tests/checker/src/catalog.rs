//! Whether calls that create, split and delete streams are linearizable: each takes effect at one moment between its
//! begin and its answer, and one whose outcome is unknown at one later moment or never.
//!
//! Names are judged each for itself, as linearizability is local (Herlihy and Wing, 1990). Of a name all pasts are
//! kept that explain its answers so far, so that a history is read once. What a description tells is not judged: a
//! node answers it from its own view of the catalog, which may lag.

use crate::event::{Operation, Verdict};
use crate::violation::{Findings, Invariant};
use std::collections::{BTreeMap, BTreeSet};

/// Calls about one name that may be unanswered, or of unknown outcome: each may triple the pasts.
pub const OPEN_CALLS_MAX: usize = 8;

/// What a name stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stream {
    Absent,
    Whole,
    Split,
    /// It becomes absent by itself; until then more deletions are acknowledged.
    Deleting,
}

impl Stream {
    /// What `operation` makes of it, and is answered.
    fn after(self, operation: Operation) -> (Stream, Verdict) {
        match (operation, self) {
            (Operation::Create, Stream::Absent) => (Stream::Whole, Verdict::Done),
            (Operation::Create, Stream::Whole | Stream::Split | Stream::Deleting) => (self, Verdict::Exists),
            (Operation::Split, Stream::Whole) => (Stream::Split, Verdict::Done),
            (Operation::Split, Stream::Split | Stream::Deleting) => (self, Verdict::Refused),
            (Operation::Split | Operation::Delete, Stream::Absent) => (self, Verdict::NotFound),
            (Operation::Delete, Stream::Whole | Stream::Split | Stream::Deleting) => (Stream::Deleting, Verdict::Done),
        }
    }
}

/// One way in which things may have gone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Past {
    stream: Stream,
    /// The open calls that have had their moment, and what they are to be answered.
    due: BTreeMap<u64, Verdict>,
}

impl Past {
    /// This past once call `op` was answered so, unless that contradicts it.
    fn answered(mut self, op: u64, operation: Operation, verdict: Verdict) -> Option<Past> {
        let due = self.due.remove(&op);
        let fits = if verdict == Verdict::Refused { due.is_none() } else { due == Some(verdict) };
        // A stream is gone when its deletion is acknowledged. Source: docs/reference/compatibility.md.
        if (operation, verdict, self.stream) == (Operation::Delete, Verdict::Done, Stream::Deleting) {
            self.stream = Stream::Absent;
        }
        fits.then_some(self)
    }
}

#[derive(Debug)]
struct Name {
    open: BTreeMap<u64, Operation>,
    /// None are left once something is wrong: the name is judged no further then.
    pasts: BTreeSet<Past>,
}

impl Default for Name {
    fn default() -> Self {
        Name { open: BTreeMap::new(), pasts: [Past { stream: Stream::Absent, due: BTreeMap::new() }].into() }
    }
}

impl Name {
    /// Adds all that the open calls can make of the pasts, in any order.
    fn go_on(&mut self) {
        let mut fresh: Vec<Past> = self.pasts.iter().cloned().collect();
        while let Some(past) = fresh.pop() {
            let deleted = (past.stream == Stream::Deleting).then(|| Past { stream: Stream::Absent, ..past.clone() });
            let called = self.open.iter().filter(|(op, _)| !past.due.contains_key(op)).map(|(op, operation)| {
                let (stream, verdict) = past.stream.after(*operation);
                let mut due = past.due.clone();
                due.insert(*op, verdict);
                Past { stream, due }
            });
            fresh.extend(called.chain(deleted).filter(|next| self.pasts.insert(next.clone())));
        }
    }
}

/// All calls of a history.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    names: BTreeMap<String, Name>,
    /// The name that each unanswered call is about.
    unanswered: BTreeMap<u64, String>,
    /// Calls whose answer told what was there.
    pub decided: u64,
}

impl Catalog {
    pub fn begin(&mut self, line: u64, op: u64, stream: String, operation: Operation, findings: &mut Findings) {
        let name = self.names.entry(stream.clone()).or_default();
        if name.open.insert(op, operation).is_some() {
            findings.add(Invariant::Format, line, format!("call {op} begins a second time"));
        }
        if name.open.len() > OPEN_CALLS_MAX && !name.pasts.is_empty() {
            name.pasts.clear();
            findings.add(Invariant::Format, line, format!("more than {OPEN_CALLS_MAX} calls about {stream} are open"));
        }
        self.unanswered.insert(op, stream);
    }

    pub fn end(&mut self, line: u64, op: u64, verdict: Verdict, findings: &mut Findings) {
        let Some(stream) = self.unanswered.remove(&op) else {
            return findings.add(Invariant::Format, line, format!("call {op} ends without having begun, or twice"));
        };
        let name = self.names.get_mut(&stream).expect("a call that has begun has its name");
        if verdict == Verdict::Unknown || name.pasts.is_empty() {
            return;
        }
        self.decided += u64::from(verdict != Verdict::Refused);
        name.go_on();
        let operation = name.open.remove(&op).expect("a call is open until it is answered");
        let pasts = std::mem::take(&mut name.pasts).into_iter();
        name.pasts = pasts.filter_map(|past| past.answered(op, operation, verdict)).collect();
        if name.pasts.is_empty() {
            let what = format!("no order of the calls about {stream} has call {op}, {operation:?}, end {verdict:?}");
            findings.add(Invariant::Linearizable, line, what);
        }
    }
}
