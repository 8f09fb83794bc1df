//! Named, supervised tasks with ordered shutdown. This is the only way to start a task.
//!
//! The tasks of a group stop together. Groups form a tree: each component gets a child group, so the node can stop its
//! API frontends before its storage. A background task starts with [`TaskGroup::spawn_until_stopped`]. A task that must
//! finish a step or clean up starts with [`TaskGroup::spawn`], and waits through [`TaskGroup::until_stopped`]. It is
//! aborted only after the deadline of [`TaskGroup::shutdown`].

mod failure;
mod outcome;
mod registry;

pub use failure::{FailureCause, OnFailure, TaskFailure};
pub use outcome::TaskOutcome;

use crate::DeferredSpan;
use failure::FirstFailure;
use futures::FutureExt;
use futures::future::BoxFuture;
use outcome::panic_message;
use parking_lot::Mutex;
use registry::{Entry, Registry};
use std::fmt;
use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The target of the span that carries a task's name. Trace exporters skip it because it lives as long as the task.
pub const TASK_SPAN_TARGET: &str = "anabranch::task";

type BoxedTask = BoxFuture<'static, Result<(), String>>;

/// A handle to a set of tasks that stop together. Cheap to clone.
#[derive(Clone)]
pub struct TaskGroup {
    inner: Arc<Inner>,
}

struct Inner {
    name: &'static str,
    stopping: CancellationToken,
    registry: Arc<Registry>,
    /// Shared by the whole tree.
    first_failure: Arc<FirstFailure>,
    children: Mutex<Vec<Weak<Inner>>>,
}

/// The tasks still running at the shutdown deadline. Async tasks are aborted at their next await, but threads cannot
/// be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("tasks did not end in time: {}", .0.join(", "))]
pub struct Stragglers(pub Vec<String>);

impl TaskGroup {
    /// Creates the root of a tree. A process or a simulated node has one.
    pub fn root(name: &'static str) -> Self {
        TaskGroup::new(name, CancellationToken::new(), Arc::new(FirstFailure::default()))
    }

    /// Creates a child group that stops no later than this one. Its failures are reported to the whole tree.
    pub fn child(&self, name: &'static str) -> Self {
        let child = TaskGroup::new(name, self.inner.stopping.child_token(), Arc::clone(&self.inner.first_failure));
        let mut children = self.inner.children.lock();
        children.retain(|known| known.strong_count() > 0);
        children.push(Arc::downgrade(&child.inner));
        child
    }

    fn new(name: &'static str, stopping: CancellationToken, first_failure: Arc<FirstFailure>) -> Self {
        let inner = Inner { name, stopping, registry: Arc::default(), first_failure, children: Mutex::default() };
        TaskGroup { inner: Arc::new(inner) }
    }

