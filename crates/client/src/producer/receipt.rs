//! Carries results from the producer's task to its callers.

use super::Stored;
use super::driver::Command;
use super::failures::Task;
use super::lane::Location;
use crate::{Error, ErrorKind};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::task::coop::unconstrained;

/// Resolves to the result of one record. Dropping it does not cancel the write.
///
/// It resolves once the record is durable on a majority of its replicas, or has failed permanently. With
/// [`Retry::Forever`](super::Retry::Forever), that has no time limit. After [`ErrorKind::TimedOut`], the record may have
/// been written.
///
/// While it is awaited, the record waits only for the batches in flight, and not for its own to fill.
#[derive(Debug)]
pub struct Receipt {
    result: oneshot::Receiver<Result<Stored, Error>>,
    /// Taken by the first wait.
    producer: Option<mpsc::WeakSender<Command>>,
}

impl Receipt {
    /// The same receipt, whose record waits for its batch although it is awaited. Use it in a task that only collects
    /// results, so that a steady trickle still forms batches.
    #[must_use]
    pub fn unhurried(self) -> Self {
        Receipt { producer: None, ..self }
    }
}

impl Future for Receipt {
    type Output = Result<Stored, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        // Once a task has used up its turn, Tokio puts off each ready channel. A `FuturesUnordered` would then poll
        // thousands of ready receipts again and again. `put` still ends the turn.
        let result = pin!(unconstrained(&mut self.result)).poll(context);
        if result.is_pending()
            && let Some(producer) = self.producer.take().and_then(|weak| weak.upgrade())
        {
            // A full queue fills the batch anyway.
            let _ = producer.try_send(Command::Hurry);
        }
        result.map(|result| result.unwrap_or_else(|_| Err(stopped())))
    }
}

/// Resolves once all records of a [`Producer::put_all`](super::Producer::put_all) have their results. Its output has the
/// index and the error of each record that has failed, in order. It is [unhurried](Receipt::unhurried).
#[derive(Debug)]
pub struct Receipts {
    failures: oneshot::Receiver<Vec<(usize, Error)>>,
}

impl Future for Receipts {
    type Output = Vec<(usize, Error)>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.failures).poll(context).map(|failures| failures.expect("the drop of the results sends them"))
    }
}

pub(super) fn stopped() -> Error {
    Error::new(ErrorKind::Other, "the producer's runtime has shut down")
}

/// Receives a record's result. The record's share of the buffer is freed with it.
pub(super) enum Waiter {
    Single {
        result: oneshot::Sender<Result<Stored, Error>>,
        task: Task,
        _memory: OwnedSemaphorePermit,
    },
    /// With the record's index.
    Part(Arc<Results>, usize),
}

impl Waiter {
    pub fn single(memory: OwnedSemaphorePermit, producer: &mpsc::Sender<Command>) -> (Waiter, Receipt) {
        let (sender, result) = oneshot::channel();
        let waiter = Waiter::Single { result: sender, task: tokio::task::try_id(), _memory: memory };
        (waiter, Receipt { result, producer: Some(producer.downgrade()) })
    }

    pub fn task(&self) -> Task {
        match self {
            Waiter::Single { task, .. } => *task,
            Waiter::Part(results, _) => results.task,
        }
    }

    pub fn finish(self, outcome: Result<Location, Error>) {
        match self {
            Waiter::Single { result, .. } if result.is_closed() => {}
            Waiter::Single { result, .. } => drop(result.send(outcome.map(Location::into_stored))),
            Waiter::Part(results, index) => {
                let mut parts = results.parts.lock().unwrap_or_else(PoisonError::into_inner);
                parts.is_finished[index] = true;
                parts.failures.extend(outcome.err().map(|error| (index, error)));
            }
        }
    }
}

/// The results of one `put_all`. Each pending record has a reference, and the drop of the last one sends them.
pub(super) struct Results {
    parts: Mutex<Parts>,
    sender: Option<oneshot::Sender<Vec<(usize, Error)>>>,
    task: Task,
    _memory: OwnedSemaphorePermit,
}

#[derive(Default)]
struct Parts {
    is_finished: Vec<bool>,
    failures: Vec<(usize, Error)>,
}

impl Results {
    pub fn new(records: usize, memory: OwnedSemaphorePermit) -> (Arc<Results>, Receipts) {
        let (sender, failures) = oneshot::channel();
        let parts = Mutex::new(Parts { is_finished: vec![false; records], failures: Vec::new() });
        let results = Results { parts, sender: Some(sender), task: tokio::task::try_id(), _memory: memory };
        (Arc::new(results), Receipts { failures })
    }
}

impl Drop for Results {
    fn drop(&mut self) {
        let parts = self.parts.get_mut().unwrap_or_else(PoisonError::into_inner);
        let Parts { is_finished, mut failures } = std::mem::take(parts);
        // These were dropped with the runtime.
        let unfinished = is_finished.iter().enumerate().filter(|(_, is_finished)| !**is_finished);
        failures.extend(unfinished.map(|(index, _)| (index, stopped())));
        failures.sort_by_key(|(index, _)| *index);
        if let Some(sender) = self.sender.take() {
            // The caller may have dropped its receipts.
            drop(sender.send(failures));
        }
    }
}
