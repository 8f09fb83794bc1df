//! Time, randomness, disk, tasks and a budget of memory, handed in from outside (D12).
//!
//! Code above this floor never asks the operating system for any of them; lints forbid it.
#![allow(
    clippy::disallowed_methods,
    reason = "this crate wraps the real clock, randomness and tasks for all other crates"
)]

mod backoff;
mod blocking;
mod clock;
mod clock_jump;
mod disk_space;
mod env;
pub mod fs;
mod memory;
#[cfg(feature = "planted-bugs")]
pub mod planted;
mod random;
mod tasks;
mod trusted_wall;

pub use backoff::{Backoff, BackoffLimits};
pub use blocking::{BlockingInPlace, blocking};
pub use clock::{Clock, ManualClock, SimulatedClock, SystemClock};
pub use clock_jump::{ClockJump, DRIFT_TOLERATED, JUMP_TOLERATED, Jump, SETTLED_AFTER, Trust};
pub use disk_space::DiskSpace;
pub use env::Env;
pub use memory::{
    BudgetExhausted, Charge, ClientWait, ExpectedResponse, MemoryBudget, MemoryUse, SLOW_AFTER, charge_ahead,
    response_cost,
};
pub use random::{OsRandom, Random, SeededRandom};
pub use tasks::{FailureCause, OnFailure, Stragglers, TASK_SPAN_TARGET, TaskFailure, TaskGroup, TaskOutcome};
pub use trusted_wall::TrustedWall;
