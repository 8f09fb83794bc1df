//! One run: opens the state, starts each shard after its parents, and watches both streams.

use crate::layout::{self, Twins};
use crate::reader::{Lane, Position, Reader};
use crate::record::{Record, millis, rfc3339};
use crate::retry::found;
use crate::shortfalls::Shortfalls;
use crate::source::{Source, consumer_arn};
use crate::state::{self, CopyProgress, Entry, Header, Journal, State};
use crate::stream::{Identity, Range, Shards, Stream};
use crate::take_over::TakeOver;
use crate::{archive, metrics, target::Target};
use anabranch_runtime::{OsRandom, Random};
use anyhow::{Context, ensure};
use futures::StreamExt;
use futures::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const WATCH_INTERVAL: Duration = Duration::from_secs(3);
const LIMITS_INTERVAL: Duration = Duration::from_secs(60);
/// The oldest records of a full stream expire while a new copy starts.
const START_GRACE_MS: u64 = 300_000;
const OPEN_FILES_MAX: usize = 32;

#[derive(Debug, Default)]
pub struct Options {
    pub state: PathBuf,
    /// The start of a new copy. `None` is the oldest record.
    pub from: Option<SystemTime>,
    /// The start as it was typed. An age such as `1h` is a later time in each run, so runs compare the text.
    pub from_text: Option<String>,
    pub until: Option<SystemTime>,
    /// Whether to continue after it has caught up.
    pub follow: bool,
    pub poll_interval: Duration,
    /// The name of an enhanced fan-out consumer.
    pub fan_out: Option<String>,
    pub take_over: bool,
    pub allow_foreign_records: bool,
    pub allow_unencrypted: bool,
    pub skip_expired: bool,
}

pub enum Destination {
    Stream(Box<Stream>),
    Directory(PathBuf),
}

pub(crate) enum Sink {
    Stream(Box<Target>),
    Directory(PathBuf),
}

#[derive(Debug, Clone, Copy)]
pub struct Status {
    /// Copied by this run.
    pub records: u64,
    /// Copied by all runs.
    pub total_records: u64,
    pub shards: usize,
    /// Every record that is older than this has been copied. `None` for an import.
    pub lag: Option<Duration>,
}

pub struct Mirror {
    pub(crate) source: Source,
    pub(crate) sink: Sink,
    pub(crate) options: Options,
    pub(crate) journal: RefCell<Journal>,
    pub(crate) consumer: Option<String>,
    pub(crate) started_ms: u64,
    pub(crate) lane: Lane,
    /// Bound the shards that are copied, compared with their twins, and completing an earlier run's batch.
    pub(crate) running: Semaphore,
    pub(crate) comparisons: Semaphore,
    pub(crate) resumptions: Semaphore,
    pub(crate) shortfalls: Shortfalls,
    copied: Cell<u64>,
    _lock: File,
}

