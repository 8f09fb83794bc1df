//! Converts between this crate's types and the messages of `peer.proto`: `…_out` encodes and `…_in` decodes.
//!
//! Incoming messages are validated like any other input (I10). A bad one is a [`CodecError`].

mod error;
mod feed;
mod fields;
mod loads;
mod membership;
mod packed;
mod put;
mod read;
mod referral;
mod seal;
mod streams;
mod usage;
mod vitals;

pub(super) use error::replied;
use error::{error_in, error_out};
pub(super) use membership::{join_in, join_out, join_reply_in, join_reply_out};
pub(super) use put::{put_in, put_out, put_reply_in, put_reply_out};
pub(super) use read::{read_in, read_out, read_reply_in, read_reply_out};
pub(super) use referral::{granted_read_in, granted_read_out, leader_read_in, leader_read_out};
pub(super) use streams::{create_shards_in, create_shards_out, set_retention_in, set_retention_out};
pub(super) use usage::{usage_in, usage_out};

use crate::error::NodeError;
use crate::roles::storage::{Attempt, ShardKey};
use anabranch_proto::peer::v1 as proto;
use anabranch_types::{Counter, ShardId, StreamUid};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum CodecError {
    #[error("{field} is missing")]
    Missing { field: &'static str },
    /// A field's value breaks a rule.
    #[error("{field} is invalid: {reason}")]
    Invalid { field: &'static str, reason: String },
    #[error("the {0} call is malformed or too new")]
    UnknownCall(&'static str),
}

impl CodecError {
    pub(super) fn invalid(field: &'static str, reason: impl ToString) -> Self {
        CodecError::Invalid { field, reason: reason.to_string() }
    }
}

/// A parameter of a call, which is one field of its request.
pub(super) trait Field: Sized {
    type Wire;

    fn field_out(self) -> Self::Wire;
    fn field_in(field: Self::Wire) -> Result<Self, CodecError>;
}

/// The output of a call. Its message holds either the output or the role's error.
pub(super) trait Reply: Sized {
    type Message;

    fn reply_out(reply: Result<Self, NodeError>) -> Self::Message;
    fn reply_in(reply: Self::Message) -> Decoded<Self>;
}

/// The result of the called role, unless its reply is invalid.
pub(super) type Decoded<T> = Result<Result<T, NodeError>, CodecError>;

/// Implements [`Reply`] for outputs that have one variant in their message's `outcome`. Each row converts to that
/// variant's value, and back.
macro_rules! replies {
    ($(
        $output:ty as $message:ident($module:ident::$variant:ident):
            |$value:pat_param| $encode:expr, |$wire:pat_param| $decode:expr;
    )*) => {
        $(impl super::Reply for $output {
            type Message = proto::$message;

            fn reply_out(reply: Result<Self, crate::NodeError>) -> Self::Message {
                let outcome = match reply {
                    Ok($value) => proto::$module::Outcome::$variant($encode),
                    Err(error) => proto::$module::Outcome::Error(super::error_out(error)),
                };
                proto::$message { outcome: Some(outcome) }
            }

            fn reply_in(reply: Self::Message) -> super::Decoded<Self> {
                match super::needed(reply.outcome, "outcome")? {
                    proto::$module::Outcome::$variant($wire) => Ok(Ok($decode)),
                    proto::$module::Outcome::Error(error) => super::error_in(error).map(Err),
                }
            }
        })*
    };
}
use replies;

fn needed<T>(value: Option<T>, field: &'static str) -> Result<T, CodecError> {
    value.ok_or(CodecError::Missing { field })
}

pub(super) fn uint128(number: u128) -> proto::Uint128 {
    proto::Uint128 { high: (number >> 64) as u64, low: number as u64 }
}

pub(super) fn uint128_in(number: Option<proto::Uint128>, field: &'static str) -> Result<u128, CodecError> {
    let proto::Uint128 { high, low } = needed(number, field)?;
    Ok(u128::from(high) << 64 | u128::from(low))
}

fn attempt_out(attempt: Attempt) -> i32 {
    let attempt = match attempt {
        Attempt::First => proto::Attempt::First,
        Attempt::Retry => proto::Attempt::Again,
    };
    attempt.into()
}

fn attempt_in(attempt: i32) -> Result<Attempt, CodecError> {
    match proto::Attempt::try_from(attempt) {
        Ok(proto::Attempt::First) => Ok(Attempt::First),
        Ok(proto::Attempt::Again) => Ok(Attempt::Retry),
        Ok(proto::Attempt::Unspecified) | Err(_) => {
            Err(CodecError::invalid("attempt", format!("unknown attempt {attempt}")))
        }
    }
}

fn span_out(span: Duration) -> proto::Span {
    proto::Span { seconds: span.as_secs(), nanos: span.subsec_nanos() }
}

fn span_in(span: Option<proto::Span>, field: &'static str) -> Result<Duration, CodecError> {
    let proto::Span { seconds, nanos } = needed(span, field)?;
    if nanos >= 1_000_000_000 {
        return Err(CodecError::invalid(field, format!("nanos must be below one second, got {nanos}")));
    }
    Ok(Duration::new(seconds, nanos))
}

fn counter_in(bits: u64, field: &'static str) -> Result<Counter, CodecError> {
    Counter::from_bits(bits).ok_or_else(|| CodecError::invalid(field, format!("{bits} needs more than 63 bits")))
}

fn shard_key_out(key: ShardKey) -> proto::ShardKey {
    proto::ShardKey { stream: key.stream.0, shard: key.shard.0 }
}

fn shard_key_in(key: Option<proto::ShardKey>) -> Result<ShardKey, CodecError> {
    let proto::ShardKey { stream, shard } = needed(key, "shard")?;
    Ok(ShardKey { stream: StreamUid(stream), shard: ShardId(shard) })
}

#[cfg(test)]
mod tests;
