//! Copies a stream between Kinesis endpoints and directories (docs/reference/mirror.md,
//! docs/internals/design/backup.md#the-mirror).
//!
//! Each source shard has a *twin* in the target, with the same hash key range. One task per shard reads pages and writes
//! them to the twin. All tasks run on one thread, in a `LocalSet`. Start with [`Mirror`] and [`move_checkpoints`].

#![allow(clippy::disallowed_methods, reason = "the mirror never runs in the simulator, so it uses Tokio directly")]

mod archive;
mod checkpoints;
mod compare;
mod copy;
mod endpoint;
mod layout;
mod login;
mod metrics;
mod mirror;
mod reader;
mod record;
mod retry;
mod shortfalls;
mod signing;
mod source;
mod state;
mod stream;
mod take_over;
mod target;
mod traffic;
mod twin;

pub use archive::verify_exports;
pub use checkpoints::{Application, CheckpointOptions, MovedCheckpoint, move_checkpoints};
pub use endpoint::{Endpoint, EndpointConfig};
pub use login::{KeyOrigin, Login, LoginSource};
pub use mirror::{Destination, Mirror, Options, Status};
pub use source::Source;
pub use stream::Stream;
pub use traffic::PutFailure;
