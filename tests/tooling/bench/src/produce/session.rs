//! Drives one produce stream.

use super::batches::Batches;
use super::credits::Credits;
use super::in_flight::InFlight;
use super::response::{Failed, Response};
use crate::link::{Link, frame};
use crate::pace::Pace;
use crate::report::Counts;
use crate::requests::Batch;
use crate::window::Window;
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::{AcknowledgeFailure, ProduceRequest};
use anyhow::{Context, ensure};
use bytes::Bytes;
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{Permit, Sender};
use tokio::time::timeout_at;

/// How long to wait for responses after the last batch. It is longer than a request's grace period, so that the server
/// is idle for the next run.
const DRAIN: Duration = Duration::from_secs(10);

/// The state and counters of a stream.
pub struct Session {
    batches: Batches,
    window: Window,
    pace: Pace,
    credits: Credits,
    in_flight: InFlight,
    /// Failure acknowledgements that wait to be sent.
    acknowledgements: VecDeque<Bytes>,
    counts: Counts,
}

/// The next thing to send, with its queue permit.
enum Turn<'a> {
    Acknowledgement(Permit<'a, Bytes>),
    Batch(Permit<'a, Bytes>, Instant),
    /// No more batches are due.
    Over,
}

impl Session {
    /// Creates a session that has sent nothing.
    pub fn new(batch: Batch, batches: Batches, window: Window, pace: Pace) -> Session {
        Session {
            in_flight: InFlight::new(batch.records),
            credits: Credits::default(),
            acknowledgements: VecDeque::new(),
            counts: Counts::default(),
            batches,
            window,
            pace,
        }
    }

    /// Sends until the window ends, then waits up to [`DRAIN`] for responses. Fails if the stream ends early or its
    /// credits do not cover one batch.
    pub async fn run(mut self, link: Link) -> anyhow::Result<Counts> {
        match timeout_at((self.window.ends_at() + DRAIN).into(), self.drive(link)).await {
            Ok(ended) => ended.map(|()| self.counts),
            Err(_late) => Ok(self.counts),
        }
    }

    async fn drive(&mut self, link: Link) -> anyhow::Result<()> {
        let Link { requests_tx, mut responses } = link;
        let first: Response = responses.message().await?.context("the stream ended before its first credits")?;
        if first.packed {
            self.batches.pack();
        }
        self.handle_response(first)?;
        ensure!(self.credits.cover(self.batches.cost()), "a batch exceeds the stream's credits");
        let mut requests_tx = Some(requests_tx);
        loop {
            let acknowledges = !self.acknowledgements.is_empty();
            let can_send = acknowledges || self.credits.cover(self.batches.cost());
            let mut is_over = false;
            tokio::select! {
                // Read responses first, so that sending does not inflate their latency.
                biased;
                response = responses.message() => match response? {
                    Some(response) => self.handle_response(response)?,
                    None => {
                        ensure!(requests_tx.is_none(), "the server closed the stream early");
                        return Ok(());
                    }
                },
                turn = turn(requests_tx.as_ref(), &self.pace, acknowledges), if can_send && requests_tx.is_some() => match turn {
                    Turn::Acknowledgement(permit) => {
                        if let Some(message) = self.acknowledgements.pop_front() {
                            permit.send(message);
                        }
                    }
                    Turn::Batch(permit, due) => {
                        self.credits.spend(self.batches.cost());
                        self.in_flight.push(due);
                        permit.send(self.batches.next(self.in_flight.settled_below()));
                    }
                    Turn::Over => is_over = true,
                },
            }
            if is_over {
                // Close the client's side. The server sends its remaining results and then closes too.
                requests_tx = None;
            }
        }
    }

    /// Counts a response and adds its credits.
    fn handle_response(&mut self, response: Response) -> anyhow::Result<()> {
        let now = Instant::now();
        if let Some(grant) = response.credits {
            self.credits.add(grant);
        }
        let in_ranges = response.stored_ranges.iter().flat_map(|range| &range.numbers);
        for number in response.stored.iter().map(|stored| &stored.number).chain(in_ranges) {
            self.counts.total_records += 1;
            if let Some(due) = self.count(*number)? {
                self.counts.records += 1;
                self.counts.latencies_us.push(u64::try_from(now.duration_since(due).as_micros())?);
            }
        }
        for failed in response.failed {
            if self.count(failed.number)?.is_some() {
                self.counts.refused += 1;
            }
            self.refused(failed);
        }
        Ok(())
    }

    /// Completes a record. Returns its scheduled time if it is in the measured period.
    fn count(&mut self, number: u64) -> anyhow::Result<Option<Instant>> {
        let completed = self.in_flight.completed(number)?;
        let counts = self.pace.counts(completed.due);
        self.counts.requests += u64::from(counts && completed.is_last);
        Ok(counts.then_some(completed.due))
    }

    /// Records the error, and acknowledges a failure that blocks its key.
    fn refused(&mut self, failed: Failed) {
        if failed.blocked_by.is_none() {
            let step = Step::AcknowledgeFailure(AcknowledgeFailure { number: failed.number });
            self.acknowledgements.push_back(frame(&ProduceRequest { step: Some(step) }));
        }
        let error = failed.error.unwrap_or_default();
        self.counts.first_error.get_or_insert_with(|| format!("{}: {}", error.code, error.message));
    }
}

/// Waits for a permit in the send queue and decides what to send. Cancel-safe.
async fn turn<'a>(requests_tx: Option<&'a Sender<Bytes>>, pace: &Pace, acknowledges: bool) -> Turn<'a> {
    let permit = match requests_tx {
        Some(requests_tx) => requests_tx.reserve().await.ok(),
        None => None,
    };
    // The call has ended, and the response side will report why.
    let Some(permit) = permit else { return std::future::pending().await };
    if acknowledges {
        return Turn::Acknowledgement(permit);
    }
    pace.next().await.map_or(Turn::Over, |due| Turn::Batch(permit, due))
}
