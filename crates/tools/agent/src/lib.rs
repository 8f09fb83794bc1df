//! Ships lines of files to streams, configured like the Kinesis Agent (docs/reference/agent.md).
//!
//! For each flow, a tracker follows the files, a splitter cuts them into records, converters rewrite the records, and
//! a producer writes them. Checkpoints cover only acknowledged records. Start with [`Config::load`] and [`Agent`].

#![allow(clippy::disallowed_methods, reason = "the agent never runs in the simulator, so it uses Tokio directly")]

mod agent;
mod checkpoints;
mod config;
mod content;
mod convert;
mod descriptors;
mod flow;
mod inheritance;
mod java_regex;
mod listing;
mod metrics;
mod metrics_endpoint;
mod names;
mod pattern;
mod record_size;
mod splitter;
mod tracker;

pub use agent::{Agent, AgentError};
pub use checkpoints::CheckpointError;
pub use config::{Config, ConfigError, Overrides};
pub use metrics_endpoint::serve_metrics;

#[cfg(test)]
fn seeded(cases: u32) -> proptest::test_runner::Config {
    use proptest::test_runner::{Config, RngSeed};
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}
