//! The network between nodes: one listener, and per peer two links for Raft and a few connections for gRPC.
//!
//! Roles use it only through [`crate::StorageNode`], [`crate::MetadataNode`] and the consensus `Transport`. Nothing
//! here retries a call. See docs/internals/design/peers.md.

mod charged;
mod checksummed;
mod client;
mod coalesce;
mod codec;
mod config;
mod greeting;
mod identity;
mod link;
mod names;
mod network;
mod peers;
mod rejection;
mod secret;
mod server;
mod sources;
mod untyped;
mod watched;

pub use client::{JoinFailed, PeerLinks, RemoteMetadata, RemoteStorage, join};
pub use config::PeerOptions;
pub use network::{ChannelBinding, PeerListener, PeerNetwork, PeerStream, Protection, Secured, TcpNetwork};
pub use peers::{KnownPeers, PeerAddress, Peers};
pub use rejection::{RejectedField, Rejection};
pub use secret::{SecretTooShort, SharedSecret};
pub use server::{PeerServer, PeerServices, Replicas, Role};
pub use sources::SourceAddresses;
