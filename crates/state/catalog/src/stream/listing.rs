//! The shard filters of ListShards.
//!
//! Filters compare with the times at which a shard opened and closed, not with the creation second in its sequence
//! numbers. The gateway handles page tokens.

use crate::stream::StreamMap;
use crate::stream::shard::Shard;
use anabranch_types::limits::SIGNATURE_SKEW_MAX;
use anabranch_types::{ShardId, Timestamp};

/// Which shards to list. Source: AWS API reference, ShardFilter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShardFilter {
    /// Retained shards whose ids follow the given one.
    AfterShardId(ShardId),
    AtTrimHorizon,
    /// Every retained shard. This is the default.
    FromTrimHorizon,
    /// Open now.
    AtLatest,
    /// Open at the timestamp, including shards that opened or closed exactly then.
    AtTimestamp(Timestamp),
    /// Closed at or after the timestamp, or still open.
    FromTimestamp(Timestamp),
}

/// The filter's timestamp is further ahead than the allowed clock skew.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the filter's timestamp {moment} is after now, {now}")]
pub struct FutureTimestamp {
    pub moment: Timestamp,
    /// The caller's time.
    pub now: Timestamp,
}

/// A page of shards, by id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardList<'a> {
    pub shards: Vec<&'a Shard>,
    /// Whether more matching shards follow.
    pub has_more: bool,
}

/// A filter with its time resolved.
enum Selection {
    Open,
    /// Open at this time.
    At(Timestamp),
    /// Closed at or after this time, or still open.
    From(Timestamp),
}

impl Selection {
    /// A shard that closed exactly at the time counts as open, because its last record may carry that time. Source: AWS
    /// API reference, ShardFilter ("greater than or equal").
    fn selects(&self, shard: &Shard) -> bool {
        let ends_from = |moment| shard.closed.is_none_or(|closed| closed.at >= moment);
        match *self {
            Selection::Open => shard.is_open(),
            Selection::At(moment) => shard.opened <= moment && ends_from(moment),
            Selection::From(moment) => ends_from(moment),
        }
    }
}

impl StreamMap {
    /// The oldest readable time: `now` minus the retention period, but not before the first shards opened or the last
    /// removed shard closed.
    ///
    /// The shards that are open at the horizon thus always cover the whole hash key space, which the KCL requires.
    pub fn trim_horizon(&self, now: Timestamp) -> Timestamp {
        let first = self.shards().first().map_or(Timestamp::EPOCH, |shard| shard.opened);
        now.minus(self.stream.max_retention()).max(first).max(self.removed_until())
    }

    /// Returns up to `limit` shards with ids after `after` that `filter` selects as of `now`. Later pages pass the same
    /// `now` to get the same selection.
    ///
    /// A timestamp before the trim horizon means the horizon. One slightly after `now` means `now`, because clients
    /// start by passing their own current time.
    ///
    /// # Errors
    /// [`FutureTimestamp`] if it is further ahead than the allowed clock skew.
    pub fn list_shards(
        &self,
        filter: ShardFilter,
        after: Option<ShardId>,
        limit: usize,
        now: Timestamp,
    ) -> Result<ShardList<'_>, FutureTimestamp> {
        let horizon = self.trim_horizon(now);
        let clamped = |moment: Timestamp| {
            let is_future = moment > now.plus(SIGNATURE_SKEW_MAX);
            if is_future { Err(FutureTimestamp { moment, now }) } else { Ok(moment.min(now).max(horizon)) }
        };

        let (selection, filter_after) = match filter {
            ShardFilter::AfterShardId(id) => (Selection::From(horizon), Some(id)),
            ShardFilter::AtTrimHorizon => (Selection::At(horizon), None),
            ShardFilter::FromTrimHorizon => (Selection::From(horizon), None),
            ShardFilter::AtLatest => (Selection::Open, None),
            ShardFilter::AtTimestamp(moment) => (Selection::At(clamped(moment)?), None),
            ShardFilter::FromTimestamp(moment) => (Selection::From(clamped(moment)?), None),
        };

        let after = after.max(filter_after);
        let first = self.shards().partition_point(|shard| after.is_some_and(|after| shard.id <= after));
        let mut selected = self.shards()[first..].iter().filter(|shard| selection.selects(shard));
        let shards = selected.by_ref().take(limit).collect();
        Ok(ShardList { shards, has_more: selected.next().is_some() })
    }
}
