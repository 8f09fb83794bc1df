//! Tests of the binary as a process: its responses and exit codes while it starts, serves and drains.
#![allow(clippy::disallowed_methods, reason = "tests have real time, and only to end what hangs")]

mod certificate;
mod client;
mod cluster;
mod dev_cluster;
mod draining;
mod grpc;
mod logs;
mod node;
mod operators;
mod starting;
mod traces;
