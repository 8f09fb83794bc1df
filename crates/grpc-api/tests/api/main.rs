//! The gRPC door on the port of the AWS door, over in-memory connections, before a service that
//! tests lead by the hand.
#![allow(clippy::disallowed_methods, reason = "clients are tasks of their test, and its time is paused")]

mod consumers;
mod errors;
mod fake;
mod follow;
mod harness;
mod health_and_reflection;
mod identity;
mod memory;
mod net;
mod produce;
mod resources;
mod settings;
mod unary;