impl Mirror {
    /// Locks the state, and creates or claims the destination.
    pub fn open(
        source: Source,
        destination: Destination,
        options: Options,
    ) -> LocalBoxFuture<'static, anyhow::Result<Rc<Self>>> {
        Box::pin(Self::lock_and_claim(source, destination, options))
    }

    async fn lock_and_claim(source: Source, destination: Destination, options: Options) -> anyhow::Result<Rc<Self>> {
        let path = &options.state;
        if let Destination::Directory(directory) = &destination {
            archive::prepare(directory, path)?;
        }
        let lock = state::lock(path)?;
        let saved = State::load(path)?;

        let is_new = saved.is_none();
        let mut state = saved.unwrap_or_else(|| State { header: new_header(&source, &options), ..State::default() });
        ensure!(
            options.from_text.as_ref().is_none_or(|text| *text == state.header.from),
            "the copy in {} began with --from {}; omit --from to continue it",
            path.display(),
            state.header.from
        );
        if is_new {
            warn_of_expiry(&source, &state.header).await?;
        }

        let (sink, identity) = open_sink(destination, &source, &state, is_new, &options).await?;
        if is_new {
            state.header.target.clone_from(&identity);
            if let Some(from_ms) = state.header.from_ms {
                tracing::info!("this copy begins at --from {}", rfc3339(from_ms));
            }
        }

        state.check_streams(path, &source.summary().identity, identity.as_ref())?;
        if let Some(archive) = source.archive().filter(|_| !is_new) {
            tracing::info!("checking that the export continues the earlier import");
            archive.check_continues(&mut state).await?;
        }

        if let Sink::Stream(target) = &sink
            && source.summary().key_id.is_some()
        {
            target.check_encryption().await?;
        }

        let journal = RefCell::new(Journal::open(path, state)?);
        if let Sink::Stream(target) = &sink {
            target.claim(options.take_over).await?;
        }
        let consumer = match source.stream().zip(options.fan_out.as_deref()) {
            Some((stream, name)) => Some(consumer_arn(stream, name).await?),
            None => None,
        };

        metrics::register();
        Ok(Rc::new(Mirror {
            started_ms: source.stream().map_or(u64::MAX, |stream| stream.endpoint.now_ms()),
            lane: Lane::for_copies(),
            running: Semaphore::new(if source.stream().is_some() { Semaphore::MAX_PERMITS } else { OPEN_FILES_MAX }),
            comparisons: Semaphore::new(16),
            resumptions: Semaphore::new(2),
            shortfalls: Shortfalls::default(),
            copied: Cell::new(0),
            _lock: lock,
            source,
            sink,
            options,
            journal,
            consumer,
        }))
    }

    /// Copies until the work is done, and returns true, or until `stop` completes. It must run in a `LocalSet`.
    pub fn run<'a>(self: &'a Rc<Self>, stop: LocalBoxFuture<'a, ()>) -> LocalBoxFuture<'a, anyhow::Result<bool>> {
        Box::pin(async move {
            // The counters exist from the start.
            self.count(&[]);
            self.compare_settings();
            self.compare_limits().await;

            let mut tasks = JoinSet::new();
            let mut result = tokio::select! {
                result = self.schedule(&mut tasks) => result.map(|()| true),
                Err(error) = self.watch_target() => Err(error),
                () = self.watch_limits() => Ok(false),
                () = stop => Ok(false),
            };

            if let Some(target) = self.target() {
                target.drain().await;
                // If the target was deleted and created again, that is the cause of any other error, and a success is
                // void.
                if let Ok(Err(error)) = timeout(WATCH_INTERVAL, target.renew()).await {
                    result = Err(error);
                }
            }
            tasks.shutdown().await;

            if let Sink::Directory(directory) = &self.sink {
                let journal = self.journal.borrow();
                let complete = matches!(result, Ok(true));
                // The manifest must not list more than the state does after a power loss.
                File::open(&self.options.state)?.sync_all()?;
                let written = archive::write_manifest(directory, &journal.state, self.source.summary(), complete);
                result = result.and_then(|complete| written.map(|()| complete));
            }
            result
        })
    }

    async fn watch_target(&self) -> anyhow::Result<()> {
        let Some(target) = self.target() else { return Ok(()) };
        loop {
            sleep(WATCH_INTERVAL).await;
            target.renew().await?;
            self.compare_settings();
        }
    }

    async fn watch_limits(&self) {
        loop {
            sleep(LIMITS_INTERVAL).await;
            self.compare_limits().await;
        }
    }

    /// Starts a task for each shard once its parents are done and it has a twin. Returns when no work is left.
    async fn schedule(self: &Rc<Self>, tasks: &mut JoinSet<anyhow::Result<()>>) -> anyhow::Result<()> {
        Box::pin(self.check_finished_shards()).await?;
        let mut started = BTreeSet::new();
        loop {
            // Only a listing after the last task's end is sure to have that shard's children.
            let was_idle = tasks.is_empty();
            self.admit(self.source.shards().await?)?;
            let (missing, has_resharded) = self.assign_twins().await?;
            self.start_tasks(tasks, &mut started);

            if was_idle && tasks.is_empty() && !has_resharded {
                ensure!(missing == 0, "{missing} shards of the source overlap others that have not ended");
                if !self.options.follow && !self.awaits_children() {
                    return Ok(());
                }
            }
            reap(tasks, !has_resharded).await?;
        }
    }

    fn start_tasks(self: &Rc<Self>, tasks: &mut JoinSet<anyhow::Result<()>>, started: &mut BTreeSet<String>) {
        for (id, progress) in &self.journal.borrow().state.progress {
            let is_ready = !progress.done && (progress.twin.is_some() || self.target().is_none());
            if is_ready && started.insert(id.clone()) {
                let mirror = Rc::clone(self);
                let id = id.clone();
                tasks.spawn_local(async move { mirror.copy(&id).await.with_context(|| format!("cannot copy {id}")) });
            }
        }
    }

    /// Whether a shard has ended that the source still lists as open.
    fn awaits_children(&self) -> bool {
        let Some(stream) = self.source.stream() else { return false };
        let is_done = |id: &String| self.journal.borrow().state.progress.get(id).is_some_and(|progress| progress.done);
        stream.shards.borrow().iter().any(|(id, shard)| shard.ending.is_none() && is_done(id))
    }

    /// Records new shards, and gives a progress to those whose known parents are done.
    fn admit(&self, listed: Shards) -> anyhow::Result<()> {
        let mut journal = self.journal.borrow_mut();
        let retention_hours = self.source.summary().retention_hours;
        for (id, shard) in listed {
            if !journal.state.shards.contains_key(&id) {
                journal.append(Entry::Shard(id, shard))?;
            }
        }
        let start_ms = self.source.archive().and_then(archive::Archive::start_ms);
        journal.state.ready().into_iter().try_for_each(|(id, first)| {
            let imported_ms = first.imported_ms.max(start_ms);
            journal.append(Entry::Progress(id, CopyProgress { retention_hours, imported_ms, ..first }))
        })
    }

    /// Gives each waiting shard the target's shard with its range. If one is missing, it takes one step of the reshard
    /// that creates it. Returns the number of shards that still lack a twin, and whether it took a step.
    async fn assign_twins(&self) -> anyhow::Result<(usize, bool)> {
        let Some(target) = self.target() else { return Ok((0, false)) };
        let mut twins = Twins::new();
        let mut waiting = Vec::new();
        for (id, progress) in &self.journal.borrow().state.progress {
            match &progress.twin {
                Some(twin) => twins.extend([(twin.clone(), progress.done)]),
                None => waiting.push((id.clone(), progress.clone())),
            }
        }
        if waiting.is_empty() {
            return Ok((0, false));
        }

        let shards = target.stream.list().await?;
        let audited = layout::ancestors(&shards, |id| twins.contains_key(id));
        let mut assigned = Vec::new();
        let mut wanted: Vec<Range> = Vec::new();
        for (id, progress) in waiting {
            let range = self.journal.borrow().state.shards[&id].hash_keys;
            // After a gap in the lineage, a shard and its descendant can both be waiting.
            if wanted.iter().any(|older| older.overlaps(range)) {
                continue;
            }
            if let Some(twin) = layout::find(&shards, &twins, range) {
                twins.insert(twin.clone(), false);
                assigned.push((id, CopyProgress { twin: Some(twin.clone()), ..progress }));
            } else {
                wanted.push(range);
            }
        }

        // Once a twin is saved, translated checkpoints skip its ancestors, so those must first be checked for foreign
        // records. An ancestor that is still being copied is checked by its own task.
        let mut closed = layout::ancestors(&shards, |id| twins.contains_key(id));
        closed.retain(|id| !audited.contains(id) && twins.get(*id) != Some(&false));
        self.audit_closed(target, closed).await?;
        assigned.iter().try_for_each(|(id, progress)| self.save(id, progress))?;

        let Some(step) = layout::plan(&shards, &twins, &wanted) else { return Ok((wanted.len(), false)) };
        target.reshard(step).await?;
        Ok((wanted.len(), true))
    }

    pub(crate) fn target(&self) -> Option<&Target> {
        if let Sink::Stream(target) = &self.sink { Some(target) } else { None }
    }

    pub(crate) fn id(&self) -> String {
        self.journal.borrow().state.header.id.clone()
    }

    /// Counts copied records, and returns their data bytes.
    pub(crate) fn count(&self, records: &[Record]) -> u64 {
        let bytes = records.iter().map(Record::data_bytes).sum::<usize>() as u64;
        self.copied.set(self.copied.get() + records.len() as u64);
        metrics::records().increment(records.len() as u64);
        metrics::bytes().increment(bytes);
        bytes
    }

    /// Also updates the gauges.
    pub fn status(&self) -> Status {
        let journal = self.journal.borrow();
        let all = journal.state.progress.values();
        let unfinished = all.clone().filter(|progress| !progress.done).map(|progress| progress.covered_ms);
        let covered_ms = unfinished.clone().min().or_else(|| all.clone().map(|progress| progress.covered_ms).max());
        let lag_ms = millis(self.source.now()).saturating_sub(covered_ms.unwrap_or(journal.state.header.promised_ms));
        let shards = unfinished.count();
        let lag = Duration::from_millis(lag_ms);
        metrics::lag_seconds().set(lag.as_secs_f64());
        metrics::shards().set(shards as f64);
        let total_records = all.map(|progress| progress.records).sum();
        Status { records: self.copied.get(), total_records, shards, lag: self.source.stream().map(|_| lag) }
    }
}

