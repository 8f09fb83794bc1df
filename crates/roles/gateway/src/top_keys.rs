//! ListTopKeys: finds the partition keys with the most traffic in a sample of each shard. Leaders measure only hashes,
//! and only while a stream has limits.

use crate::gateway::Gateway;
use crate::groups::backlog::{CONCURRENT_READS, count, share_of_bytes, unmetered_read};
use crate::{browse, encryption, resolve};
use anabranch_catalog::{BACKLOG_LEVEL, Shard, StreamMap};
use anabranch_cluster::{NodeError, ReadRequest, ReadStart};
use anabranch_service::{ApiError, KeyTraffic, ListTopKeys, Record, RequestContext, TopKeys, Traffic, messages};
use anabranch_types::Holder;
use anabranch_types::{Counter, Timestamp};
use futures::{StreamExt, TryStreamExt, stream};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const PERIOD_DEFAULT: Duration = Duration::from_mins(1);
const KEYS_MAX: usize = 20;
/// A shard's sample has this many reads, which are spread evenly over the period.
const READS: u64 = 4;
/// A smaller record costs about as much time and memory as one of this size.
const RECORD_BYTES: u64 = 256;
/// A key with fewer records, or a smaller share of both the records and the bytes, may be in a sample by chance.
const SAMPLED_RECORDS_MIN: u64 = 3;
const SAMPLED_PERCENT_MIN: u64 = 2;

pub(crate) async fn list_top_keys(
    gateway: &Gateway,
    context: &RequestContext,
    request: ListTopKeys,
) -> Result<TopKeys, ApiError> {
    gateway.refresh().await?;
    let map = &*resolve::served_stream(gateway, context, &request.stream).await?;
    if gateway.view.load().feature_level < BACKLOG_LEVEL {
        return Err(messages::cluster_below_level());
    }

    let with_newest = async |shard: Shard| {
        let counted = count(gateway, context, map, &shard, Counter::END, 0).await;
        let newest = counted.map_err(|error| failed(&error, map, &shard))?.newest;
        Ok::<_, ApiError>(newest.map(|(_, arrival)| Sampler { gateway, context, map, shard, end: arrival }))
    };
    let shards: Vec<_> = map.shards().iter().map(|shard| with_newest(*shard)).collect();
    let shards: Vec<_> = stream::iter(shards).buffered(CONCURRENT_READS).try_collect().await?;
    let Some(end) = shards.iter().flatten().map(|shard| shard.end).max() else { return Ok(TopKeys::default()) };

    let start = request.start.unwrap_or(end.minus(PERIOD_DEFAULT));
    let shards: Vec<_> = shards.into_iter().flatten().filter(|shard| shard.end >= start).collect();
    let bytes = share_of_bytes(shards.len());
    let samples: Vec<_> = shards.iter().map(|shard| shard.top_keys(start, bytes)).collect();
    let samples: Vec<_> = stream::iter(samples).buffered(CONCURRENT_READS).try_collect().await?;
    Ok(ranked(samples.into_iter().fold(TopKeys::default(), merge), map))
}

fn failed(error: &NodeError, map: &StreamMap, shard: &Shard) -> ApiError {
    resolve::shard_read_failed(error, &map.stream.name, shard, Counter::ZERO)
}

fn sum(one: Traffic, other: Traffic) -> Traffic {
    Traffic { records: one.records + other.records, bytes: one.bytes + other.bytes }
}

fn merge(mut all: TopKeys, more: TopKeys) -> TopKeys {
    let periods = || all.period.into_iter().chain(more.period);
    all.period = periods().map(|(start, _)| start).min().zip(periods().map(|(_, end)| end).max());
    all.total = sum(all.total, more.total);
    all.is_estimate |= more.is_estimate;
    all.keys.extend(more.keys);
    all
}

/// Keeps the keys with the largest shares of the records or of the bytes.
fn ranked(mut top: TopKeys, map: &StreamMap) -> TopKeys {
    // A key is in several shards after a reshard, or with AUTO.
    let is_closed = |key: &KeyTraffic| map.shard(key.shard).is_none_or(|shard| shard.closed.is_some());
    top.keys.sort_by(|one, other| {
        let by_key = one.partition_key.cmp(&other.partition_key);
        by_key.then_with(|| (is_closed(one), other.in_shard.records).cmp(&(is_closed(other), one.in_shard.records)))
    });
    top.keys.dedup_by(|later, first| {
        let is_same = later.partition_key == first.partition_key;
        if is_same {
            first.of_key = sum(first.of_key, later.of_key);
        }
        is_same
    });

    let times = |one: u64, other: u64| u128::from(one) * u128::from(other);
    let Traffic { records, bytes } = top.total;
    top.keys.sort_by_key(|key| Reverse(times(key.of_key.records, bytes).max(times(key.of_key.bytes, records))));
    top.keys.truncate(KEYS_MAX);
    top
}

