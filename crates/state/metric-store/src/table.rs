//! A bounded set of series.

use crate::kinesis::Source;
use crate::limits::{IDLE_MINUTES, RETENTION_MINUTES};
use crate::metric::{Metric, Minute, Statistics};
use crate::rank::{Activity, Load, Member, Rank};
use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

const POINTS_MAX: usize = RETENTION_MINUTES as usize;
/// A series grows by this many points at a time. Doubling would overshoot [`POINTS_MAX`].
const POINTS_STEP: usize = 10;
/// The memory of a point, with the allocator's rounding.
const POINT_BYTES: usize = size_of::<(Minute, Statistics)>() * 8 / 7;
/// A full table tracks one key without series for so many of its series.
const SERIES_PER_WAITING_KEY: usize = 4;

/// The key of a table's rows.
pub(crate) trait Key: Ord + Clone {
    /// The memory of the key and of its slot in the table.
    fn memory_bytes(&self) -> usize;
}

impl Key for Arc<Metric> {
    fn memory_bytes(&self) -> usize {
        let texts = self.dimensions().chain([(self.namespace(), self.name())]);
        128 + texts.map(|(a, b)| 64 + a.len() + b.len()).sum::<usize>()
    }
}

impl Key for Source {
    /// Assumes the longest names of a stream and a consumer.
    fn memory_bytes(&self) -> usize {
        448
    }
}

/// One statistic set per minute.
#[derive(Debug, Default)]
pub(crate) struct Series {
    /// Oldest first.
    points: VecDeque<(Minute, Statistics)>,
    updated: Minute,
    count: f64,
    sum: f64,
}

/// What `/metrics` shows of a series.
pub(crate) struct Summary {
    /// The number of samples since the series was created.
    pub count: f64,
    pub sum: f64,
    /// The largest sample since the start of the previous minute.
    pub maximum: Option<f64>,
    /// The time since any series of its key received a sample.
    pub idle_minutes: u32,
    /// That of its key.
    pub rank: Rank,
}

impl Series {
    fn add(&mut self, minute: Minute, statistics: Statistics, now: Minute, points_max: usize) {
        self.updated = now;
        self.count += statistics.count;
        self.sum += statistics.sum;
        let newer = self.points.iter().rev().take_while(|(other, _)| *other > minute).count();
        let mut position = self.points.len() - newer;
        if position > 0 && self.points[position - 1].0 == minute {
            let point = &mut self.points[position - 1].1;
            *point = point.merged(statistics);
            return;
        }
        if self.points.len() == points_max {
            let Some(earlier) = position.checked_sub(1) else { return };
            self.points.pop_front();
            position = earlier;
        } else if self.points.len() == self.points.capacity() {
            self.points.reserve_exact(POINTS_STEP);
        }
        self.points.insert(position, (minute, statistics));
    }

    /// The points that have not expired, oldest first.
    pub fn points(&self, now: Minute) -> impl Iterator<Item = (Minute, Statistics)> {
        self.points.iter().copied().filter(move |(minute, _)| now.0.saturating_sub(minute.0) < RETENTION_MINUTES)
    }

    fn summary(&self, idle_minutes: u32, rank: Rank, now: Minute) -> Summary {
        let recent = self.points.iter().rev().take_while(|(minute, _)| now.0.saturating_sub(minute.0) <= 1);
        let maximum = recent.map(|(_, point)| point.maximum).reduce(f64::max);
        Summary { count: self.count, sum: self.sum, maximum, idle_minutes, rank }
    }
}

#[derive(Debug)]
struct Row<M> {
    series: Vec<(M, Series)>,
    activity: Activity,
}

/// Series by key `K` and then by `M`, so that one lookup finds all series that a call updates.
#[derive(Debug)]
pub(crate) struct Table<K, M> {
    rows: BTreeMap<K, Row<M>>,
    total: Activity,
    /// The keys that got no row since the last eviction. Many small calls can add up to a high rank.
    waiting: BTreeMap<K, Activity>,
    /// The rows in the minute of the last eviction. A rank here may have risen since.
    by_rank: BTreeSet<(Rank, K)>,
    pub len: usize,
    series_max: usize,
    bytes_max: usize,
    /// The points of a series that fit the table's memory, as of the last sweep.
    points_max: usize,
    /// Samples that were dropped because the table was full.
    pub dropped: u64,
    /// Eviction runs at most once a minute.
    evicted_at: Minute,
}

impl<K: Key, M: Member> Table<K, M> {
    pub fn new(series_max: usize, bytes_max: usize) -> Self {
        Table {
            rows: BTreeMap::new(),
            total: Activity::default(),
            waiting: BTreeMap::new(),
            by_rank: BTreeSet::new(),
            len: 0,
            series_max,
            bytes_max,
            points_max: POINTS_MAX,
            dropped: 0,
            evicted_at: Minute(0),
        }
    }

    /// Drops expired series, and fits the others into the table's memory plus `borrowed_bytes`. Returns the bytes that
    /// they would not need even at full length.
    pub fn sweep(&mut self, borrowed_bytes: usize, now: Minute) -> usize {
        self.drop_idle(RETENTION_MINUTES, now);
        self.fit_memory(self.bytes_max + borrowed_bytes)
    }

    /// Drops idle series to free space, and ranks the other rows.
    pub fn evict(&mut self, now: Minute) {
        if std::mem::replace(&mut self.evicted_at, now) != now {
            self.drop_idle(IDLE_MINUTES, now);
            self.waiting.clear();
            let ranked = self.rows.iter().map(|(key, row)| (row.activity.rank(&self.total, now), key.clone()));
            self.by_rank = ranked.collect();
        }
    }

