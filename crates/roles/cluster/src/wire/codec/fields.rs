//! The parameters of plain calls.

use super::packed::call_in;
use super::{
    CodecError, Field, counter_in, needed, read_in, read_out, shard_key_in, shard_key_out, uint128, uint128_in,
};
use crate::{FeedId, ReadRequest, ReadStart, ShardKey, SplitCall, TierCall, TrimCall, pack};
use anabranch_proto::peer::v1 as proto;
use anabranch_proto::peer::v1::locate_request::Start;
use anabranch_types::{AccountId, GroupId, ReplicaId, RequestId, ShardId, StreamName, StreamUid, Timestamp};
use bytes::Bytes;
use std::num::NonZeroU32;
use std::sync::Arc;

/// Each row converts a parameter to its field, and back.
macro_rules! fields {
    ($($parameter:ty as $wire:ty: |$value:ident| $encode:expr, |$field:ident| $decode:expr;)*) => {
        $(impl Field for $parameter {
            type Wire = $wire;

            fn field_out(self) -> $wire {
                let $value = self;
                $encode
            }

            fn field_in($field: $wire) -> Result<Self, CodecError> {
                $decode
            }
        })*
    };
}

fields! {
    bool as bool: |flag| flag, |flag| Ok(flag);
    u64 as u64: |number| number, |number| Ok(number);
    Bytes as Bytes: |bytes| bytes, |bytes| Ok(bytes);

    FeedId as u64: |id| id.0, |id| Ok(FeedId(id));
    GroupId as u32: |id| id.0, |id| Ok(GroupId(id));
    ReplicaId as u64: |id| id.0, |id| Ok(ReplicaId(id));
    ShardId as u32: |id| id.0, |id| Ok(ShardId(id));
    StreamUid as u64: |id| id.0, |id| Ok(StreamUid(id));
    RequestId as Option<proto::Uint128>: |id| Some(uint128(id.0)), |id| uint128_in(id, "request id").map(RequestId);
    ShardKey as Option<proto::ShardKey>: |key| Some(shard_key_out(key)), |key| shard_key_in(key);

    crate::ExpiryCall as Bytes: |call| pack(&call, &[]), |call| call_in(&call, "expiry");
    SplitCall as Bytes: |call| pack(&call, &[]), |call| call_in(&call, "split");
    TierCall as Bytes: |call| pack(&call, &[]), |call| call_in(&call, "tier");
    TrimCall as Bytes: |call| pack(&call, &[]), |call| call_in(&call, "trim");

    AccountId as String:
        |account| account.to_string(),
        |text| AccountId::parse(&text).ok_or_else(|| CodecError::invalid("account", "must be twelve digits"));
    StreamName as String:
        |name| name.to_string(),
        |text| StreamName::new(text.as_str()).map_err(|error| CodecError::invalid("name", error));
    NonZeroU32 as u32:
        |shards| shards.get(),
        |shards| NonZeroU32::new(shards).ok_or_else(|| CodecError::invalid("shards", "must be at least 1"));

    ReadRequest as Option<proto::ReadRequest>: |read| Some(read_out(read)), |read| read_in(needed(read, "read")?);
    ReadStart as Option<Start>:
        |start| Some(match start {
            ReadStart::Latest => Start::Latest(proto::Empty {}),
            ReadStart::AtTimestamp(at) => Start::AtMs(at.as_millis()),
            ReadStart::Resume { next, unread_from } => {
                Start::Resume(proto::ResumePoint { next: next.bits(), unread_from_ms: unread_from.as_millis() })
            }
        }),
        |start| Ok(match needed(start, "start")? {
            Start::Latest(proto::Empty {}) => ReadStart::Latest,
            Start::AtMs(millis) => ReadStart::AtTimestamp(Timestamp::from_millis(millis)),
            Start::Resume(point) => ReadStart::Resume {
                next: counter_in(point.next, "next")?,
                unread_from: Timestamp::from_millis(point.unread_from_ms),
            },
        });
}

impl<T: Field + Copy> Field for Arc<[T]> {
    type Wire = Vec<T::Wire>;

    fn field_out(self) -> Self::Wire {
        self.iter().copied().map(T::field_out).collect()
    }

    fn field_in(field: Self::Wire) -> Result<Self, CodecError> {
        field.into_iter().map(T::field_in).collect()
    }
}
