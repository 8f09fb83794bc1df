//! The pure parts of delivery to S3 (docs/internals/design/consumers.md#channels).
//!
//! [`Channels`] is the replicated progress of all channels. [`Destination`] names their objects.
//!
//! Commands and rows are stored in the `postcard` encoding (docs/internals/formats/coordination.md#channels). Never
//! reorder or add fields. Add a variant at the end of its enum instead.

mod bucket_client;
mod channels;
mod destination;
mod permitted;
mod progress;

pub use bucket_client::{BucketCall, BucketClient, Presence};
pub use channels::{Channels, Command, CorruptRow};
pub use destination::{Destination, InvalidDestination, Object, utc};
pub use permitted::{InvalidBucket, PermittedBucket};
pub use progress::{ChannelKey, Cursor, Progress, Range, Stage, Totals};

#[cfg(test)]
mod tests;
