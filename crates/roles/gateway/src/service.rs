//! Implements the service trait for [`Gateway`]: each operation checks its call rate, then runs its handler.

use crate::gateway::Gateway;
use crate::records;
use crate::target::Target;
use anabranch_api::*;
use anabranch_types::Tags;
use std::sync::Arc;

/// Runs `$check` unless the operation is one that AWS lacks.
macro_rules! if_aws {
    (As, $check:expr) => {};
    ($access:ident, $check:expr) => {
        $check?
    };
}

macro_rules! delegate {
    ($(
        $(#[$doc:meta])*
        $name:ident [$access:ident $($action:ident)? $(, on $target:ident $(($resource:expr))? $(, rate $rate:literal)?)?]
            $subject:ident::$method:ident($($request:ident)?) -> $output:ty;
    )*) => {
        $(
            fn $method<'a>(&'a self, context: &'a RequestContext, $($request: $name)?) -> Call<'a, $output> {
                Box::pin(async move {
                    $(if_aws!(
                        $access,
                        self.check_call_rate(Operation::$name, context, Target::$target$((&$resource))?.stream_name())
                    );)?
                    crate::$subject::$method(self, context, $($request)?).await
                })
            }
        )*
    };
}

impl Kinesis for Gateway {
    all_operations!(delegate);

    fn get_chunks<'a>(
        &'a self,
        context: &'a RequestContext,
        request: GetRecords,
    ) -> Call<'a, GetRecordsOutput<ReadRecords>> {
        Box::pin(async move {
            let position = records::get_records::decrypt_iterator(self, &request)?;
            records::get_records::read(self, context, &request, position).await
        })
    }

    fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64> {
        records::put_records::record_bytes_max(self, context, stream)
    }

    fn routes(&self, context: &RequestContext, stream: &StreamSelector) -> Option<Arc<dyn Routes>> {
        records::routes::routes(self, context, stream)
    }
}
