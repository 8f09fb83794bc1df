//! The parts of a consumer group worker that runs a user's program: one task per lease, and processes that cannot
//! outlive the worker. `anabranch trigger` uses them too.

mod leases;
mod process_group;

pub use leases::{WorkerError, process_leases};
pub use process_group::{ProcessGroup, SHELL};
