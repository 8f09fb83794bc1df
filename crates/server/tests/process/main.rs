//! Tests of the real binary as a process: its usage and lifecycle, bad input, full disks, kill -9 and idle cost.
#![allow(clippy::disallowed_methods, reason = "real processes need real time")]

mod aged_groups;
mod bad_input;
mod binary;
mod certificate;
mod client;
mod dev_cluster;
mod disk_full;
mod diverged;
mod draining;
mod grpc;
mod harness;
mod idle;
mod kills;
mod logs;
mod operators;
mod starting;
mod traces;
