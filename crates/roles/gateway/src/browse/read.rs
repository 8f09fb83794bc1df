//! Reads a shard for the console, without using the read limits of its consumers.

use crate::gateway::Gateway;
use crate::groups::read_budget;
use crate::records::get_shard_iterator::{first_counter, first_shown, known_shard};
use crate::{encryption, resolve};
use anabranch_catalog::{Shard, StreamMap};
use anabranch_cluster::{Attempt, NodeError, ReadReply, ReadRequest, ShardKey};
use anabranch_service::{ApiError, Browse, BrowseStart, Browsed, IteratorStart, RequestContext, StreamSelector};
use anabranch_types::Counter;
use anabranch_types::Holder;
use std::time::Duration;

/// All users of the console share the read budget of this group id, which no consumer group reaches.
const BUDGET_ID: u64 = u64::MAX >> 1;
const READ_BYTES_MAX: u64 = 1 << 20;
/// Reads that may wait share their leader's read barrier.
const READ_WAIT: Duration = Duration::from_millis(1);
/// A search for the newest records settles for its best position after it has read this much.
const SEARCH_BYTES_MAX: u64 = 32 << 20;

struct ShardReader<'a> {
    gateway: &'a Gateway,
    context: &'a RequestContext,
    map: &'a StreamMap,
    shard: Shard,
}

pub(crate) async fn read(gateway: &Gateway, context: &RequestContext, request: Browse) -> Result<Browsed, ApiError> {
    let map = resolve::served_stream(gateway, context, &StreamSelector::by_name(request.stream)).await?;
    let (map, shard) = known_shard(gateway, context, map, request.shard).await?;
    let reader = ShardReader { gateway, context, map: &map, shard };

    let from = match request.start {
        BrowseStart::Iterator(start) => first_shown(gateway, context, &map, &shard, start).await?,
        BrowseStart::Newest(count) => reader.newest(count).await?,
        BrowseStart::Counter(counter) => counter,
    };

    // A retry is never throttled. Only a scan, which continues at a counter, is sent as a first attempt and so paced.
    let attempt = if matches!(request.start, BrowseStart::Counter(_)) { Attempt::First } else { Attempt::Retry };
    let mut reply = reader.read(from, request.records_max, attempt).await?;
    let stream = map.stream.uid;
    let records = encryption::decrypt_records(gateway, stream, &shard, Some(Holder::Stream(stream)), &mut reply)
        .await?
        .unpack()?;

    // A shard is sealed before it has children, and until then it reads like an idle one.
    let children = if reply.ended { map.children(shard.id).map(|child| child.id).collect() } else { Vec::new() };
    Ok(Browsed { records, from, next: reply.next, is_at_tip: reply.millis_behind_latest == 0, children })
}

impl ShardReader<'_> {
    /// A throttled read returns no records and is not at the tip.
    async fn read(&self, from: Counter, records_max: usize, attempt: Attempt) -> Result<ReadReply, ApiError> {
        let ShardReader { gateway, context, map, shard } = self;
        let read = ReadRequest {
            group: shard.group,
            shard: ShardKey { stream: map.stream.uid, shard: shard.id },
            from,
            records_max,
            bytes_max: READ_BYTES_MAX,
            wait_max: READ_WAIT,
            subscription: Some(read_budget(BUDGET_ID, 0)),
            attempt,
            confirmation: None,
        };
        let deadline = gateway.deadline(context, gateway.options.read_timeout);
        match gateway.read_on_leader(read, deadline).await {
            Ok(reply) => Ok(reply),
            Err(NodeError::Throttled { .. }) => Ok(ReadReply {
                records: Default::default(),
                next: from,
                millis_behind_latest: 1,
                ended: false,
                trimmed: None,
            }),
            Err(error) => Err(resolve::shard_read_failed(&error, &map.stream.name, shard, from)),
        }
    }

    /// A position from which no record has left the disks. A search that starts there rarely needs the tier.
    async fn first_recent(&self) -> Result<Counter, ApiError> {
        let Some(local) = self.map.stream.tiering.local_retention() else { return Ok(Counter::ZERO) };
        let start = IteratorStart::AtTimestamp(self.gateway.now().minus(local));
        first_counter(self.gateway, self.context, self.map, &self.shard, start).await
    }

    /// Finds a position with about `count` records after it. Shards cannot be read backwards, so this bisects.
    async fn newest(&self, count: usize) -> Result<Counter, ApiError> {
        let tip = first_counter(self.gateway, self.context, self.map, &self.shard, IteratorStart::Latest).await?;

        // Too many records follow `low`, and too few follow `high`.
        let mut low = Counter::ZERO;
        let mut high = tip;
        let mut bytes = 0;
        let recent = self.first_recent().await?;
        let mut from = recent;

        while bytes < SEARCH_BYTES_MAX {
            let reply = self.read(from, count, Attempt::Retry).await?;
            let records = &reply.records;
            bytes += records.counted_bytes();
            let is_enough = records.len() * 2 >= count || records.counted_bytes() * 2 >= READ_BYTES_MAX;

            if reply.millis_behind_latest > 0 && reply.next < tip {
                low = records.first().map_or(from, |first| first.counter);
            } else if is_enough || from == Counter::ZERO {
                return Ok(from);
            } else if from == recent {
                high = std::mem::replace(&mut from, Counter::ZERO);
                continue;
            } else {
                high = from;
            }

            from = Counter::from_bits(low.bits().midpoint(high.bits())).expect("it lies between two counters");
            if from <= low {
                break;
            }
        }
        Ok(low)
    }
}
