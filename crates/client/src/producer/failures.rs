//! Reports the records that have failed permanently: to the flushes, and to the log.

use crate::Error;
use anabranch_types::Monotonic;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::oneshot;

const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// A record's id, and its error.
pub(super) type Failure = (u64, Error);

pub(super) struct Flush {
    pub done: oneshot::Sender<Result<(), Error>>,
    /// Whether its caller gets the result. Otherwise a failure remains for a later flush.
    pub is_checked: bool,
}

struct Waiting {
    flush: Flush,
    /// It waits for the records with lower ids.
    mark: u64,
    error: Option<Error>,
}

#[derive(Default)]
pub(super) struct Flushes {
    waiting: VecDeque<Waiting>,
    /// The first failure that no flush has returned.
    unreported: Option<Error>,
    /// The failure with the highest id.
    newest: Option<Failure>,
}

impl Flushes {
    pub fn begin(&mut self, flush: Flush, mark: u64) {
        self.waiting.retain(|earlier| !earlier.flush.done.is_closed());
        self.waiting.push_back(Waiting { flush, mark, error: self.unreported.clone() });
    }

    pub fn record(&mut self, failures: &[Failure]) {
        let Some((oldest, error)) = failures.iter().min_by_key(|(id, _)| *id) else { return };
        self.unreported.get_or_insert_with(|| error.clone());
        for waiting in self.waiting.iter_mut().filter(|waiting| *oldest < waiting.mark) {
            waiting.error.get_or_insert_with(|| error.clone());
        }
        self.newest = failures.iter().chain(&self.newest).max_by_key(|(id, _)| *id).cloned();
    }

    /// Completes the flushes whose mark `is_flushed`.
    pub fn complete(&mut self, is_flushed: impl Fn(u64) -> bool) {
        while let Some(Waiting { flush, mark, error }) = self.waiting.pop_front_if(|first| is_flushed(first.mark)) {
            let is_failure = error.is_some();
            let is_received = flush.done.send(error.map_or(Ok(()), Err)).is_ok();
            if is_failure && is_received && flush.is_checked {
                // A record that was put after this flush began still needs a flush of its own.
                let later = self.newest.as_ref().filter(|(id, _)| *id >= mark).map(|(_, error)| error.clone());
                self.unreported = self.unreported.take().and(later);
            }
        }
    }
}

/// Joins the failures of one second in one line.
#[derive(Default)]
pub(super) struct FailureLog {
    /// The number of records, and the first error.
    unlogged: Option<(usize, Error)>,
    quiet_until: Monotonic,
}

impl FailureLog {
    pub fn record(&mut self, failures: &[Failure]) {
        if let Some((_, error)) = failures.first() {
            self.unlogged.get_or_insert_with(|| (0, error.clone())).0 += failures.len();
        }
    }

    pub fn due_at(&self) -> Option<Monotonic> {
        self.unlogged.as_ref().map(|_| self.quiet_until)
    }

    pub fn write_if_due(&mut self, stream: &str, now: Monotonic) {
        if let Some((records, error)) = self.unlogged.take_if(|_| self.quiet_until <= now) {
            tracing::error!(stream, records, %error, "records have failed");
            self.quiet_until = now.plus(LOG_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;

    type Done = oneshot::Receiver<Result<(), Error>>;

    fn failure(id: u64) -> Failure {
        (id, Error::new(ErrorKind::Other, id.to_string()))
    }

    fn begin(flushes: &mut Flushes, mark: u64, is_checked: bool) -> Done {
        let (done, result) = oneshot::channel();
        flushes.begin(Flush { done, is_checked }, mark);
        result
    }

    fn error_of(flushes: &mut Flushes, mut done: Done) -> Option<String> {
        flushes.complete(|_| true);
        done.try_recv().expect("a result").err().map(|error| error.to_string())
    }

    #[test]
    fn each_flush_that_waits_for_a_failed_record_fails_and_no_other() {
        let mut flushes = Flushes::default();
        let waiting = [1, 2, 3].map(|mark| begin(&mut flushes, mark, true));
        flushes.record(&[failure(1)]);
        let errors = waiting.map(|done| error_of(&mut flushes, done));
        assert_eq!(errors.each_ref().map(Option::as_deref), [None, Some("1"), Some("1")]);
        let later = begin(&mut flushes, 3, true);
        assert_eq!(error_of(&mut flushes, later), None);
    }

    #[test]
    fn an_unchecked_or_cancelled_flush_leaves_the_first_failure_to_the_next() {
        let mut flushes = Flushes::default();
        flushes.record(&[failure(0), failure(1)]);
        let _unchecked = begin(&mut flushes, 2, false);
        drop(begin(&mut flushes, 2, true));
        flushes.complete(|_| true);
        for expected in [Some("0"), None] {
            let done = begin(&mut flushes, 2, true);
            assert_eq!(error_of(&mut flushes, done).as_deref(), expected);
        }
    }

    #[test]
    fn a_flush_does_not_take_the_failure_of_a_later_record() {
        let mut flushes = Flushes::default();
        let first = begin(&mut flushes, 1, true);
        flushes.record(&[failure(0), failure(1)]);
        assert_eq!(error_of(&mut flushes, first).as_deref(), Some("0"));
        let second = begin(&mut flushes, 2, true);
        assert_eq!(error_of(&mut flushes, second).as_deref(), Some("1"));
    }
}