/// Checks the destination, and creates the target stream of a new copy. Also returns that stream's identity.
async fn open_sink(
    destination: Destination,
    source: &Source,
    state: &State,
    is_new: bool,
    options: &Options,
) -> anyhow::Result<(Sink, Option<Identity>)> {
    let stream = match destination {
        Destination::Directory(directory) => {
            archive::check_state(&directory, state)?;
            return Ok((Sink::Directory(directory), None));
        }
        Destination::Stream(stream) => stream,
    };

    let target = Target::new(*stream, &state.header, options)?;
    if is_new {
        let allows_foreign_records = options.allow_foreign_records;
        let take_over = TakeOver { source, from_ms: state.header.from_ms, allows_foreign_records };
        target.prepare(source, options.take_over.then_some(take_over)).await?;
    }
    let identity = found(target.stream.describe().await)?.map(|summary| summary.identity);
    Ok((Sink::Stream(Box::new(target)), identity))
}

/// Waits until a task ends, or for the next look at the streams. Fails with the error of a task that has ended.
async fn reap(tasks: &mut JoinSet<anyhow::Result<()>>, may_wait: bool) -> anyhow::Result<()> {
    let mut ended = None;
    if may_wait {
        ended = timeout(WATCH_INTERVAL, tasks.join_next()).await.ok().flatten();
        // Shards often end together, and listings are rate-limited.
        sleep(Duration::from_millis(100)).await;
    }
    while let Some(result) = ended.take().or_else(|| tasks.try_join_next()) {
        result??;
    }
    Ok(())
}

