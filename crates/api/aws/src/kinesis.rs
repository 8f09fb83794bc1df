//! The Kinesis operations. Each has a handler of its name in the module of its subject. An operation that reads or
//! writes a shard has a module of its own instead, whose handler is `serve`.
//!
//! A handler takes the checked members of its request, calls one method of the backend and encodes the result. An
//! operation without output returns an empty body.

mod account;
mod attachments;
mod consumers;
mod dry_run;
mod encryption;
mod get_records;
mod get_shard_iterator;
mod input;
mod invalid_put;
mod monitoring;
mod output;
mod policies;
mod put_record;
mod put_records;
mod queue_records;
mod record;
mod shard;
mod streams;
mod subscribe_to_shard;
mod tags;
mod unsupported;

#[cfg(any(test, feature = "bad-inputs"))]
pub mod bad_inputs;
#[cfg(test)]
mod tests;

pub use anabranch_service::Operation;
pub(crate) use subscribe_to_shard::{EventEncoder, encode_exception};

use crate::encoding::{Encoded, Encoding};
use anabranch_service::{ApiError, Kinesis, RequestContext, Subscription};
use bytes::Bytes;
use input::checked;
use serde::Serialize;

/// The result of an operation, in the encoding of its request.
#[derive(Debug)]
pub enum Output {
    /// A complete body.
    Buffered(Bytes),
    /// A complete body with a stream's records, which holds their grant.
    Page(Bytes),
    /// A subscription, whose events are fetched one at a time.
    Events(Box<dyn Subscription>),
}

/// The backend, the caller and the encoding of one request.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    service: &'a dyn Kinesis,
    context: &'a RequestContext,
    encoding: Encoding,
}

impl Call<'_> {
    fn encode(self, response: &impl Serialize) -> Bytes {
        output::encode(self.encoding, response)
    }
}

/// Serves one request of `operation`. The response has the encoding of `body`.
///
/// # Errors
/// - SerializationException if the body is malformed (with an empty message) or a member has the wrong type.
/// - ValidationException if a member violates a constraint of the model.
/// - InvalidArgumentException if members contradict each other or request an unsupported feature.
/// - Any error of the backend.
pub async fn dispatch(
    service: &dyn Kinesis,
    context: &RequestContext,
    operation: Operation,
    body: Encoded,
) -> Result<Output, ApiError> {
    let call = Call { service, context, encoding: body.encoding };
    macro_rules! serve {
        // Puts have a fast path without the check. They take the body by value, because their records share its memory.
        (PutRecord records $method:ident) => {
            $method::serve(service, context, body).await.map(Output::Buffered)
        };
        (PutRecords records $method:ident) => {
            $method::serve(service, context, body).await.map(Output::Buffered)
        };
        (GetRecords records $method:ident) => {
            $method::serve(call, checked(operation, &body)?).await
        };
        (SubscribeToShard consumers $method:ident) => {
            $method::serve(call, checked(operation, &body)?).await.map(Output::Events)
        };
        ($name:ident records $method:ident) => {
            $method::serve(call, checked(operation, &body)?).await.map(Output::Buffered)
        };
        ($name:ident $subject:ident $method:ident) => {
            $subject::$method(call, checked(operation, &body)?).await.map(Output::Buffered)
        };
    }
    macro_rules! dispatch {
        ($($(#[$doc:meta])* $name:ident $attributes:tt $subject:ident::$method:ident $request:tt -> $output:ty;)*) => {
            match operation {
                $(Operation::$name => serve!($name $subject $method),)*
            }
        };
    }
    anabranch_service::kinesis_operations!(dispatch)
}
