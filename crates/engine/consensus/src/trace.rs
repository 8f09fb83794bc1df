//! Shows the stages of a proposal in the traces of the requests that wait for it.
//!
//! One entry can hold the puts of many requests, so each of their traces gets its own copy of the spans.

use crate::raft_types::{RaftLogId, RaftTypes};
use anabranch_telemetry::is_in_trace;
use anabranch_types::GroupId;
use openraft::OptionalSend;
use openraft::impls::ProgressResponder;
use openraft::raft::responder::Responder;
use tracing::{Span, info_span};

/// One span in each of several traces. They end when the last clone is dropped. Empty while traces are off.
#[derive(Debug, Clone, Default)]
pub struct Spans(Vec<Span>);

impl Spans {
    /// The current span, if it is in a sampled trace.
    pub fn current() -> Self {
        if is_in_trace() { Spans(vec![Span::current()]) } else { Spans::default() }
    }

    /// Moves the spans of `other` into these.
    pub fn append(&mut self, other: &mut Spans) {
        self.0.append(&mut other.0);
    }

    pub(crate) fn begin_proposal(&self, group: GroupId, bytes: usize) -> Self {
        self.children(|caller| info_span!(parent: caller, "group.propose", %group, bytes))
    }

    pub(crate) fn begin_sync(&self) -> Self {
        self.children(|proposal| info_span!(parent: proposal, "log.sync"))
    }

    /// Sets the end time to now. A majority can commit an entry while the leader's own sync keeps its spans open.
    pub(crate) fn end(self) {
        self.0.iter().for_each(|span| span.in_scope(|| ()));
    }

    fn children(&self, child: impl Fn(&Span) -> Span) -> Self {
        Spans(self.0.iter().map(child).collect())
    }
}

/// Passes a proposal's result on, and times its replication and its apply.
///
/// The proposer cannot time them, because a quick apply is over before its task wakes for the commit.
pub(crate) struct TracingResponder<T: OptionalSend> {
    responder: ProgressResponder<RaftTypes, T>,
    proposal: Spans,
    stage: Spans,
}

impl<T: OptionalSend> TracingResponder<T> {
    pub(crate) fn new(responder: ProgressResponder<RaftTypes, T>, proposal: Spans) -> Self {
        let stage = proposal.children(|proposal| info_span!(parent: proposal, "group.replicate"));
        TracingResponder { responder, proposal, stage }
    }
}

impl<T: OptionalSend + 'static> Responder<RaftTypes, T> for TracingResponder<T> {
    fn on_commit(&mut self, _: RaftLogId) {
        drop(std::mem::take(&mut self.stage));
        self.stage = self.proposal.children(|proposal| info_span!(parent: proposal, "group.apply"));
    }

    fn on_complete(self, result: T) {
        drop(self.stage);
        self.proposal.end();
        self.responder.on_complete(result);
    }
}
