//! Tests of the gRPC API behind a real HTTP server, over in-memory connections and with a scripted backend.
#![allow(clippy::disallowed_methods, reason = "clients run as tasks of their test, and time is paused")]

mod consumers;
mod errors;
mod fake;
mod follow;
mod harness;
mod health_and_reflection;
mod identity;
mod memory;
mod messages;
mod net;
mod produce;
mod resources;
mod settings;
mod slow_links;
mod streaming_calls;
mod unary;
