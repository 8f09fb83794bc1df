//! Measures the write load of streams at their group's leader (D6).
//!
//! A stream is measured only while its load is being queried, or while it is throttled. Other streams cost nothing, and
//! storage does not need to know which streams are on demand.

use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NodeError, PutItem, RecordResult, ShardKey, StreamLoad};
use anabranch_limiter::LoadMeter;
use anabranch_shard::ShardState;
use anabranch_types::{Monotonic, ShardId, ShardLimits, StreamUid};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a stream stays measured after a query or a throttled put. A new catalog leader queries within seconds.
const WATCH_EXPIRY: Duration = Duration::from_secs(60);
/// A renewal visits all measured streams, which is too much work for every throttled put.
const THROTTLED_RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

/// The load of one group's shards.
#[derive(Default)]
pub(crate) struct Loads {
    /// Whether any stream is measured. Lets puts skip the lock.
    any: AtomicBool,
    term_state: Mutex<TermState>,
}

/// Reset in every new term, because another replica may have led in between.
#[derive(Default)]
struct TermState {
    term: u64,
    streams: HashMap<StreamUid, Watched>,
}

struct Watched {
    limits: ShardLimits,
    since: Monotonic,
    renewed: Monotonic,
    shards: HashMap<ShardId, Meter>,
}

/// Each meter has its own lock, so that puts do not wait for a report of all shards.
type Meter = Arc<Mutex<LoadMeter>>;

/// A queried stream and its meters at the time of the query.
struct WatchSnapshot {
    stream: StreamUid,
    watched_for: Duration,
    shards: Vec<(ShardId, Meter)>,
}

impl TermState {
    fn expire(&mut self, term: u64, now: Monotonic) {
        if self.term != term {
            *self = TermState { term, streams: HashMap::new() };
        }
        self.streams.retain(|_, watched| now.saturating_sub(watched.renewed) <= WATCH_EXPIRY);
    }

    fn renew(&mut self, stream: StreamUid, limits: ShardLimits, now: Monotonic) -> &Watched {
        let new = || Watched { limits, since: now, renewed: now, shards: HashMap::new() };
        let watched = self.streams.entry(stream).or_insert_with(new);
        // A shard that was quiet under the old limits may be busy under the new ones.
        if watched.limits != limits {
            *watched = new();
        }
        watched.renewed = now;
        watched
    }
}

impl Loads {
    /// Starts or renews the measurement of a throttled stream, so that the first query can already show the cause.
    fn watch_throttled(&self, term: u64, stream: StreamUid, limits: ShardLimits, now: Monotonic) {
        let mut term_state = self.term_state.lock();
        let is_recent = |watched: &Watched| now.saturating_sub(watched.renewed) < THROTTLED_RENEWAL_INTERVAL;
        if term_state.term != term || !term_state.streams.get(&stream).is_some_and(is_recent) {
            term_state.expire(term, now);
            term_state.renew(stream, limits, now);
            self.any.store(true, Ordering::Relaxed);
        }
    }

    /// Counts the admitted and the throttled records of a first attempt. Other records are not this shard's load.
    fn record(&self, item: &PutItem, results: &[Option<RecordResult>], now: Monotonic) {
        if !self.any.load(Ordering::Relaxed) {
            return;
        }
        let Some(meter) = self.meter(item.shard, now) else { return };
        let mut meter = meter.lock();
        for (record, result) in item.records.infos().iter().zip(results) {
            let is_throttled = match result {
                None => false,
                Some(RecordResult::Throttled { .. }) => true,
                Some(_) => continue,
            };
            meter.note(record.hash_key, record.counted_bytes, is_throttled, now);
        }
    }

    /// The shard's meter, or `None` if its stream is not measured.
    fn meter(&self, shard: ShardKey, now: Monotonic) -> Option<Meter> {
        let mut term_state = self.term_state.lock();
        let watched = term_state.streams.get_mut(&shard.stream)?;
        if now.saturating_sub(watched.renewed) > WATCH_EXPIRY {
            term_state.streams.remove(&shard.stream);
            self.any.store(!term_state.streams.is_empty(), Ordering::Relaxed);
            return None;
        }

        let seed = shard.stream.0 << 32 ^ u64::from(shard.shard.0);
        // A shard without a meter has had no writes since the watch began, or was idle when its meter was dropped.
        let quiet_since = watched.since;
        let limits = watched.limits;
        let new = || Arc::new(Mutex::new(LoadMeter::new(seed, limits, now).quiet_since(quiet_since)));
        Some(Arc::clone(watched.shards.entry(shard.shard).or_insert_with(new)))
    }

