//! Implements the service trait for [`Gateway`]: each operation checks its call rate, then runs its handler.

use crate::consumers::Subscription;
use crate::gateway::Gateway;
use crate::records;
use crate::target::Target;
use anabranch_api::*;
use anabranch_types::Tags;

macro_rules! delegate {
    ($(
        $(#[$doc:meta])*
        $name:ident [$access:ident $(, on $target:ident $(($resource:expr))? $(, rate $rate:literal)?)?]
            $subject:ident::$method:ident($($request:ident)?) -> $output:ty;
    )*) => {
        $(
            async fn $method(&self, context: &RequestContext, $($request: $name)?) -> Result<$output, ApiError> {
                $(self.check_call_rate(Operation::$name, context, Target::$target$((&$resource))?.stream_name())?;)?
                crate::$subject::$method(self, context, $($request)?).await
            }
        )*
    };
}

impl Kinesis for Gateway {
    type Subscription = Subscription;

    kinesis_operations!(delegate);

    async fn next_event(&self, subscription: &mut Subscription) -> Result<Option<SubscribeToShardEvent>, ApiError> {
        subscription.next_event(self).await
    }

    async fn rebalance_stream(&self, context: &RequestContext, stream: StreamSelector) -> Result<Rebalance, ApiError> {
        crate::streams::rebalance_stream(self, context, &stream).await
    }

    fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64> {
        records::put_records::record_bytes_max(self, context, stream)
    }
}
