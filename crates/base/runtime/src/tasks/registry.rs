//! The running tasks of one group.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::AbortHandle;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// The running tasks, and whether new ones may start.
#[derive(Default)]
pub(super) struct Registry {
    tracker: TaskTracker,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    phase: Phase,
    next_id: u64,
    running: BTreeMap<u64, Running>,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    Closed,
    Aborted,
}

struct Running {
    name: &'static str,
    /// `None` for a thread, and for a task that is registered but not yet spawned.
    abort: Option<AbortHandle>,
}

/// The registration of a running task. Dropped when the task ends or is aborted.
pub(super) struct Entry {
    registry: Arc<Registry>,
    id: u64,
    name: &'static str,
    /// Dropped after the task is unregistered, so an empty tracker means an empty registry.
    _token: TaskTrackerToken,
}

impl Entry {
    pub(super) fn id(&self) -> u64 {
        self.id
    }

    pub(super) fn name(&self) -> &'static str {
        self.name
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.registry.state.lock().running.remove(&self.id);
    }
}

impl Registry {
    /// Registers a task. `None` if the registry is closed.
    pub(super) fn enter(registry: &Arc<Registry>, name: &'static str) -> Option<Entry> {
        let mut state = registry.state.lock();
        if state.phase != Phase::Open {
            return None;
        }
        let id = state.next_id;
        state.next_id += 1;
        state.running.insert(id, Running { name, abort: None });
        Some(Entry { registry: Arc::clone(registry), id, name, _token: registry.tracker.token() })
    }

    /// Stores the task's abort handle. Aborts the task immediately if the registry was already aborted.
    pub(super) fn set_abort_handle(&self, id: u64, abort: AbortHandle) {
        let mut state = self.state.lock();
        if state.phase == Phase::Aborted {
            abort.abort();
        }
        if let Some(running) = state.running.get_mut(&id) {
            running.abort = Some(abort);
        }
    }

    /// Rejects new tasks.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        if state.phase == Phase::Open {
            state.phase = Phase::Closed;
        }
        self.tracker.close();
    }

    /// Waits until the registry is closed and empty. Cancel-safe.
    pub(super) async fn empty(&self) {
        self.tracker.wait().await;
    }

    /// How many tasks run now.
    pub(super) fn running(&self) -> usize {
        self.state.lock().running.len()
    }

    /// Aborts all async tasks. Returns the names of the running tasks and threads, oldest first.
    pub(super) fn abort_all(&self) -> Vec<&'static str> {
        let (names, handles): (Vec<_>, Vec<_>) = {
            let mut state = self.state.lock();
            state.phase = Phase::Aborted;
            state.running.values().map(|running| (running.name, running.abort.clone())).unzip()
        };
        // Abort outside the lock, because it may drop the task and its entry on this thread.
        handles.into_iter().flatten().for_each(|handle| handle.abort());
        names
    }
}
