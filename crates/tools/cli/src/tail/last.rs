//! `tail --last`. Shards can only be read forwards, so it searches for a start time with enough records after it.

use crate::output::progress;
use anabranch_client::{Batch, Client, Error, ErrorKind, Reader, ReaderConfig, Start};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const FIRST_AGE: Duration = Duration::from_secs(1);
/// The factor by which the age grows while it has too few records.
const AGE_GROWTH: u32 = 60;
/// The resolution of arrival times.
const TICK: Duration = Duration::from_millis(1);
/// How much an attempt reads beyond the wanted number of records, before it gives up for a later start.
const EXCESS_BYTES_MAX: usize = 1 << 20;
const RECORD_OVERHEAD_BYTES: usize = 100;

/// The arrival time and the shard of a record.
type Arrival = (SystemTime, Arc<str>);

/// How many records at the start of each shard are too old, although they arrived at the same time as a wanted one.
#[derive(Default)]
pub(super) struct Surplus(HashMap<Arc<str>, usize>);

impl Surplus {
    pub fn remove_from(&mut self, batch: &mut Batch) {
        if let Some(left) = self.0.get_mut(&batch.shard_id) {
            *left -= batch.records.drain(..batch.records.len().min(*left)).len();
        }
    }
}

/// Changes `config` to start at the newest `count` records.
pub(super) async fn narrow(client: &Client, config: &mut ReaderConfig, count: usize) -> Result<Surplus, Error> {
    let _spinner = progress("{spinner} searching for the last records, {elapsed}", None);
    let (start, mut found) = search(client, config, count).await?;
    // The sort is stable, so it keeps the order within a shard, and parents before children.
    found.sort_by_key(|(arrival, _)| *arrival);
    let (older, wanted) = found.split_at(found.len().saturating_sub(count));
    let mut surplus = Surplus::default();
    config.start = start;
    if let (Some((first, _)), Some((newest, _))) = (wanted.first(), wanted.last()) {
        config.start = Start::At(*first);
        if config.stop_at_newest {
            config.until = Some(*newest + TICK);
        }
        for (_, shard_id) in older.iter().filter(|(arrival, _)| arrival == first) {
            *surplus.0.entry(Arc::clone(shard_id)).or_default() += 1;
        }
    }
    Ok(surplus)
}

/// Returns a start with at least `count` records after it, or with all records, and those records.
async fn search(client: &Client, config: &ReaderConfig, count: usize) -> Result<(Start, Vec<Arrival>), Error> {
    let retention = client.describe_stream(&config.stream).await?.retention;
    let retention: Duration = retention.and_then(|period| period.try_into().ok()).unwrap_or_default();
    let now = SystemTime::now();
    let end = config.until.map_or(now, |until| until.min(now));
    let mut too_few = Duration::ZERO;
    let mut too_many = None::<Duration>;
    loop {
        let (age, is_final) = match too_many {
            None => (FIRST_AGE.max(too_few * AGE_GROWTH), false),
            Some(age) if age - too_few <= TICK => (age, true),
            Some(age) => ((too_few + age) / 2, false),
        };
        let mut attempt = config.clone();
        let start = end.checked_sub(age).filter(|_| age <= retention).map_or(Start::Oldest, Start::At);
        attempt.start = start;
        attempt.stop_at_newest = true;
        match scan(client, attempt, if is_final { usize::MAX } else { count }).await {
            Ok(Some(found)) if found.len() >= count || start == Start::Oldest || is_final => return Ok((start, found)),
            Ok(Some(_)) => too_few = age,
            Ok(None) => too_many = Some(age),
            // Our clock is ahead of the server's.
            Err(error) if error.kind() == ErrorKind::InvalidArgument && start != Start::Oldest && !is_final => {
                too_few = age;
            }
            Err(error) => return Err(error),
        }
    }
}

/// `None` if there are far more than `count` records.
async fn scan(client: &Client, config: ReaderConfig, count: usize) -> Result<Option<Vec<Arrival>>, Error> {
    let mut reader = Reader::with_config(client, config).await?;
    let mut found = Vec::new();
    let mut excess = 0;
    while let Some(batch) = reader.try_next().await? {
        if excess > EXCESS_BYTES_MAX {
            return Ok(None);
        }
        for record in &batch.records {
            excess += if found.len() < count { 0 } else { record.data.len() + RECORD_OVERHEAD_BYTES };
            found.push((record.arrival, Arc::clone(&batch.shard_id)));
        }
    }
    Ok(Some(found))
}
