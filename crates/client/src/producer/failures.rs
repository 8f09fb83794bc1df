//! Reports the records that have failed permanently: to the flushes, and to the log.

use crate::Error;
use anabranch_types::Monotonic;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;
use tokio::sync::oneshot;

const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// At least this many tasks keep their own failures. Many tasks end without a flush.
const TASKS_KEPT: usize = 10_000;

/// `None` outside a spawned task, as in `main`.
pub(super) type Task = Option<tokio::task::Id>;

/// A record's id, and its error.
pub(super) type Failure = (u64, Error);

/// Receives the result of a flush.
pub(super) type Flush = oneshot::Sender<Result<(), Error>>;

struct Waiting {
    flush: Flush,
    task: Task,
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
    /// Each task's newest failure that no flush of its own has returned. The second map is the older one.
    own: [HashMap<Task, Failure>; 2],
}

impl Flushes {
    pub fn begin(&mut self, flush: Flush, task: Task, mark: u64) {
        self.waiting.retain(|earlier| !earlier.flush.is_closed());
        let own = self.own.iter().find_map(|own| own.get(&task)).map(|(_, error)| error);
        self.waiting.push_back(Waiting { flush, task, mark, error: self.unreported.as_ref().or(own).cloned() });
    }

    /// Keeps a failure for the task that has put the record, even if another task's flush returns it first.
    pub fn record_own(&mut self, task: Task, failure: &Failure) {
        if self.own[0].len() >= TASKS_KEPT {
            self.own[1] = std::mem::take(&mut self.own[0]);
        }
        if self.own[0].get(&task).is_none_or(|(id, _)| *id < failure.0) {
            self.own[0].insert(task, failure.clone());
        }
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
        while let Some(Waiting { flush, task, mark, error }) = self.waiting.pop_front_if(|first| is_flushed(first.mark))
        {
            let is_failure = error.is_some();
            let is_received = flush.send(error.map_or(Ok(()), Err)).is_ok();
            if is_failure && is_received {
                // A record that was put after this flush began still needs a flush of its own.
                let later = self.newest.as_ref().filter(|(id, _)| *id >= mark).map(|(_, error)| error.clone());
                self.unreported = self.unreported.take().and(later);
                for own in self.own.iter_mut().filter(|own| own.get(&task).is_some_and(|(id, _)| *id < mark)) {
                    own.remove(&task);
                }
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

    fn begin(flushes: &mut Flushes, mark: u64) -> Done {
        let (done, result) = oneshot::channel();
        flushes.begin(done, None, mark);
        result
    }

    fn error_of(flushes: &mut Flushes, mut done: Done) -> Option<String> {
        flushes.complete(|_| true);
        done.try_recv().expect("a result").err().map(|error| error.to_string())
    }

    #[test]
    fn each_flush_that_waits_for_a_failed_record_fails_and_no_other() {
        let mut flushes = Flushes::default();
        let waiting = [1, 2, 3].map(|mark| begin(&mut flushes, mark));
        flushes.record(&[failure(1)]);
        let errors = waiting.map(|done| error_of(&mut flushes, done));
        assert_eq!(errors.each_ref().map(Option::as_deref), [None, Some("1"), Some("1")]);
        let later = begin(&mut flushes, 3);
        assert_eq!(error_of(&mut flushes, later), None);
    }

    #[tokio::test]
    async fn a_task_learns_of_its_own_failure_once_although_another_has_taken_it() {
        let mut flushes = Flushes::default();
        flushes.record(&[failure(0)]);
        flushes.record_own(None, &failure(0));
        let other = Some(tokio::spawn(async {}).id());
        for (task, expected) in [(other, Some("0")), (other, None), (None, Some("0")), (None, None)] {
            let (flush, done) = oneshot::channel();
            flushes.begin(flush, task, 1);
            assert_eq!(error_of(&mut flushes, done).as_deref(), expected);
        }
    }

    #[test]
    fn a_cancelled_flush_leaves_the_first_failure_to_the_next() {
        let mut flushes = Flushes::default();
        flushes.record(&[failure(0), failure(1)]);
        drop(begin(&mut flushes, 2));
        flushes.complete(|_| true);
        for expected in [Some("0"), None] {
            let done = begin(&mut flushes, 2);
            assert_eq!(error_of(&mut flushes, done).as_deref(), expected);
        }
    }

    #[test]
    fn a_flush_does_not_take_the_failure_of_a_later_record() {
        let mut flushes = Flushes::default();
        let first = begin(&mut flushes, 1);
        flushes.record(&[failure(0), failure(1)]);
        assert_eq!(error_of(&mut flushes, first).as_deref(), Some("0"));
        let second = begin(&mut flushes, 2);
        assert_eq!(error_of(&mut flushes, second).as_deref(), Some("1"));
    }
}
