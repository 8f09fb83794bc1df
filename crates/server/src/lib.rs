//! The `anabranch` binary: its command line and configuration, and the wiring that turns the other crates into a node.
//!
//! This crate has no logic for streams, storage, consensus or admin calls. Start reading at [`commands::serve`], which runs a node, and
//! [`node::Node::start`], which starts its components in order. [`cli`] and [`config`] define the settings.
//! [`endpoints`] serves health, status, metrics and the admin API, which the commands of `anabranch-cli` call.

pub mod cli;
pub mod commands;
pub mod config;
pub mod data_dir;
pub mod endpoints;
mod file_watch;
pub mod listeners;
mod metrics;
pub mod node;
pub mod open_files;
pub mod parent;
pub mod run;
pub mod syncs;
mod workers;
