//! Starts the real binary and talks to it as a client. Start reading at [`node`] and [`client`].
//!
//! The client shares no code with the API frontends, so the tests compare two independent implementations of the
//! protocol.

pub mod client;
pub mod cluster;
pub mod deadline;
pub mod http;
pub mod load;
pub mod node;
pub mod settings;
pub mod signer;
pub mod small_disk;
pub mod streams;
pub mod usage;
