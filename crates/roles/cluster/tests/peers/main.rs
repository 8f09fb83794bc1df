//! Nodes that talk to each other over sockets of this machine.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]
#![allow(clippy::disallowed_methods, reason = "tests start tasks where they need them")]

#[path = "../../../../engine/consensus/tests/replication/memory.rs"]
mod memory;

mod fakes;
mod impostors;
mod joining;
mod links;
mod moves;
mod net;
mod proxies;
mod put_streams;
mod read_streams;
mod rejections;
mod relays;
mod remote;
mod replication;
mod resets;
mod restored;
mod stale_dns;
mod stalls;