/// A shard that has records.
struct Sampler<'a> {
    gateway: &'a Gateway,
    context: &'a RequestContext,
    map: &'a StreamMap,
    shard: Shard,
    /// The arrival of its newest record.
    end: Timestamp,
}

#[derive(Default)]
struct Sample {
    first_arrival: Option<Timestamp>,
    /// As the shard counts them, with the envelopes of aggregates.
    stored_bytes: u64,
    total: Traffic,
    keys: BTreeMap<Arc<str>, Traffic>,
}

impl Sample {
    fn stands_out(&self, key: &Traffic) -> bool {
        let is_large = |part: u64, whole: u64| part * 100 >= whole * SAMPLED_PERCENT_MIN;
        key.records >= SAMPLED_RECORDS_MIN.min(self.total.records)
            && (is_large(key.records, self.total.records) || is_large(key.bytes, self.total.bytes))
    }

    fn add(&mut self, record: &Record) {
        self.first_arrival.get_or_insert(record.arrival);
        self.stored_bytes += (record.partition_key.len() + record.data.len()) as u64;
        for (key, data_bytes) in browse::keys_in(record) {
            let one = Traffic { records: 1, bytes: (key.len() + data_bytes) as u64 };
            self.total = sum(self.total, one);
            let of_key = self.keys.entry(key).or_default();
            *of_key = sum(*of_key, one);
        }
    }
}

impl Sampler<'_> {
    /// Reads about `bytes` of the records from `start` on.
    async fn top_keys(&self, start: Timestamp, bytes: u64) -> Result<TopKeys, ApiError> {
        let Sampler { gateway, context, map, shard, .. } = self;
        let first = self.locate(start).await?;
        let (sample, is_whole) = self.sample(first, bytes).await?;
        let stored_bytes = if is_whole {
            sample.stored_bytes
        } else {
            let backlog = count(gateway, context, map, shard, first, bytes).await;
            backlog.map_err(|error| failed(&error, map, shard))?.bytes.max(sample.stored_bytes)
        };

        let scale = |amount: u64| {
            (u128::from(amount) * u128::from(stored_bytes)).checked_div(sample.stored_bytes.into()).unwrap_or(0) as u64
        };
        let scaled = |traffic: Traffic| Traffic { records: scale(traffic.records), bytes: scale(traffic.bytes) };
        let total = scaled(sample.total);
        let keys =
            sample.keys.iter().filter(|(key, traffic)| !key.is_empty() && (is_whole || sample.stands_out(traffic)));
        let keys = keys.map(|(key, traffic)| KeyTraffic {
            partition_key: key.to_string(),
            shard: shard.id,
            of_key: scaled(*traffic),
            in_shard: scaled(*traffic),
            of_shard: total,
        });
        let period = sample.first_arrival.map(|first| (first, self.end));
        Ok(TopKeys { period, total, is_estimate: !is_whole, keys: keys.collect() })
    }

    /// Also returns whether the sample has all records from `first` on.
    async fn sample(&self, first: Counter, bytes: u64) -> Result<(Sample, bool), ApiError> {
        let Sampler { gateway, context, map, shard, end } = self;
        let mut sample = Sample::default();
        let mut next = first;
        let mut has_skipped = false;
        for nth in 0..READS {
            if let Some(start) = sample.first_arrival {
                let from =
                    self.locate(start.plus(Duration::from_millis(end.millis_since(start) * nth / READS))).await?;
                has_skipped |= from > next;
                next = next.max(from);
            }
            let read = unmetered_read(map, shard, next);
            let read =
                ReadRequest { records_max: (bytes / READS / RECORD_BYTES) as usize, bytes_max: bytes / READS, ..read };
            let reply = gateway.read_on_leader(read, gateway.deadline(context, gateway.options.read_timeout)).await;
            let mut reply = reply.map_err(|error| resolve::shard_read_failed(&error, &map.stream.name, shard, next))?;
            let stream = map.stream.uid;
            let records = encryption::decrypt_records(gateway, stream, shard, Some(Holder::Stream(stream)), &mut reply);
            records.await?.unpack()?.iter().for_each(|record| sample.add(record));

            next = reply.next;
            if reply.millis_behind_latest == 0 {
                return Ok((sample, !has_skipped));
            }
        }
        Ok((sample, false))
    }

    async fn locate(&self, time: Timestamp) -> Result<Counter, ApiError> {
        let Sampler { gateway, context, map, shard, .. } = self;
        let deadline = gateway.deadline(context, gateway.options.read_timeout);
        let found = gateway.call_shard(unmetered_read(map, shard, Counter::ZERO), deadline, |node, read| async move {
            node.locate(read.group, read.shard, ReadStart::AtTimestamp(time)).await
        });
        found.await.map_err(|error| failed(&error, map, shard))
    }
}
