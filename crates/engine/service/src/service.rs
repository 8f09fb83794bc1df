//! The service traits, derived from the table of operations.

use crate::*;
use anabranch_types::Tags;
use std::future::{Future, ready};

/// Defines [`Kinesis`] and [`PartialKinesis`].
macro_rules! service_traits {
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
            /// An open subscription. Dropping it ends the subscription.
            type Subscription: Send + 'static;

            $(
                $(#[$doc])*
                fn $method(
                    &self,
                    context: &RequestContext,
                    $($request: $name,)?
                ) -> impl Future<Output = Result<$output, ApiError>> + Send;
            )*

            /// Waits for a subscription's next event. `None` or an error ends the subscription. Cancel-safe: an
            /// undelivered event is returned by the next call.
            fn next_event(
                &self,
                subscription: &mut Self::Subscription,
            ) -> impl Future<Output = Result<Option<SubscribeToShardEvent>, ApiError>> + Send;

            /// The stream's limit on the data and partition key of a record, if the stream is in this node's view. Does
            /// no I/O.
            fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64>;

            /// The write load of a stream's open shards, as far as it is known. Test doubles know none.
            fn shard_loads(
                &self,
                context: &RequestContext,
                stream: StreamSelector,
            ) -> impl Future<Output = Result<Vec<ShardWriteLoad>, ApiError>> + Send {
                let _ = (context, stream);
                ready(Ok(Vec::new()))
            }

            /// Starts to spread a stream's open shards over the groups. The streams of test doubles are balanced.
            fn rebalance_stream(
                &self,
                context: &RequestContext,
                stream: StreamSelector,
            ) -> impl Future<Output = Result<Rebalance, ApiError>> + Send {
                let _ = (context, stream);
                ready(Ok(Rebalance::default()))
            }

            /// The consumer groups of the streams. Test doubles have none.
            fn consumer_groups(&self) -> Option<&dyn ConsumerGroups> {
                None
            }
        }

        /// [`Kinesis`] for test doubles: an operation that is not overridden fails with `InternalFailure`. Production
        /// code implements [`Kinesis`], so that the compiler reports a missing operation.
        pub trait PartialKinesis: Send + Sync + 'static {
            /// An open subscription of a consumer.
            type Subscription: Send + 'static;

            $(
                $(#[$doc])*
                fn $method(
                    &self,
                    context: &RequestContext,
                    $($request: $name,)?
                ) -> impl Future<Output = Result<$output, ApiError>> + Send {
                    let _ = context;
                    $(let _ = $request;)?
                    ready(Err(not_here(stringify!($method))))
                }
            )*

            /// The next event of a subscription.
            fn next_event(
                &self,
                subscription: &mut Self::Subscription,
            ) -> impl Future<Output = Result<Option<SubscribeToShardEvent>, ApiError>> + Send {
                let _ = subscription;
                ready(Err(not_here("next_event")))
            }

            /// The stream's maximum record size. Unknown by default.
            fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64> {
                let _ = (context, stream);
                None
            }
        }

        impl<Service: PartialKinesis> Kinesis for Service {
            type Subscription = <Service as PartialKinesis>::Subscription;

            $(
                fn $method(
                    &self,
                    context: &RequestContext,
                    $($request: $name,)?
                ) -> impl Future<Output = Result<$output, ApiError>> + Send {
                    PartialKinesis::$method(self, context, $($request)?)
                }
            )*

            fn next_event(
                &self,
                subscription: &mut <Service as PartialKinesis>::Subscription,
            ) -> impl Future<Output = Result<Option<SubscribeToShardEvent>, ApiError>> + Send {
                PartialKinesis::next_event(self, subscription)
            }

            fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64> {
                PartialKinesis::record_bytes_max(self, context, stream)
            }
        }
    };
}

fn not_here(operation: &str) -> ApiError {
    ApiError::new(ErrorCode::InternalFailure, format!("{operation} is not implemented"))
}

kinesis_operations!(service_traits);
