//! The public items that release 0.5.0 added. The test is that this file compiles.
//!
//! If it stops compiling, so do released programs. Edit it only for a break that the changelog's required actions list.

use anabranch_client::{Client, Error, ExpiryGap, StreamStorage, TierVerified};
use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::{Duration, SystemTime};

const _: fn(TierVerified) -> Vec<String> = |verified| verified.unused_objects;
const _: fn(StreamStorage) -> Duration = |storage| storage.expiry_delay;
const _: fn(ExpiryGap) -> (String, SystemTime, SystemTime) = |gap| (gap.shard_id, gap.start, gap.end);

const _: fn() = {
    fn check<T: Debug + Clone + Eq + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}
    check::<ExpiryGap>
};

const _: fn(&Client, &str, &str, bool) = |client, stream, name, kcl| {
    fn check(_: impl Future<Output = Result<Vec<ExpiryGap>, Error>> + Send) {}
    check(client.expiry_gaps(stream, name, kcl));
};