    fn drop_idle(&mut self, minutes: u32, now: Minute) {
        self.rows.retain(|_, row| {
            // A series from the future, after the clock was set back, must not stay forever.
            row.series.retain(|(_, series)| series.updated.0.abs_diff(now.0) < minutes);
            !row.series.is_empty()
        });
        self.len = self.rows.values().map(|row| row.series.len()).sum();
    }

    /// Drops the series of the keys that fail `keeps`.
    pub fn retain(&mut self, keeps: impl Fn(&K) -> bool) {
        self.rows.retain(|key, _| keeps(key));
        self.len = self.rows.values().map(|row| row.series.len()).sum();
    }

    /// Whether the series would exceed the table's own memory at full length. A table is crowded long before it is full.
    pub fn is_crowded(&self) -> bool {
        self.row_bytes() + self.len * POINTS_MAX * POINT_BYTES > self.bytes_max
    }

    /// The memory without the points.
    fn row_bytes(&self) -> usize {
        self.rows.iter().map(|(key, row)| key.memory_bytes() + row.series.capacity() * size_of::<(M, Series)>()).sum()
    }

    /// Shortens all series alike if they would not fit at full length. Returns the spare bytes.
    fn fit_memory(&mut self, bytes: usize) -> usize {
        let for_points = bytes.saturating_sub(self.row_bytes());
        let points = for_points / POINT_BYTES / self.len.max(1);
        self.points_max = (points - points % POINTS_STEP).clamp(POINTS_STEP, POINTS_MAX);
        for (_, series) in self.rows.values_mut().flat_map(|row| &mut row.series) {
            series.points.drain(..series.points.len().saturating_sub(self.points_max));
            series.points.shrink_to(self.points_max);
        }
        for_points.saturating_sub(self.len * POINTS_MAX * POINT_BYTES)
    }

    /// How many more series fit.
    pub fn free(&self) -> usize {
        self.series_max - self.len
    }

    /// Adds samples to the series of `key`. Drops those that need a new series, if the table is full of rows that rank
    /// about as high or higher.
    pub fn add(&mut self, key: K, samples: impl Iterator<Item = (M, Statistics)> + Clone, minute: Minute, now: Minute) {
        let load = samples.clone().map(|(member, sample)| member.load(sample.sum)).fold(Load::default(), Load::and);
        self.total.add(load, now);
        if samples.clone().count() > self.free() {
            self.free_space_for(&key, &samples.clone().map(|(member, _)| member), load, now);
        }

        let row = match self.rows.get_mut(&key) {
            Some(row) => row,
            None if self.len < self.series_max => {
                let activity = self.waiting.remove(&key).unwrap_or_default();
                if self.evicted_at == now {
                    self.by_rank.insert((activity.rank(&self.total, now), key.clone()));
                }
                self.rows.entry(key).or_insert(Row { series: Vec::new(), activity })
            }
            None => {
                if self.waiting.len() < self.series_max / SERIES_PER_WAITING_KEY || self.waiting.contains_key(&key) {
                    self.waiting.entry(key).or_default().add(load, now);
                }
                return self.dropped += samples.count() as u64;
            }
        };
        row.activity.add(load, now);
        for (member, statistics) in samples {
            match row.series.iter_mut().find(|(known, _)| *known == member) {
                Some((_, series)) => series.add(minute, statistics, now, self.points_max),
                None if self.len < self.series_max => {
                    let mut series = Series::default();
                    series.add(minute, statistics, now, self.points_max);
                    row.series.push((member, series));
                    self.len += 1;
                }
                None => self.dropped += 1,
            }
        }
    }

    /// Drops idle series and then the lowest rows, until `key` has space for `members` or displaces no further row.
    fn free_space_for(&mut self, key: &K, members: &(impl Iterator<Item = M> + Clone), load: Load, now: Minute) {
        let lacks_space = |table: &Self| {
            let row = table.row(key);
            members.clone().filter(|member| row.iter().all(|(known, _)| known != member)).count() > table.free()
        };
        if !lacks_space(self) {
            return;
        }
        self.evict(now);

        let earlier = self.rows.get(key).map(|row| &row.activity).or(self.waiting.get(key));
        let mut activity = earlier.copied().unwrap_or_default();
        activity.add(load, now);
        let rank = activity.rank(&self.total, now);
        while lacks_space(self)
            && self.by_rank.first().is_some_and(|(lowest, _)| rank.displaces(*lowest))
            && let Some((listed, other)) = self.by_rank.pop_first()
        {
            let Some(row) = self.rows.get(&other).filter(|_| other != *key) else { continue };
            let current = row.activity.rank(&self.total, now);
            if current > listed {
                self.by_rank.insert((current, other));
            } else {
                self.len -= row.series.len();
                self.rows.remove(&other);
            }
        }
    }

    pub fn row<Q: Ord>(&self, key: &Q) -> &[(M, Series)]
    where
        K: Borrow<Q>,
    {
        self.rows.get(key).map_or(&[], |row| row.series.as_slice())
    }

    /// A cheap copy of every series' key and summary, so that the caller can work without the lock.
    pub fn summaries(&self, now: Minute) -> Vec<(K, M, Summary)> {
        let mut all = Vec::with_capacity(self.len);
        for (key, Row { series: row, activity }) in &self.rows {
            let rank = activity.rank(&self.total, now);
            let idle = row.iter().map(|(_, series)| series.updated.0.abs_diff(now.0)).min().unwrap_or(0);
            all.extend(row.iter().map(|(member, series)| (key.clone(), *member, series.summary(idle, rank, now))));
        }
        all
    }
}
