//! The state machine of a group, without log and disk.

mod codecs;
mod commands;
mod determinism;
mod extents;
mod forgetting;
mod import;
mod receipts;
mod records;
mod splits;
mod tier;
mod trims;
mod world;
