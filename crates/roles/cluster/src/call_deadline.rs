//! Carries the deadline of the current call from the router to the remote node.
//!
//! The role traits take no deadline, because the router cancels a local call by dropping its future. A remote node is
//! sent the deadline so that it stops too.

use anabranch_runtime::Env;
use anabranch_types::Monotonic;
use parking_lot::Mutex;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

tokio::task_local! {
    static DEADLINE: Deadline;
}

/// A time that the call can postpone. Clones share it.
#[derive(Clone)]
pub(crate) struct Deadline(Arc<Mutex<Monotonic>>);

impl Deadline {
    pub fn new(at: Monotonic) -> Self {
        Deadline(Arc::new(Mutex::new(at)))
    }

    pub fn at(&self) -> Monotonic {
        *self.0.lock()
    }

    pub async fn scope<T>(&self, call: impl Future<Output = T>) -> T {
        DEADLINE.scope(self.clone(), call).await
    }
}

/// Runs a `call` that bypasses the router. Returns `None` after `within`, unless its response is arriving.
pub async fn call_within<T>(env: &Env, within: Duration, call: impl Future<Output = T>) -> Option<T> {
    let mut reached = env.clock.monotonic();
    let deadline = Deadline::new(reached + within);
    let mut call = pin!(deadline.scope(call));
    while reached < deadline.at() {
        let step = deadline.at() - reached;
        if let Ok(reply) = tokio::time::timeout(step, &mut call).await {
            return Some(reply);
        }
        reached += step;
    }
    None
}

/// The time left for the current call, or `None` outside a call.
pub(crate) fn left(now: Monotonic) -> Option<Duration> {
    DEADLINE.try_with(|deadline| deadline.at().saturating_sub(now)).ok()
}

/// Lets the current call, if any, run at least until `at`, because its response may be arriving.
pub(crate) fn postpone(at: Monotonic) {
    let _ = DEADLINE.try_with(|deadline| {
        let mut current = deadline.0.lock();
        *current = at.max(*current);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_ends_at_its_postponed_deadline() {
        let env = Env::simulated(anabranch_types::Timestamp::EPOCH, 1);
        let call = async {
            postpone(Monotonic::from_secs(9));
            std::future::pending::<()>().await;
        };
        assert_eq!(call_within(&env, Duration::from_secs(3), call).await, None);
        assert_eq!(env.clock.monotonic().since_start().as_secs(), 9);
    }

    #[tokio::test]
    async fn the_time_left_is_known_only_inside_a_call() {
        assert_eq!(left(Monotonic::ZERO), None);
        let inside = Deadline::new(Monotonic::from_secs(5)).scope(async { left(Monotonic::from_secs(2)) }).await;
        assert_eq!(inside, Some(Duration::from_secs(3)));
        let late = Deadline::new(Monotonic::from_secs(5)).scope(async { left(Monotonic::from_secs(7)) }).await;
        assert_eq!(late, Some(Duration::ZERO));
    }
}
