//! Sizes the node's async runtime, and its other threads.

use std::io;
use tokio::runtime::{Builder, Handle, Runtime};

/// Overrides the thread count. Tokio reads it.
pub const VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// Returns the worker threads for each of `nodes` nodes on this machine, or `None` if [`VARIABLE`] is set.
pub fn per_node(nodes: usize) -> Option<usize> {
    // This respects a container's CPU quota, rounded down.
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    std::env::var_os(VARIABLE).is_none().then(|| share(cores(), nodes))
}

/// Threads beyond the core count mostly add wakeups. The minimum is two, so that one can send heartbeats while a store
/// write blocks the other.
fn share(cores: usize, nodes: usize) -> usize {
    (cores / nodes).max(2)
}

/// The cores that this node may use, which is less than the machine has if nodes share it.
///
/// # Panics
/// Outside the node's runtime.
pub(crate) fn own_cores() -> usize {
    Handle::current().metrics().num_workers()
}

/// Compactions get a quarter of the cores. More than eight would compete with the log for the single disk.
pub(crate) fn compaction_threads(cores: usize) -> u16 {
    (cores / 4).clamp(1, 8) as u16
}

/// Builds a node's runtime. With `None`, tokio picks the thread count.
///
/// # Errors
/// An operating system error.
pub fn runtime(workers: Option<usize>) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if let Some(workers) = workers {
        builder.worker_threads(workers);
    }
    builder.enable_all().build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_share_the_cores_of_the_machine() {
        assert_eq!([(2, 3), (8, 3), (8, 1)].map(|(cores, nodes)| share(cores, nodes)), [2, 2, 8]);
    }

    #[test]
    fn compactions_follow_the_share_of_the_node() {
        let node = runtime(Some(share(24, 3))).expect("threads");
        assert_eq!(node.block_on(async { compaction_threads(own_cores()) }), 2);
        assert_eq!([2, 128].map(compaction_threads), [1, 8]);
    }

    #[test]
    fn a_node_with_one_core_gets_two_threads() {
        let node = runtime(Some(share(1, 1))).expect("threads");
        assert_eq!(node.metrics().num_workers(), 2);
    }
}
