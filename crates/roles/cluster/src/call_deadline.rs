//! Carries the deadline of the current call from the router to the remote node.
//!
//! The role traits take no deadline, because the router cancels a local call by dropping its future. A remote node is
//! sent the deadline so that it stops too.

use std::future::Future;
use std::time::Duration;

tokio::task_local! {
    static DEADLINE: Duration;
}

/// Runs `call` with `deadline`, a monotonic time since node start.
pub(crate) async fn until<T>(deadline: Duration, call: impl Future<Output = T>) -> T {
    DEADLINE.scope(deadline, call).await
}

/// The time left for the current call, or `None` outside a call.
pub(crate) fn left(now: Duration) -> Option<Duration> {
    DEADLINE.try_with(|deadline| deadline.saturating_sub(now)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_time_left_is_known_only_inside_a_call() {
        assert_eq!(left(Duration::ZERO), None);
        let inside = until(Duration::from_secs(5), async { left(Duration::from_secs(2)) }).await;
        assert_eq!(inside, Some(Duration::from_secs(3)));
        let late = until(Duration::from_secs(5), async { left(Duration::from_secs(7)) }).await;
        assert_eq!(late, Some(Duration::ZERO));
    }
}
