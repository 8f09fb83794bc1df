//! Invariants of consumers, queues and channels.

use super::{Violation, ensure};
use crate::limits::RECENT_CONSUMER_CALLS_MAX;
use crate::stream::tagging::too_many;
use crate::stream::{StreamMap, StreamStatus};

pub(super) fn check(stream: &StreamMap) -> Result<(), Violation> {
    let uid = stream.stream.uid;
    let consumers = stream.consumer_rows();
    let named = consumers.by_name.iter().all(|(name, consumer)| *name == consumer.name);
    ensure(named, "a consumer is found under its name", || format!("stream {uid}: {:?}", consumers.by_name))?;

    let mut ids: Vec<_> = consumers.ids().collect();
    ids.sort_unstable();
    let are_unique = ids.windows(2).all(|pair| pair[0] < pair[1]);
    let are_within_version = ids.last().is_none_or(|latest| *latest <= stream.stream.version);
    ensure(are_unique && are_within_version, "consumer ids are unique and at most the stream's version", || {
        format!("stream {uid} at {}: {ids:?}", stream.stream.version)
    })?;

    ensure(
        ids.is_empty() || stream.stream.status != StreamStatus::Creating,
        "a stream that is being created has no consumers",
        || format!("stream {uid}: {ids:?}"),
    )?;

    let tagged = consumers.by_name.values().find_map(|consumer| too_many(&consumer.tags));
    let tagged = tagged.or_else(|| stream.all_attachments().find_map(|attachment| too_many(&attachment.tags)));
    ensure(tagged.is_none(), "a consumer's tags are within the limit", || format!("stream {uid}: {tagged:?}"))?;

    let calls = consumers.calls.recent.len();
    ensure(calls <= RECENT_CONSUMER_CALLS_MAX, "recent consumer calls are bounded", || {
        format!("stream {uid}: {calls} calls")
    })
}
