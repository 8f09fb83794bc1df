//! Runs blocking work off the async worker threads.
//!
//! A simulation is single-threaded and must not depend on thread scheduling, so it runs such work in place
//! ([`BlockingInPlace`]).

use std::cell::Cell;
use tokio::task::{JoinError, spawn_blocking, yield_now};

thread_local! {
    static IN_PLACE: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` on the blocking pool and returns its result. Once started, it runs to completion even if this future is
/// dropped.
///
/// # Errors
/// [`JoinError`] if `work` panicked or the runtime shut down before it started.
pub async fn blocking<T, W>(work: W) -> Result<T, JoinError>
where
    T: Send + 'static,
    W: FnOnce() -> T + Send + 'static,
{
    if !IN_PLACE.get() {
        return spawn_blocking(work).await;
    }
    // Let other tasks run first, as they could with a real thread.
    yield_now().await;
    Ok(work())
}

/// While this guard lives, [`blocking`] runs work in place on the current thread. A panic in the work propagates.
#[derive(Debug)]
pub struct BlockingInPlace(());

impl BlockingInPlace {
    /// Enables in-place execution on this thread.
    pub fn on_this_thread() -> Self {
        IN_PLACE.set(true);
        BlockingInPlace(())
    }
}

impl Drop for BlockingInPlace {
    fn drop(&mut self) {
        IN_PLACE.set(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    #[tokio::test]
    async fn blocking_work_runs_on_another_thread_unless_it_is_set_to_run_in_place() {
        let this = thread::current().id();
        let thread_of_work = || blocking(|| thread::current().id());
        assert_ne!(thread_of_work().await.expect("no panic"), this);
        let in_place = BlockingInPlace::on_this_thread();
        assert_eq!(thread_of_work().await.expect("no panic"), this);
        drop(in_place);
        assert_ne!(thread_of_work().await.expect("no panic"), this);
    }
}
