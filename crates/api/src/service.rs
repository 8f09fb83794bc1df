//! The trait behind both doors, one line per operation.

use crate::*;
use anabranch_types::Tags;
use std::future::{Future, ready};

/// Makes [`Kinesis`] of the list of operations below, and [`PartialKinesis`] with the same methods.
macro_rules! service_traits {
    ($(
        $(#[$doc:meta])*
        $name:ident $attributes:tt $subject:ident::$method:ident($($request:ident)?) -> $output:ty;
    )*) => {
        /// Amazon Kinesis Data Streams as the gateway serves it. Cancelling a call's future leaves its
        /// outcome unknown to the caller, never half done.
        ///
        /// # Errors
        /// Every method fails with [`ApiError`]; which codes it can carry is what AWS documents for the
        /// operation, and `InternalFailure` or `ServiceUnavailable` when nothing is wrong with the call.
        pub trait Kinesis: Send + Sync + 'static {
            /// An open subscription of a consumer. Dropping it ends it.
            type Subscription: Send + 'static;

            $(
                $(#[$doc])*
                fn $method(
                    &self,
                    context: &RequestContext,
                    $($request: $name,)?
                ) -> impl Future<Output = Result<$output, ApiError>> + Send;
            )*

            /// The next event of a subscription, as soon as there is one; none at its end. An error is the
            /// end as well. Cancel-safe: the event that was not given is given next time.
            fn next_event(
                &self,
                subscription: &mut Self::Subscription,
            ) -> impl Future<Output = Result<Option<SubscribeToShardEvent>, ApiError>> + Send;

            /// Bytes of data and partition key that a record of the stream may have now, as far as this node
            /// knows without asking anybody; none when it does not know the stream.
            fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64>;
        }

        /// Some operations of the service, for tests of what calls it: the others answer that they are
        /// not here. What serves clients implements [`Kinesis`] and can forget none.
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

            /// How large a record of a stream may be; not known here.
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
