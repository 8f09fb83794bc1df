//! The store: three tables with separate limits and locks.

use crate::kinesis::{KinesisMetric, Scope, Source};
use crate::limits::{
    CLIENT_TABLE_BYTES, IDLE_MINUTES, KINESIS_TABLE_BYTES, SERIES_MAX, STREAM_SERIES, stream_table_bytes,
};
use crate::metric::{Datum, Metric, Minute, Statistics, Unit};
use crate::query::{Filter, Points, Query, Reply, Selection};
use crate::table::Table;
use anabranch_types::{AttachmentId, ConsumerName, StreamName};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

/// Whether a source is in one version of the catalog.
pub type Exists = Box<dyn Fn(&Source) -> bool>;

/// The metrics that one node has received or measured.
///
/// Client metrics cannot displace those of `AWS/Kinesis`, and shard metrics cannot displace stream metrics.
/// Those of deleted sources stay only while there is ample memory.
pub struct MetricStore {
    pub(crate) clients: Mutex<Table<Arc<Metric>, Unit>>,
    /// Also holds the metrics of consumers and queues.
    pub(crate) streams: Mutex<Table<Source, KinesisMetric>>,
    pub(crate) shards: Mutex<Table<Source, KinesisMetric>>,
    /// The [`Minute`] of the last sweep.
    swept_at: AtomicU32,
    catalog: OnceLock<Box<dyn Fn() -> Exists + Send + Sync>>,
}

impl fmt::Debug for MetricStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetricStore").finish_non_exhaustive()
    }
}

/// The table of client metrics is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "A node keeps at most {SERIES_MAX} series of client metrics. The request needs {needed} new series, and {free} are \
     free. Publish fewer dimensions, or wait until other series have been idle for {IDLE_MINUTES} minutes."
)]
pub struct TooManySeries {
    /// The series that the request would create.
    pub needed: usize,
    /// The series that still fit.
    pub free: usize,
}

impl Default for MetricStore {
    /// The smallest store.
    fn default() -> Self {
        MetricStore::of_budget(0)
    }
}

impl MetricStore {
    /// The store of a node with this memory budget.
    pub fn of_budget(budget_bytes: u64) -> Self {
        let stream_bytes = stream_table_bytes(budget_bytes);
        let stream_series = STREAM_SERIES.saturating_mul(stream_bytes) / KINESIS_TABLE_BYTES;
        MetricStore {
            clients: Mutex::new(Table::new(SERIES_MAX, CLIENT_TABLE_BYTES)),
            streams: Mutex::new(Table::new(stream_series, stream_bytes)),
            shards: Mutex::new(Table::new(SERIES_MAX, KINESIS_TABLE_BYTES)),
            swept_at: AtomicU32::new(0),
            catalog: OnceLock::new(),
        }
    }

    /// Sets the function that reads the current catalog, once. Until then, every source exists.
    pub fn follow_catalog(&self, current: impl Fn() -> Exists + Send + Sync + 'static) {
        self.catalog.get_or_init(|| Box::new(current));
    }

    pub(crate) fn existing(&self) -> Exists {
        match self.catalog.get() {
            Some(current) => current(),
            None => Box::new(|_| true),
        }
    }

    /// Sweeps all tables once a minute. The streams keep more points in the memory that the other tables do not need.
    pub(crate) fn sweep(&self, now: Minute) {
        if self.swept_at.swap(now.0, Ordering::Relaxed) != now.0 {
            let kinesis = [&self.streams, &self.shards];
            if kinesis.iter().any(|table| table.lock().is_crowded()) {
                // Read under the lock, so that the catalog is newer than every series.
                kinesis.iter().for_each(|table| table.lock().retain(self.existing()));
            }
            let of_clients = self.clients.lock().sweep(0, now);
            let of_shards = self.shards.lock().sweep(0, now);
            self.streams.lock().sweep(of_clients + of_shards, now);
        }
    }