    /// Starts `future` as a task of this group. An error or panic is logged once and handled according to `on_failure`.
    /// If the group is stopping, `future` is dropped without being polled.
    ///
    /// # Panics
    /// Outside an async runtime.
    pub fn spawn<F>(&self, name: &'static str, on_failure: OnFailure, future: F)
    where
        F: Future<Output: TaskOutcome> + Send + 'static,
    {
        self.spawn_boxed(name, on_failure, Box::pin(future.map(TaskOutcome::into_result)));
    }

    /// Like [`TaskGroup::spawn`], but drops `future` at its current await when the group stops.
    pub fn spawn_until_stopped<F>(&self, name: &'static str, on_failure: OnFailure, future: F)
    where
        F: Future<Output: TaskOutcome> + Send + 'static,
    {
        self.spawn_boxed(name, on_failure, self.stoppable(Box::pin(future.map(TaskOutcome::into_result))));
    }

    fn stoppable(&self, task: BoxedTask) -> BoxedTask {
        let stopping = self.stopping();
        Box::pin(async move {
            tokio::select! {
                // The stop can make the task fail, which must not be reported.
                biased;
                () = stopping.cancelled() => Ok(()),
                result = task => result,
            }
        })
    }

    /// Not generic, so that Tokio's task machinery is compiled once instead of for each future.
    fn spawn_boxed(&self, name: &'static str, on_failure: OnFailure, future: BoxedTask) {
        let Some(entry) = self.inner.enter(name) else { return };
        let id = entry.id();
        let span =
            DeferredSpan::root(move || tracing::info_span!(target: TASK_SPAN_TARGET, parent: None, "task", name));
        let group = Arc::clone(&self.inner);
        let task = async move {
            let entry = entry;
            let result = AssertUnwindSafe(future).catch_unwind().await;
            group.ended(entry, on_failure, result);
        };
        let handle = tokio::spawn(span.instrument(task));
        self.inner.registry.set_abort_handle(id, handle.abort_handle());
    }

    /// Starts long-running blocking `work`, such as a log writer, on its own thread. A thread cannot be aborted, so
    /// `work` must watch [`TaskGroup::stopping`] or end when its queue closes.
    pub fn spawn_thread<W, O>(&self, name: &'static str, on_failure: OnFailure, work: W)
    where
        W: FnOnce() -> O + Send + 'static,
        O: TaskOutcome,
    {
        let Some(entry) = self.inner.enter(name) else { return };
        let group = Arc::clone(&self.inner);
        let thread = move || {
            let _span = tracing::info_span!(target: TASK_SPAN_TARGET, parent: None, "task", name).entered();
            let result = std::panic::catch_unwind(AssertUnwindSafe(work));
            group.ended(entry, on_failure, result.map(TaskOutcome::into_result));
        };
        if let Err(error) = std::thread::Builder::new().name(name.to_owned()).spawn(thread) {
            self.inner.failed(name, on_failure, FailureCause::Error(format!("cannot start a thread: {error}")));
        }
    }

    /// Runs `future` to its end, or drops it and returns `None` when the group stops.
    pub fn until_stopped<F: Future>(&self, future: F) -> impl Future<Output = Option<F::Output>> {
        self.inner.stopping.run_until_cancelled(future)
    }

    pub fn is_stopping(&self) -> bool {
        self.inner.stopping.is_cancelled()
    }

    /// A token that is cancelled when the group should stop.
    pub fn stopping(&self) -> CancellationToken {
        self.inner.stopping.clone()
    }

    /// Waits for the first failure of an [`OnFailure::ShutDown`] task anywhere in the tree. Cancel-safe.
    pub async fn failure(&self) -> TaskFailure {
        self.inner.first_failure.wait().await
    }

    /// The number of running tasks in this group and its descendants.
    pub fn running(&self) -> usize {
        self.inner.with_descendants().iter().map(|group| group.registry.running()).sum()
    }

    /// Stops this group and its descendants. Rejects new tasks and waits up to `deadline` for running ones. May be
    /// called again.
    ///
    /// # Errors
    /// [`Stragglers`] names the remaining tasks, which are being aborted.
    pub async fn shutdown(&self, deadline: Duration) -> Result<(), Stragglers> {
        self.inner.stopping.cancel();
        // A group added after this starts cancelled and runs nothing, so this list has all groups with tasks.
        let groups = self.inner.with_descendants();
        for group in &groups {
            group.registry.close();
        }
        let all_ended = futures::future::join_all(groups.iter().map(|group| group.registry.empty()));
        if tokio::time::timeout(deadline, all_ended).await.is_ok() {
            return Ok(());
        }
        let left = groups.iter().flat_map(|group| group.registry.abort_all());
        Err(Stragglers(left.map(str::to_owned).collect()))
    }
}

impl Inner {
    /// Registers a task. `None` if the group is stopping.
    fn enter(&self, name: &'static str) -> Option<Entry> {
        let entry = if self.stopping.is_cancelled() { None } else { Registry::enter(&self.registry, name) };
        if entry.is_none() {
            tracing::debug!(task = name, group = self.name, "task not started, its group is stopping");
        }
        entry
    }

    /// Records the outcome before unregistering the task, so that all failures are known once the group is empty.
    fn ended(&self, entry: Entry, on_failure: OnFailure, result: std::thread::Result<Result<(), String>>) {
        match result {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.failed(entry.name(), on_failure, FailureCause::Error(error)),
            Err(panic) => self.failed(entry.name(), on_failure, FailureCause::Panic(panic_message(panic.as_ref()))),
        }
        drop(entry);
    }

    fn failed(&self, task: &'static str, on_failure: OnFailure, cause: FailureCause) {
        let failure = TaskFailure { task, group: self.name, cause };
        match on_failure {
            OnFailure::ShutDown => {
                tracing::error!(task, group = self.name, cause = %failure.cause, "task failed; shutting down the node");
                self.first_failure.report(failure);
            }
            OnFailure::Log => {
                tracing::warn!(task, group = self.name, cause = %failure.cause, "task failed");
            }
        }
    }

    fn with_descendants(self: &Arc<Self>) -> Vec<Arc<Inner>> {
        let mut found = vec![Arc::clone(self)];
        let mut next = 0;
        while next < found.len() {
            let children: Vec<_> = found[next].children.lock().iter().filter_map(Weak::upgrade).collect();
            found.extend(children);
            next += 1;
        }
        found
    }
}

impl fmt::Debug for TaskGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TaskGroup({}, {} running)", self.inner.name, self.running())
    }
}

#[cfg(test)]
mod tests;
