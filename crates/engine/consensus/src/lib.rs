//! Raft replication: groups, proposals, read barriers and snapshots.
//!
//! A [`Group`] replicates commands through the shared log and applies them to a [`Machine`]. openraft implements the
//! protocol (D1), and no other crate names its types. This crate does not interpret commands or open connections; a
//! [`Transport`] carries its messages.
//!
//! Start with [`Group`] and [`Machine`]. The modules `log`, `machine` and `network` implement openraft's storage, state
//! machine and network traits. `replica` handles incoming messages.
//!
//! A label such as I12 names an invariant in docs/guarantees.md. One such as D5 names a design principle in
//! docs/internals/README.md.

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
mod pipeline;
mod raft_types;
mod replica;
mod slow_disk;
mod snapshot;
mod trace;
mod transport;

pub use error::{BarrierError, LogFull, MachineError, MembersError, ProposeError, StartError, TransferError};
pub use group::config::GroupOptions;
pub use group::confirmations::Confirmation;
pub use group::fork::Fork;
pub use group::headway::Headway;
pub use group::status::{GroupStatus, Progress, Role};
pub use group::{Group, Proposed, check_log};
pub use log::forced::{discard_overruled, first_term_of, force_membership};
pub use log::in_flight::{Admission, InFlight};
pub use machine::applied_row::AppliedRowError;
pub use machine::pages::{Export, Import, ImportProgress, ImportStep, Pages, ReadPage};
pub use machine::replay::replay;
pub use machine::{AppliedState, CheckpointJob, Committed, FlushJob, Machine, Payload};
pub use message::MessageError;
pub use pipeline::Pipeline;
pub use replica::{Replica, ReplicaError, ReplicaResponses};
pub use snapshot::{ReservedSpace, SnapshotOptions, Snapshots};
pub use trace::Spans;
pub use transport::{
    AppendMessage, AppendResponses, FETCH_RESPONSE_BYTES_MAX, InTransit, MessageKind, NoPeers, Peer, Transport,
    TransportError,
};
