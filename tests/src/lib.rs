//! A harness for process-level tests. It starts the real binary and talks to it as a client.
//!
//! Its client shares no code with the API frontends, so the tests compare two independent implementations of the
//! protocol. The tests are in `tests/tests`. Start reading at [`node`] and [`client`].
#![allow(clippy::disallowed_methods, reason = "real processes need real time")]

pub mod client;
pub mod deadline;
pub mod http;
pub mod load;
pub mod node;
pub mod process;
pub mod settings;
pub mod signer;
pub mod streams;