    /// Reports the load of `streams` and keeps measuring them. Drops the meters of closed and long-idle shards.
    pub fn report(
        &self,
        term: u64,
        streams: &[(StreamUid, ShardLimits)],
        is_open: impl Fn(StreamUid, ShardId) -> bool,
        now: Monotonic,
    ) -> Vec<StreamLoad> {
        let snapshots = self.watch(term, streams, now);
        let reported = snapshots.into_iter().map(|WatchSnapshot { stream, watched_for, shards: meters }| {
            let mut shards = Vec::with_capacity(meters.len());
            let mut forgotten = Vec::new();
            for (shard, meter) in meters {
                let load = meter.lock().load(now);
                if is_open(stream, shard) && !load.is_forgettable() {
                    shards.push((shard, load));
                } else {
                    forgotten.push((shard, meter));
                }
            }
            self.forget(stream, &forgotten);
            shards.sort_unstable_by_key(|(shard, _)| *shard);
            StreamLoad { stream, watched_for, shards }
        });
        reported.collect()
    }

    /// Starts or renews the measurement of `streams`, and returns their meters.
    fn watch(&self, term: u64, streams: &[(StreamUid, ShardLimits)], now: Monotonic) -> Vec<WatchSnapshot> {
        let mut term_state = self.term_state.lock();
        term_state.expire(term, now);
        let snapshots = streams.iter().map(|(stream, limits)| {
            let watched = term_state.renew(*stream, *limits, now);
            let shards = watched.shards.iter().map(|(shard, meter)| (*shard, Arc::clone(meter))).collect();
            WatchSnapshot { stream: *stream, watched_for: now.saturating_sub(watched.since), shards }
        });
        let snapshots = snapshots.collect();
        self.any.store(!term_state.streams.is_empty(), Ordering::Relaxed);
        snapshots
    }

    /// Drops `meters`, except those that a new term has replaced. A concurrent put's sample may be lost; the next put
    /// creates a new meter.
    fn forget(&self, stream: StreamUid, meters: &[(ShardId, Meter)]) {
        if meters.is_empty() {
            return;
        }
        let mut term_state = self.term_state.lock();
        let Some(watched) = term_state.streams.get_mut(&stream) else { return };
        for (shard, meter) in meters {
            if watched.shards.get(shard).is_some_and(|known| Arc::ptr_eq(known, meter)) {
                watched.shards.remove(shard);
            }
        }
    }
}

/// Counts the records of a first attempt, if their stream is measured or is being throttled.
pub(crate) fn record_load(host: &HostedGroup, item: &PutItem, results: &[Option<RecordResult>], now: Monotonic) {
    // A shard admits a prefix of a put's records.
    if matches!(results.last(), Some(Some(RecordResult::Throttled { .. })))
        && let Some(limits) = host.limits_of(item.shard.stream)
    {
        host.loads().watch_throttled(host.group().term(), item.shard.stream, limits, now);
    }
    host.loads().record(item, results, now);
}

