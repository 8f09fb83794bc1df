//! Runs futures in paused time.

use std::future::Future;
use tokio::runtime::Builder;

/// Runs `work` in its own runtime. The clock advances whenever all tasks are idle, so a target can let hours pass.
pub fn run<T>(work: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime of one thread").block_on(work)
}
