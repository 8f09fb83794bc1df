//! Injectable time, randomness, disk and tasks (D12).
//!
//! Higher layers get these only from this crate, which lints enforce. That lets a whole cluster run in the
//! deterministic simulator. This crate opens no sockets and knows streams only by id. Start with [`Env`].
#![allow(
    clippy::disallowed_methods,
    reason = "this crate wraps the real clock, randomness and tasks for all other crates"
)]

mod backoff;
mod blocking;
mod clock;
mod clock_jump;
mod deferred_span;
mod disk_space;
pub mod durable;
mod env;
pub mod fs;
#[cfg(feature = "planted-bugs")]
pub mod planted;
mod pressure;
mod progress;
mod random;
mod read_times;
mod socket;
mod tasks;
mod timeline;
mod trusted_wall;
mod watched;

pub use backoff::{Backoff, BackoffLimits};
pub use blocking::{BlockingInPlace, blocking};
pub use clock::{Clock, ManualClock, SimulatedClock, SystemClock};
pub use clock_jump::{ClockJump, DRIFT_TOLERATED, JUMP_TOLERATED, Jump, SETTLED_AFTER, Trust};
pub use deferred_span::DeferredSpan;
pub use disk_space::DiskSpace;
pub use env::Env;
pub use pressure::{Holding, PoolReport, PoolUnit, Pools, Pressure, PressureKind};
pub use progress::{BUFFER_DRAIN_MAX, Progress, Stalled, TRANSFER_BYTES_PER_SECOND_MIN, transfer_time};
pub use random::{OsRandom, Random, SeededRandom};
pub use read_times::{MOMENT, SLOW_AFTER, STALLED_AFTER};
pub use socket::{UNSENT_BYTES_MAX, send_promptly};
pub use tasks::{FailureCause, OnFailure, Stragglers, TASK_SPAN_TARGET, TaskFailure, TaskGroup, TaskOutcome};
pub use timeline::{ExpiryDelay, GAP_TOLERATED, Gap, PROVEN_AFTER, Timeline};
pub use trusted_wall::TrustedWall;
pub use watched::{SilencePolicy, Watched};