/// Reports the load of `streams`. Omits those without limits, because their shards are never full.
pub(crate) fn loads(host: &HostedGroup, streams: &[StreamUid]) -> Result<Vec<StreamLoad>, NodeError> {
    host.check_leader()?;
    let streams: Vec<_> = streams.iter().filter_map(|stream| Some((*stream, host.limits_of(*stream)?))).collect();
    if streams.is_empty() {
        return Ok(Vec::new());
    }
    let shared = host.shared();
    // Lock once per shard, so that apply does not wait for the whole report.
    let is_open = |stream, shard| {
        let state = shared.state.read();
        state.shard(stream, shard).is_some_and(|shard| matches!(shard.state, ShardState::Open))
    };
    Ok(host.loads().report(host.group().term(), &streams, is_open, host.monotonic()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_cluster::PutRecordIn;
    use anabranch_limiter::Bucket;
    use anabranch_types::{HashKey, PartitionKey};
    use bytes::Bytes;

    const START: Monotonic = Monotonic::from_secs(50);
    const STREAM: StreamUid = StreamUid(3);

    fn item(stream: StreamUid, shard: u32, records: usize) -> PutItem {
        let record = |nth: usize| PutRecordIn {
            hash_key: HashKey(nth as u128),
            partition_key: Some(PartitionKey::new("key".to_owned()).expect("valid")),
            data: Bytes::from_static(b"1234567"),
        };
        PutItem {
            shard: ShardKey { stream, shard: ShardId(shard) },
            records: (0..records).map(record).collect(),
            ids: Vec::new(),
        }
    }

    fn reported(loads: &Loads, term: u64, now: Monotonic) -> StreamLoad {
        loads.report(term, &[(STREAM, ShardLimits::default())], |_, shard| shard != ShardId(9), now).remove(0)
    }

    #[test]
    fn a_stream_is_measured_from_the_first_query_on() {
        let loads = Loads::default();
        loads.record(&item(STREAM, 1, 50), &[None; 50], START);
        assert_eq!(reported(&loads, 1, START).shards, []);
        let now = START + Duration::from_secs(1);
        loads.record(&item(STREAM, 1, 50), &[None; 50], now);
        loads.record(&item(StreamUid(4), 1, 50), &[None; 50], now);
        let load = reported(&loads, 1, now);
        assert_eq!((load.watched_for, load.shards.len()), (Duration::from_secs(1), 1));
        let (shard, load) = load.shards[0];
        assert!(shard == ShardId(1) && (40..60).contains(&load.short.records_per_second), "{load:?}");
        assert!((400..600).contains(&load.short.bytes_per_second), "ten bytes each: {load:?}");
    }

    #[test]
    fn a_stream_is_measured_without_a_query_for_as_long_as_it_is_throttled() {
        let loads = Loads::default();
        let times = (0..5).map(|nth| START + WATCH_EXPIRY * nth / 2);
        for now in times {
            loads.watch_throttled(1, STREAM, ShardLimits::default(), now);
            loads.record(&item(STREAM, 1, 50), &[None; 50], now);
        }
        let end = START + WATCH_EXPIRY * 2;
        assert_eq!(reported(&loads, 1, end).shards[0].1.measured_for, end - START);

        loads.watch_throttled(2, STREAM, ShardLimits::default(), end);
        assert_eq!(reported(&loads, 2, end).shards, [], "another replica may have led in between");
    }

    #[test]
    fn a_record_after_a_quiet_day_does_not_end_the_quiet_time() {
        let (loads, minute) = (Loads::default(), Duration::from_secs(60));
        reported(&loads, 1, START);
        loads.record(&item(STREAM, 1, 1), &[None], START);
        for nth in 1..=24 * 60 {
            reported(&loads, 1, START + minute * nth);
        }
        let next_day = START + minute * 24 * 60;
        assert_eq!(reported(&loads, 1, next_day).shards, [], "its meter was dropped");
        loads.record(&item(STREAM, 1, 1), &[None], next_day);
        assert_eq!(reported(&loads, 1, next_day).shards[0].1.quiet_for, next_day - START);
    }

    #[test]
    fn throttled_records_count_as_load_and_misrouted_ones_do_not() {
        let loads = Loads::default();
        reported(&loads, 1, START);
        let throttled = RecordResult::Throttled { bucket: Bucket::WriteBytes, retry_after: Duration::ZERO };
        let results = [None, Some(throttled), Some(RecordResult::Closed), Some(RecordResult::Misrouted)].repeat(25);
        loads.record(&item(STREAM, 1, 100), &results, START);
        let load = reported(&loads, 1, START + Duration::from_secs(1)).shards[0].1;
        assert!((45..=55).contains(&load.short.records_per_second), "{load:?}");
        assert!((22..=28).contains(&load.refused_per_second), "{load:?}");
    }

    #[test]
    fn puts_are_recorded_while_the_load_of_other_shards_is_reported() {
        let loads = Loads::default();
        reported(&loads, 1, START);
        for shard in [1, 2] {
            loads.record(&item(STREAM, shard, 5), &[None; 5], START);
        }
        let record_meanwhile = |_, _| {
            let is_free = loads.term_state.try_lock().is_some();
            if is_free {
                loads.record(&item(STREAM, 3, 5), &[None; 5], START);
            }
            is_free
        };
        let shards = |loads: Vec<StreamLoad>| loads[0].shards.iter().map(|(shard, _)| shard.0).collect::<Vec<_>>();
        assert_eq!(shards(loads.report(1, &[(STREAM, ShardLimits::default())], record_meanwhile, START)), [1, 2]);
        assert_eq!(shards(loads.report(1, &[(STREAM, ShardLimits::default())], |_, _| true, START)), [1, 2, 3]);
    }

    #[test]
    fn closed_shards_unqueried_streams_and_earlier_terms_are_dropped() {
        let loads = Loads::default();
        reported(&loads, 1, START);
        loads.record(&item(STREAM, 1, 5), &[None; 5], START);
        loads.record(&item(STREAM, 9, 5), &[None; 5], START);
        assert_eq!(reported(&loads, 1, START).shards.len(), 1);
        let later = START + Duration::from_secs(5);
        let of_new_term = reported(&loads, 2, later);
        assert_eq!((of_new_term.watched_for, of_new_term.shards.len()), (Duration::ZERO, 0));
        let much_later = later + WATCH_EXPIRY + Duration::from_millis(1);
        loads.record(&item(STREAM, 1, 5), &[None; 5], much_later);
        assert!(loads.term_state.lock().streams.is_empty() && !loads.any.load(Ordering::Relaxed));
    }
}
