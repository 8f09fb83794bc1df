//! Consensus behind our own words: groups, proposals, read barriers.
//!
//! A [`Group`] replicates commands through the shared log and applies them to a [`Machine`].
//! openraft does the protocol (D1); no other crate names its types. This crate does not know
//! what a command means.

mod error;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod group;
mod log;
mod machine;
mod message;
pub mod metrics;
mod network;
mod raft_types;
mod replica;
mod snapshot;
mod transport;

pub use error::{BarrierError, LogFull, MachineError, MembersError, ProposeError, StartError, TransferError};
pub use group::config::GroupOptions;
pub use group::status::{GroupStatus, Progress, Role};
pub use group::{Group, Proposed};
pub use log::in_flight::{Admission, InFlight};
pub use machine::applied_row::AppliedRowError;
pub use machine::{AppliedState, CheckpointJob, Committed, FlushJob, Machine, Payload};
pub use message::MessageError;
pub use replica::{Replica, ReplicaError, ReplicaResponses};
pub use snapshot::{ReservedSpace, SnapshotOptions, Snapshots};
pub use transport::{
    AppendMessage, AppendResponses, FETCH_RESPONSE_BYTES_MAX, MessageKind, NoPeers, Peer, Transport, TransportError,
};
