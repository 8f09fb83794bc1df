//! Runs a node until a signal or a task failure, then drains it.
//!
//! The caller supplies the drain function, so this module does not depend on the node's components.

pub use anabranch_cli::{Signals, StopSignal};

use anabranch_operations::{Health, Phase};
use anabranch_runtime::{Clock, Stragglers, TaskFailure, TaskGroup};
use std::future::Future;
use std::time::Duration;

/// Why a node did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// An essential task failed. The rest of the node was drained.
    #[error(transparent)]
    TaskFailed(#[from] TaskFailure),
    /// A second signal interrupted the drain.
    #[error("stopped by a second {0} before the node had drained")]
    StoppedTwice(StopSignal),
}

/// Returns the result of `start`, or `None` if a signal arrives first. The caller must then drain what has started.
pub async fn start_unless_stopped<T>(signals: &mut Signals, start: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        signal = signals.next() => {
            tracing::info!(%signal, "stopping the node during startup");
            None
        }
        started = start => Some(started),
    }
}

/// Runs until a signal arrives or one of `tasks` fails, then calls [`drain_unless_signalled`].
pub async fn run_until_stopped<D, F>(
    mut signals: Signals,
    tasks: &TaskGroup,
    health: &Health,
    drain_timeout: Duration,
    drain: D,
) -> Result<(), RunError>
where
    D: FnOnce(Duration) -> F,
    F: Future<Output = Result<(), Stragglers>>,
{
    let failure = tokio::select! {
        signal = signals.next() => {
            tracing::info!(%signal, "stopping the node");
            None
        }
        failure = tasks.failure() => Some(failure),
    };
    drain_unless_signalled(&mut signals, health, drain_timeout, drain).await?;
    failure.map_or(Ok(()), |failure| Err(RunError::TaskFailed(failure)))
}

/// Fails the readiness probe, then runs `drain` with `drain_timeout`. An incomplete drain is only a warning: like a
/// crash, it loses no data (I1).
///
/// # Errors
/// [`RunError::StoppedTwice`] if another signal arrives.
pub async fn drain_unless_signalled<D, F>(
    signals: &mut Signals,
    health: &Health,
    drain_timeout: Duration,
    drain: D,
) -> Result<(), RunError>
where
    D: FnOnce(Duration) -> F,
    F: Future<Output = Result<(), Stragglers>>,
{
    health.enter(Phase::Draining);
    tokio::select! {
        drained = drain(drain_timeout) => match drained {
            Ok(()) => tracing::info!("the node has drained"),
            Err(stragglers) => tracing::warn!(%stragglers, "the node did not drain in time"),
        },
        signal = signals.next() => return Err(RunError::StoppedTwice(signal)),
    }
    Ok(())
}

/// Shuts down `groups` in order, within one shared `deadline`. Later groups are cancelled even if no time is left.
///
/// # Errors
/// [`Stragglers`] names the tasks of all groups that did not end in time.
pub async fn shut_down_in_order(clock: &dyn Clock, groups: &[TaskGroup], deadline: Duration) -> Result<(), Stragglers> {
    let ends_at = clock.monotonic() + deadline;
    let mut left = Vec::new();
    for group in groups {
        if let Err(Stragglers(names)) = group.shutdown(ends_at.saturating_sub(clock.monotonic())).await {
            left.extend(names);
        }
    }
    if left.is_empty() { Ok(()) } else { Err(Stragglers(left)) }
}

#[cfg(test)]
mod tests;
