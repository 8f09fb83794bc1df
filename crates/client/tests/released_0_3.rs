//! The public items that release 0.3.0 added. The test is that this file compiles.
//!
//! If it stops compiling, so do released programs. Edit it only for a break that the changelog's required actions list.

#![allow(dead_code, deprecated, reason = "the items are only compiled, and deprecated ones must stay")]

use anabranch_client::*;
use std::fmt::{Debug, Display};
use std::num::NonZeroU64;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::{Duration, SystemTime};

/// The struct has at least these fields.
macro_rules! open_struct {
    ($name:path { $($field:ident: $type:ty),* $(,)? }) => {
        $(const _: fn($name) -> $type = |it| it.$field;)*
    };
}

macro_rules! implements {
    ($name:path { $($bound:path),* }) => {
        const _: fn() = {
            fn check<T: $($bound +)*>() {}
            check::<$name>
        };
    };
}

/// The client has these methods, and their futures can be spawned.
macro_rules! calls {
    ($($method:ident($($argument:ident: $type:ty),*) -> $output:ty;)*) => {$(
        fn $method(client: &Client, $($argument: $type),*) -> impl Future<Output = Result<$output, Error>> + Send {
            client.$method($($argument),*)
        }
    )*};
}

trait Value {}
impl<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Clone + Debug + Eq> Value for T {}

calls! {
    describe_stream_storage(stream: &str) -> StreamStorage;
    describe_trim(stream: &str, id: u64) -> Vec<ErasingNode>;
    give_up_tier_range(stream: &str, last_sequence_number: &str) -> TierRange;
    reset_kcl_application(stream: &str, application: &str, start: Start) -> ();
    set_short_retention(stream: &str, retention: Duration) -> ();
    trim_stream(stream: &str, before: TrimPoint) -> Trim;
    update_local_retention(stream: &str, local_retention: Option<Duration>) -> ();
    update_stream_cap(stream: &str, cap: StreamCap) -> ();
    update_stream_protection(stream: &str, is_protected: bool) -> ();
    verify_tier(stream: &str, shard_id: &str, position: u64) -> TierVerified;
}

const _: fn(&Client) -> ReadMetrics = Client::read_metrics;
const _: fn(&mut Lease) -> Option<TrimGap> = Lease::take_trimmed;
const _: fn(&TrimGap, &Position) -> bool = TrimGap::is_after;
const _: fn(SystemTime) -> TrimPoint = TrimPoint::Time;
const _: fn(String) -> TrimPoint = TrimPoint::SequenceNumber;
const _: fn(StreamCap, Option<NonZeroU64>) -> Option<NonZeroU64> = StreamCap::or;
const _: fn(StreamCap) -> Option<NonZeroU64> = |cap| match cap {
    StreamCap::Default | StreamCap::Off => None,
    StreamCap::Custom { bytes } => Some(bytes),
};

open_struct! { ConsumerConfig { report_expiry: bool } }
open_struct! { ErasingNode { id: u64, name: String, is_down: bool, obstacle: Option<String> } }
open_struct! { ProducerConfig { reopen_by_name: bool } }
open_struct! { ReadMetrics { dropped_parts: u64, retention_gaps: u64, shards_waiting_for_key: u64 } }
open_struct! { StreamStorage {
    stored_bytes: Option<u64>, cap: StreamCap, cap_bytes: Option<NonZeroU64>, is_protected: bool,
    tier: Option<StreamTier>,
} }
open_struct! { StreamTier {
    local_retention: Option<Duration>, tiered_bytes: Option<u64>, backlog_bytes: Option<u64>,
    has_borrowed_objects: bool,
} }
open_struct! { TierRange {
    first_sequence_number: String, last_sequence_number: String, reason: String, is_given_up: bool,
} }
open_struct! { TierVerified { verified_bytes: u64, next_position: Option<u64>, unreadable: Option<TierRange> } }
open_struct! { Trim { id: u64, shard_count: u32 } }
open_struct! { TrimGap { last_arrival: SystemTime } }

implements! { ErasingNode { Value } }
implements! { ReadMetrics { Value, Copy, Default } }
implements! { StreamCap { Value, Copy, Default, Display } }
implements! { StreamStorage { Value } }
implements! { StreamTier { Value } }
implements! { TierRange { Value, Default } }
implements! { TierVerified { Value } }
implements! { Trim { Value } }
implements! { TrimGap { Value, Copy } }
implements! { TrimPoint { Value } }
