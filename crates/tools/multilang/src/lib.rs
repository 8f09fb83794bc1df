//! Runs record processors that speak KCL's MultiLang protocol (docs/reference/multilang.md).
//!
//! The [`Daemon`] is a worker of a consumer group. For each lease it starts one process, sends it the shard's records,
//! and stores its checkpoints. Start with [`Config::load`].

#![allow(clippy::disallowed_methods, reason = "the daemon never runs in the simulator, so it uses Tokio directly")]

mod config;
mod daemon;
mod lease_table;
mod process;
mod progress;
mod protocol;
mod shard;
pub mod worker;

pub use config::{Config, ConfigError};
pub use daemon::{Daemon, DaemonError};
pub use process::ProcessorError;

#[cfg(test)]
fn seeded() -> proptest::test_runner::Config {
    use proptest::test_runner::{Config, RngSeed};
    Config { cases: 200, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}
