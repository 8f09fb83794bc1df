//! The service trait, derived from the table of operations.

use crate::*;
use anabranch_types::{Holder, StreamUid, Tags};
use futures::future::BoxFuture;
use std::sync::Arc;

/// A call to a service. It is boxed so that each implementation is compiled once, in its own crate.
pub type Call<'a, T> = BoxFuture<'a, Result<T, ApiError>>;

/// An open subscription of a consumer. Dropping it ends the subscription.
pub trait Subscription: Send {
    /// Waits for the next event. `None` or an error ends the subscription. Cancel-safe: an undelivered event is
    /// returned by the next call.
    fn next_event(&mut self) -> Call<'_, Option<SubscribeToShardEvent>>;

    /// The account for the memory of its events.
    fn holder(&self) -> Holder;
}

impl std::fmt::Debug for dyn Subscription {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Subscription")
    }
}

macro_rules! service_trait {
    ($(
        $(#[$doc:meta])*
        $name:ident $attributes:tt $subject:ident::$method:ident($($request:ident)?) -> $output:ty;
    )*) => {
        /// The Kinesis Data Streams service. Cancelling a call leaves its outcome unknown, but never partial.
        ///
        /// # Errors
        /// Each method returns the codes that AWS documents for its operation. A valid call can also fail with
        /// `InternalFailure` or `ServiceUnavailable`.
        pub trait Kinesis: Send + Sync + 'static {
            $(
                $(#[$doc])*
                fn $method<'a>(&'a self, context: &'a RequestContext, $($request: $name)?) -> Call<'a, $output>;
            )*

            /// The stream's limit on the data and partition key of a record, if the stream is in this node's view. Does
            /// no I/O.
            fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64>;

            /// Counts a put that a frontend has rejected as invalid, if the stream is in this node's view. Does no I/O.
            fn count_rejected_put(&self, _context: &RequestContext, _stream: &StreamSelector) {}

            /// The stream's open shards, if the stream is in this node's view. Does no I/O.
            fn routes(&self, _context: &RequestContext, _stream: &StreamSelector) -> Option<Arc<dyn Routes>> {
                None
            }

            /// As `get_records`, for gRPC. The records stay in their chunks unless they must be decrypted, and a shard's
            /// end can come with its last records.
            fn get_chunks<'a>(
                &'a self,
                context: &'a RequestContext,
                request: GetRecords,
            ) -> Call<'a, GetRecordsOutput<ReadRecords>>;

            /// Reads from `iterator` to the end of its shard, and waits at the tip. The first page comes even if it is
            /// empty. Its lag of 0 proves that no acknowledged record is missing.
            fn follow<'a>(&'a self, context: &'a RequestContext, iterator: ShardIterator) -> Call<'a, FollowPages>;

            /// Checks a request without carrying it out. It uses none of a shard's limits.
            fn dry_run<'a>(&'a self, context: &'a RequestContext, request: DryRun) -> Call<'a, ()>;

            /// Identifies the stream for a series of puts. The caller needs only the right to put.
            fn open_puts<'a>(&'a self, context: &'a RequestContext, stream: StreamSelector) -> Call<'a, StreamUid>;

            /// Resolves with the denial once the caller may no longer put records into `stream`.
            fn puts_revoked<'a>(
                &'a self,
                _context: &'a RequestContext,
                _stream: &'a StreamSelector,
            ) -> BoxFuture<'a, ApiError> {
                Box::pin(std::future::pending())
            }

            /// `None` if this implementation has no consumer groups.
            fn consumer_groups(&self) -> Option<&dyn ConsumerGroups> {
                None
            }
        }
    };
}

all_operations!(service_trait);
