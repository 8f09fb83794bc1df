//! Implements the service trait for [`Gateway`]: each operation checks its call rate, then runs its handler. Every
//! operation that the table marks as a change is written to the audit log here.

use crate::consumers;
use crate::gateway::Gateway;
use crate::records;
use crate::records::get_records::Caller;
use crate::target::Target;
use anabranch_service::*;
use anabranch_types::{StreamUid, Tags};
use std::sync::Arc;

/// Runs `$check` unless the operation is one that AWS lacks.
macro_rules! if_aws {
    ([] $($check:expr)?) => {
        $($check?)?
    };
    ($actions:tt $check:expr) => {};
}

/// Whether a row is a change. Every write that AWS lacks is one.
macro_rules! is_change {
    ($name:ident $access:ident) => {
        const { Operation::$name.is_change() }
    };
    ($name:ident Write $($action:ident)+) => {
        true
    };
    ($name:ident Read $($action:ident)+) => {
        false
    };
}

/// Starts the audit line of a change. A new queue, channel or consumer has no ARN yet, so its stream is the resource.
macro_rules! audit_entry {
    ($gateway:ident $context:ident CreateQueue($request:ident) $target:expr) => {
        $gateway.audit($context, "kinesis:CreateQueue", Target::Stream(&$request.stream)).about(&$request.name)
    };
    ($gateway:ident $context:ident CreateChannel($request:ident) $target:expr) => {
        $gateway.audit($context, "kinesis:CreateChannel", Target::Stream(&$request.stream)).about(&$request.name)
    };
    ($gateway:ident $context:ident RegisterStreamConsumer($request:ident) $target:expr) => {
        $gateway.audit($context, "kinesis:RegisterStreamConsumer", $target).about(&$request.name)
    };
    ($gateway:ident $context:ident UpdateStreamCap($request:ident) $target:expr) => {
        $gateway.audit($context, "kinesis:UpdateStreamCap", $target).about($request.cap)
    };
    ($gateway:ident $context:ident UpdateStreamProtection($request:ident) $target:expr) => {{
        let state = if $request.is_protected { "on" } else { "off" };
        $gateway.audit($context, "kinesis:UpdateStreamProtection", $target).about(state)
    }};
    ($gateway:ident $context:ident SetShortRetention($request:ident) $target:expr) => {
        $gateway.audit($context, "kinesis:SetShortRetention", $target).about(format_args!("{}h", $request.hours))
    };
    ($gateway:ident $context:ident UpdateLocalRetention($request:ident) $target:expr) => {{
        let setting = $request.local_retention.map_or("off".to_owned(), |local| format!("{}s", local.as_secs()));
        $gateway.audit($context, "kinesis:UpdateLocalRetention", $target).about(setting)
    }};
    ($gateway:ident $context:ident GiveUpTierRange($request:ident) $target:expr) => {
        $gateway.audit($context, "kinesis:GiveUpTierRange", $target).about($request.through)
    };
    ($gateway:ident $context:ident TrimStream($request:ident) $target:expr) => {
        $gateway.audit($context, "kinesis:TrimStream", $target).about($request.before)
    };
    ($gateway:ident $context:ident $name:ident $request:tt $target:expr) => {
        $gateway.audit($context, concat!("kinesis:", stringify!($name)), $target)
    };
    ($gateway:ident $context:ident $name:ident $request:tt) => {
        audit_entry!($gateway $context $name $request Target::Account)
    };
}

macro_rules! delegate {
    ($(
        $(#[$doc:meta])*
        $name:ident [
            $access:ident $(as $($action:ident)and+)?
            $(, on $target:ident $(($resource:expr))? $(, rate $rate:literal)? $(, operator $(if $condition:expr)?)?)?
        ]
            $subject:ident::$method:ident($($request:ident)?) -> $output:ty;
    )*) => {
        $(
            fn $method<'a>(&'a self, context: &'a RequestContext, $($request: $name)?) -> Call<'a, $output> {
                let entry = is_change!($name $access $($($action)+)?)
                    .then(|| audit_entry!(self context $name($($request)?) $(Target::$target$((&$resource))?)?));
                let call = Box::pin(async move {
                    if_aws!([$($($action)+)?] $(
                        self.check_call_rate(Operation::$name, context, Target::$target$((&$resource))?.stream_name())
                    )?);
                    crate::$subject::$method(self, context, $($request)?).await
                });
                match entry {
                    Some(entry) => Box::pin(async move { entry.finish_with(call.await) }),
                    None => call,
                }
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
            let position = records::get_records::decrypt_iterator(self, &request.iterator)?;
            records::get_records::read(self, context, &request, position, Caller::Grpc).await
        })
    }

    fn follow<'a>(&'a self, context: &'a RequestContext, iterator: ShardIterator) -> Call<'a, FollowPages> {
        Box::pin(async move {
            consumers::follow(self, context, records::get_records::decrypt_iterator(self, &iterator)?).await
        })
    }

    fn dry_run<'a>(&'a self, context: &'a RequestContext, request: DryRun) -> Call<'a, ()> {
        Box::pin(crate::dry_run::check(self, context, request))
    }

    fn open_puts<'a>(&'a self, context: &'a RequestContext, stream: StreamSelector) -> Call<'a, StreamUid> {
        // This has no call rate, because thousands of producers reconnect at once after a node fails.
        Box::pin(async move { Ok(crate::resolve::stream(self, context, &stream).await?.stream.uid) })
    }

    fn record_bytes_max(&self, context: &RequestContext, stream: &StreamSelector) -> Option<u64> {
        records::put_records::record_bytes_max(self, context, stream)
    }

    fn routes(&self, context: &RequestContext, stream: &StreamSelector) -> Option<Arc<dyn Routes>> {
        records::routes::routes(self, context, stream)
    }
}
