//! The state machine of a group, without log and disk.

mod codecs;
mod commands;
mod determinism;
mod extents;
mod forgetting;
mod import;
mod receipts;
mod records;
mod running_time;
mod splits;
mod tier;
mod tier_extension;
mod tier_pages;
mod trims;
mod world;