fn new_header(source: &Source, options: &Options) -> Header {
    let from = options.from_text.clone().unwrap_or_else(|| "start".to_owned());
    let identity = source.summary().identity;
    let from_ms = options.from.map(millis);
    let oldest_ms = source.stream().map_or(0, |stream| stream.horizon_ms() + START_GRACE_MS);
    let promised_ms = oldest_ms.max(identity.created_ms).max(from_ms.unwrap_or(0));
    Header { id: format!("{:016x}", OsRandom.u64()), source: identity, target: None, from, from_ms, promised_ms }
}

/// Warns of wanted records whose expiry does not stop the copy.
async fn warn_of_expiry(source: &Source, header: &Header) -> anyhow::Result<()> {
    let wanted_ms = header.source.created_ms.max(header.from_ms.unwrap_or(0));
    let Some(stream) = source.stream().filter(|_| wanted_ms < header.promised_ms) else { return Ok(()) };
    if header.from_ms.is_some() && wanted_ms < stream.horizon_ms() {
        tracing::warn!(
            "--from is older than the source's retention: any records that arrived between {} and {} have expired",
            rfc3339(wanted_ms),
            rfc3339(stream.horizon_ms())
        );
    }

    let shards = stream.list().await?;
    let reads = shards.keys().map(|id| Reader::new(stream, id, Position::resume(None, header.from_ms)).first());
    let mut oldest = futures::stream::iter(reads).buffer_unordered(16);
    while let Some(record) = oldest.next().await {
        if record?.is_some_and(|record| record.arrival_ms < header.promised_ms) {
            tracing::warn!(
                "the records that arrived before {} expire within five minutes, and the copy may lack some of them. \
                 Raise the source's retention to keep them",
                rfc3339(header.promised_ms)
            );
            break;
        }
    }
    Ok(())
}