    /// Stores all of a client's data or none. The caller keeps clients out of the `AWS/` namespaces.
    ///
    /// # Errors
    /// [`TooManySeries`] if the new series do not fit, even without the idle ones.
    pub fn put(&self, data: Vec<Datum>, now: Minute) -> Result<(), TooManySeries> {
        self.sweep(now);
        let mut table = self.clients.lock();
        let needed = |table: &Table<Arc<Metric>, Unit>| {
            let is_new = |datum: &&Datum| table.row(&datum.metric).iter().all(|(unit, _)| *unit != datum.unit);
            data.iter().filter(is_new).map(|datum| (&datum.metric, datum.unit)).collect::<BTreeSet<_>>().len()
        };
        if needed(&table) > table.free() {
            table.evict(now);
            let needed = needed(&table);
            let free = table.free();
            if needed > free {
                table.dropped += data.len() as u64;
                return Err(TooManySeries { needed, free });
            }
        }
        for Datum { metric, unit, minute, statistics } in data {
            table.add(Arc::new(metric), std::iter::once((unit, statistics)), minute, now);
        }
        Ok(())
    }

    /// Records one call's samples in `AWS/Kinesis`. This takes one lock and one lookup. It allocates only for a new
    /// series, and every ten minutes while a series grows to its full length.
    pub fn record(
        &self,
        stream: &StreamName,
        scope: Scope,
        samples: impl IntoIterator<Item = (KinesisMetric, f64), IntoIter: Clone>,
        now: Minute,
    ) {
        self.add(Source::Stream(stream.clone(), scope), samples, now);
    }

    /// As [`MetricStore::record`], for a queue.
    pub fn record_queue(
        &self,
        id: AttachmentId,
        name: &ConsumerName,
        samples: impl IntoIterator<Item = (KinesisMetric, f64), IntoIter: Clone>,
        now: Minute,
    ) {
        self.add(Source::Queue(id, name.clone()), samples, now);
    }

    fn add(
        &self,
        source: Source,
        samples: impl IntoIterator<Item = (KinesisMetric, f64), IntoIter: Clone>,
        now: Minute,
    ) {
        let samples = samples.into_iter().map(|(metric, value)| (metric, Statistics::of(value, 1.0)));
        self.sweep(now);
        self.table_of(&source).lock().add(source, samples, now, now);
    }

    /// Evaluates `query` on this node's metrics.
    pub fn query(&self, query: &Query, now: Minute) -> Reply {
        self.sweep(now);
        match query {
            Query::List(filter) => self.list(filter, now),
            Query::Read(selections) => {
                Reply { points: selections.iter().map(|one| self.read(one, now)).collect(), ..Reply::default() }
            }
        }
    }

    fn table_of(&self, source: &Source) -> &Mutex<Table<Source, KinesisMetric>> {
        if matches!(source, Source::Stream(_, Scope::Shard(_))) { &self.shards } else { &self.streams }
    }

    fn list(&self, filter: &Filter, now: Minute) -> Reply {
        let clients = self.clients.lock().summaries(now);
        let kinesis = [&self.streams, &self.shards].map(|table| table.lock().summaries(now));
        let clients = clients.into_iter().map(|(metric, ..)| Arc::unwrap_or_clone(metric));
        let kinesis = kinesis.into_iter().flatten().map(|(source, metric, _)| source.metric(metric));
        let mut reply = Reply::default();
        clients.chain(kinesis).filter(|metric| filter.matches(metric)).for_each(|metric| reply.list(metric));
        reply
    }

    fn read(&self, selection: &Selection, now: Minute) -> Points {
        let mut points = Points::new();
        if let Some(source) = Source::of(&selection.metric) {
            let table = self.table_of(&source).lock();
            for (metric, series) in table.row(&source).iter().filter(|(one, _)| one.name() == selection.metric.name) {
                selection.collect(metric.unit(), series.points(now), &mut points);
            }
        } else {
            for (unit, series) in self.clients.lock().row(&selection.metric) {
                selection.collect(*unit, series.points(now), &mut points);
            }
        }
        points
    }
}
