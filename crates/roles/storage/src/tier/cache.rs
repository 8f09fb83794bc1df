//! Fetches headers and pages for a node's readers, and keeps them in memory for a few seconds.
//!
//! Each fetch is a task that outlives its callers. Otherwise a store that is slower than their timeout would never
//! deliver. A fetch uses no scan permit, so it cannot delay a local read.
//!
//! One request gets the adjacent pages that a call needs. Later pages are fetched only if they can be kept: they must
//! fit in the free space, and in the shard's equal part of the cache.

use super::lookup::Lookup;
use super::objects::{Fault, PageRead, TierObjects};
use anabranch_cluster::ShardKey;
use anabranch_memory::{Charge, MemoryBudget, Pool, Share};
use anabranch_runtime::{Env, OnFailure, PoolUnit, PressureKind};
use anabranch_shard::{ObjectHeader, ObjectName, ObjectSearch, Page, StoredChunk, Target};
use anabranch_types::{Counter, Holder, Monotonic, RecordMark, StreamUid};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::SetOnce;

/// The cached pages have this part of the request memory, and so have those in flight.
const MEMORY_DIVISOR: u64 = 8;
const BYTES_MIN: u64 = 4 << 20;
const BYTES_MAX: u64 = 256 << 20;
/// One stream leaves at least this part of the bytes in flight free. A larger first page counts as only that much.
const LEFT_DIVISOR: usize = 8;
/// A fetch counts as at least this much, which bounds the concurrent requests.
const FETCH_BYTES_MIN: usize = 256 << 10;
/// A cached page counts as at least this much, which bounds their number.
const PAGE_BYTES_MIN: usize = 64 << 10;
/// The excerpts may add this part of the cache's size.
const EXCERPTS_DIVISOR: usize = 3;
const EXCERPT_BYTES_MIN: usize = 4 << 10;
const HEADERS_MAX: usize = 4_096;
/// The fetches of one stream that run or wait. Further readers wait without one.
const FETCHES_MAX: usize = 1_024;
/// The weight of a replay's current page and the later ones in memory. It permits two requests ahead.
const WINDOW_WEIGHT_MAX: usize = 7 << 20;
const OBJECTS_AHEAD: usize = 2;
/// A page that a call needs is not evicted for this long, unless it has been read. Many readers would otherwise evict
/// each other's pages.
const RESERVED_FOR: Duration = Duration::from_secs(2);
const PAGE_IDLE_MAX: Duration = Duration::from_secs(10);
/// How long an idle page with unread records stays while its stream is read. A slow reader of many shards returns late.
const TURN_IDLE_MAX: Duration = Duration::from_secs(120);
const HEADER_IDLE_MAX: Duration = Duration::from_secs(120);
/// A failed fetch is not repeated for this long, and its callers get its fault.
const FAULT_KEPT_FOR: Duration = Duration::from_secs(1);
/// The pause between two checks for memory.
const PAUSE: Duration = Duration::from_millis(20);
/// A search, a page, and both again for an object that was replaced.
const FETCHES_PER_CALL_MAX: usize = 4;

/// A page of a replaced object can have other bounds, so both are part of the key.
type PageKey = (ObjectName, Counter, Counter);
type Outcome = Arc<SetOnce<Result<(), Fault>>>;

fn key_of(page: &Page) -> PageKey {
    (page.object, page.counters().start, page.counters().end)
}

fn cost_of(page: &Page) -> usize {
    page.list_bytes().max(PAGE_BYTES_MIN)
}

/// The number of the first pages whose sizes add up to at most `total_max`.
fn count_within(pages: &[Page], size: fn(&Page) -> usize, total_max: usize) -> usize {
    let mut total = 0;
    let excess = pages.iter().position(|page| {
        total += size(page);
        total > total_max
    });
    excess.unwrap_or(pages.len())
}

pub(crate) struct FetchedPage {
    pub page: Page,
    pub chunks: Vec<StoredChunk>,
    /// Where a reader continues after `chunks`. It is the page's end, except for [`Need::Record`].
    pub end: Counter,
    is_passed: AtomicBool,
    charge: Charge,
}

impl FetchedPage {
    fn new(page: Page, chunks: Vec<StoredChunk>, charge: Charge) -> Arc<Self> {
        Arc::new(FetchedPage { page, chunks, end: page.counters().end, is_passed: AtomicBool::new(false), charge })
    }

    /// Call it after taking the last record. The page is then among the first to be evicted.
    pub fn pass(&self) {
        self.is_passed.store(true, Ordering::Relaxed);
    }

    fn is_passed(&self) -> bool {
        self.is_passed.load(Ordering::Relaxed)
    }
}

/// What a caller needs of the page with its record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// Only its bounds. The result has no chunks.
    Bounds,
    Chunks,
    /// At least the chunk with the record.
    Record,
    /// Its chunks, if they are in memory.
    Cached,
    /// Its chunks, and this call reads about so many bytes from there on. Later calls will continue.
    Replay(usize),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum FetchKey {
    Search(ShardKey, Target),
    /// The first page of a run. A fault is only that page's.
    Page(PageKey),
}

struct Cached {
    fetched: Arc<FetchedPage>,
    used_at: Monotonic,
    is_read: bool,
    /// No call needed it when it was fetched.
    is_ahead: bool,
}

impl Cached {
    fn is_reserved(&self, now: Monotonic) -> bool {
        !self.is_read && !self.is_ahead && now < self.used_at + RESERVED_FOR
    }
}

/// The chunk that a read of one record has got. A consumer of old records keeps checking each shard's oldest one, and
/// whole pages for that would displace those of its replay.
struct Excerpt {
    target: Target,
    last: RecordMark,
    fetched: Arc<FetchedPage>,
    used_at: Monotonic,
}

impl Excerpt {
    fn has(&self, target: Target) -> bool {
        self.target.from <= target.from && self.target.at <= target.at && target.is_reached_by(self.last)
    }
}

#[derive(Default)]
struct Contents {
    /// With the time of their last use.
    headers: BTreeMap<ObjectName, (Arc<ObjectHeader>, Monotonic)>,
    pages: BTreeMap<PageKey, Cached>,
    excerpts: BTreeMap<PageKey, Excerpt>,
    fetches: BTreeMap<FetchKey, Outcome>,
    /// The pages of all running fetches, each with its cost and an outcome that is never a fault.
    loading: BTreeMap<PageKey, (usize, Outcome)>,
}

impl Contents {
    fn bytes_of(&self, is_counted: impl Fn(&Cached) -> bool) -> usize {
        self.pages.values().filter(|cached| is_counted(cached)).map(|cached| cost_of(&cached.fetched.page)).sum()
    }

    fn fetch_of(&self, page: &Page) -> Option<&Outcome> {
        let key = key_of(page);
        self.fetches.get(&FetchKey::Page(key)).or_else(|| self.loading.get(&key).map(|(_, ended)| ended))
    }

    fn lacks(&self, page: &Page) -> bool {
        !page.stored().is_empty() && !self.pages.contains_key(&key_of(page)) && self.fetch_of(page).is_none()
    }

    /// The pages from `first` on that one request can add. It leaves out those that have a local copy.
    fn lacking_run(&self, lookup: &Lookup, header: &ObjectHeader, first: Page) -> Vec<Page> {
        let is_wanted = |page: &Page| self.lacks(page) && page.counters().start <= lookup.last_released().counter;
        std::iter::once(first).chain(header.run_from(first).into_iter().skip(1).take_while(is_wanted)).collect()
    }

    /// The bytes that the reader of `page` may fetch before it needs them. It gets none until it has left its first
    /// page, because the readers of other shards may be about to start.
    fn spare_bytes(&self, page: &Page, bytes_max: usize) -> usize {
        let shard_of = |name: &ObjectName| (name.cluster, name.stream, name.shard);
        let own = shard_of(&page.object);
        let previous = self.pages.range(..key_of(page)).next_back();
        if !previous.is_some_and(|((name, _, end), _)| shard_of(name) == own && *end == page.counters().start) {
            return 0;
        }

        let needed = |fetched: &FetchedPage| if fetched.is_passed() { 0 } else { cost_of(&fetched.page) };
        let cached = self.pages.iter().map(|(key, cached)| (key, needed(&cached.fetched)));
        let mut by_shard = BTreeMap::<_, usize>::new();
        for ((name, ..), cost) in cached.chain(self.loading.iter().map(|(key, (cost, _))| (key, *cost))) {
            *by_shard.entry(shard_of(name)).or_default() += cost;
        }
        let free = bytes_max.saturating_sub(by_shard.values().sum());
        (bytes_max / by_shard.len()).saturating_sub(by_shard[&own]).min(free)
    }

    /// The page at which a reader has stopped goes last, because its next call needs it.
    fn evict_to(&mut self, bytes_max: usize, now: Monotonic) {
        let mut bytes = self.bytes_of(|_| true);
        while bytes > bytes_max {
            // In reverse, so that a run loses its last page first.
            let evictable = self.pages.values().rev().filter(|cached| !cached.is_reserved(now));
            let first = evictable.min_by_key(|cached| (!cached.fetched.is_passed(), cached.is_read, cached.used_at));
            let Some(page) = first.map(|cached| cached.fetched.page) else { return };
            self.pages.remove(&key_of(&page));
            bytes -= cost_of(&page);
        }
    }

    fn evict_idle(&mut self, now: Monotonic) {
        self.excerpts.retain(|_, excerpt| now < excerpt.used_at + PAGE_IDLE_MAX);
        let recent = self.pages.iter().filter(|(_, cached)| now < cached.used_at + PAGE_IDLE_MAX);
        let streams = BTreeSet::from_iter(recent.map(|((name, ..), _)| name.stream));
        self.pages.retain(|(name, ..), cached| {
            let awaits_turn = !cached.fetched.is_passed() && streams.contains(&name.stream);
            now < cached.used_at + if awaits_turn { TURN_IDLE_MAX } else { PAGE_IDLE_MAX }
        });
    }

    fn add_header(&mut self, header: ObjectHeader, now: Monotonic) {
        if self.headers.len() >= HEADERS_MAX
            && let Some(oldest) = self.headers.iter().min_by_key(|(_, (_, used_at))| *used_at).map(|(name, _)| *name)
        {
            self.headers.remove(&oldest);
        }
        self.headers.insert(header.name, (Arc::new(header), now));
    }
}

pub(super) struct Cache {
    objects: TierObjects,
    contents: Mutex<Contents>,
    bytes_max: usize,
    /// The fetches that run or wait.
    fetch_slots: Pool,
    /// The bytes of those that run.
    in_flight: Pool,
    memory: MemoryBudget,
    env: Env,
}

impl Cache {
    pub fn new(objects: TierObjects, memory: MemoryBudget, env: Env) -> Self {
        let bytes_max = (memory.usage().bytes_max / MEMORY_DIVISOR).clamp(BYTES_MIN, BYTES_MAX) as usize;
        let fetch_slots =
            Pool::new(Pool::capacity_for(FETCHES_MAX), env.pools.pressure("tier_fetches", PoolUnit::Slots));
        let in_flight = Pool::new(bytes_max, env.pools.pressure("tier_fetch_bytes", PoolUnit::Bytes));
        Cache { objects, contents: Mutex::default(), bytes_max, fetch_slots, in_flight, memory, env }
    }

    /// Frees what no reader uses.
    pub async fn run(&self) {
        loop {
            self.env.tick(super::ROUND).await;
            let now = self.env.clock.monotonic();
            let mut contents = self.contents.lock();
            contents.evict_idle(now);
            contents.headers.retain(|_, (_, used_at)| now < *used_at + HEADER_IDLE_MAX);
        }
    }

    /// Waits until more bytes may be in flight for `stream`. They count until the result is dropped.
    ///
    /// A stream that has none in flight does not wait for all that it wants, because the others' requests may hang.
    async fn admit(&self, stream: StreamUid, wanted: RangeInclusive<usize>) -> Share {
        let holder = Holder::Stream(stream);
        let mut bytes = *wanted.end();
        if self.in_flight.held_by(&holder) == 0 {
            let least = (*wanted.start()).min(self.bytes_max / LEFT_DIVISOR).max(FETCH_BYTES_MIN);
            let free = self.in_flight.free();
            if free < least {
                self.in_flight.note(PressureKind::Shortened);
            }
            bytes = bytes.min(least.max(free / 2));
        }
        self.in_flight.take(holder, None, bytes.clamp(FETCH_BYTES_MIN, self.bytes_max / 2)).await
    }

    /// The page with the record of `lookup`. `None` if it has not arrived within `wait`.
    pub async fn page(
        self: &Arc<Self>,
        lookup: &Lookup,
        need: Need,
        wait: Duration,
    ) -> Result<Option<Arc<FetchedPage>>, Fault> {
        let until = self.env.clock.monotonic() + wait;

        for _ in 0..=FETCHES_PER_CALL_MAX {
            let left = until.saturating_sub(self.env.clock.monotonic());
            match self.find_or_fetch(lookup, need) {
                Ok(fetched) => return Ok(Some(fetched)),
                Err(Some(outcome)) if left.is_zero() => return outcome.get().cloned().transpose().map(|_| None),
                Err(Some(outcome)) => match tokio::time::timeout(left, outcome.wait()).await {
                    Ok(outcome) => outcome.clone()?,
                    Err(_) => break,
                },
                Err(None) if left.is_zero() => break,
                Err(None) => self.env.sleep(left / FETCHES_PER_CALL_MAX as u32).await,
            }
        }
        Ok(None)
    }

    /// The error has the fetch to wait for, unless there are too many or the caller wants none.
    fn find_or_fetch(self: &Arc<Self>, lookup: &Lookup, need: Need) -> Result<Arc<FetchedPage>, Option<Outcome>> {
        let contents = &mut *self.contents.lock();
        let (header, page) = self.locate(contents, lookup, lookup.target)?;

        let found = if need == Need::Bounds || page.stored().is_empty() {
            Ok(FetchedPage::new(page, Vec::new(), self.memory.open()))
        } else if need == Need::Record
            && let Some(excerpt) = self.excerpt(contents, page, lookup.target)
        {
            Ok(excerpt)
        } else if let Some(cached) = contents.pages.get_mut(&key_of(&page)) {
            cached.used_at = self.env.clock.monotonic();
            cached.is_read = true;
            cached.fetched.is_passed.store(false, Ordering::Relaxed);
            Ok(Arc::clone(&cached.fetched))
        } else if need == Need::Cached || !contents.lacks(&page) {
            Err(contents.fetch_of(&page).cloned())
        } else if let Need::Replay(bytes) = need {
            let mut run = contents.lacking_run(lookup, &header, page);
            let needed = 1 + count_within(&run, Page::weight, bytes);
            run.truncate(needed.max(count_within(&run, cost_of, contents.spare_bytes(&page, self.bytes_max))));
            Err(self.fetch_run(contents, header, run, needed))
        } else {
            Err(self.fetch_run(contents, header, vec![page], 1))
        };

        if matches!(need, Need::Replay(_)) {
            self.fetch_ahead(contents, lookup, page);
        }
        found
    }

    /// Finds an excerpt, or copies it from a cached page if there is space.
    fn excerpt(&self, contents: &mut Contents, page: Page, target: Target) -> Option<Arc<FetchedPage>> {
        let used_at = self.env.clock.monotonic();
        if let Some(excerpt) = contents.excerpts.get_mut(&key_of(&page)).filter(|excerpt| excerpt.has(target)) {
            excerpt.used_at = used_at;
            return Some(Arc::clone(&excerpt.fetched));
        }

        let cached = contents.pages.get_mut(&key_of(&page))?;
        let mark = |chunk: &StoredChunk| RecordMark { counter: chunk.last(), arrival: chunk.arrival() };
        let chunk = cached.fetched.chunks.iter().find(|chunk| target.is_reached_by(mark(chunk)))?;
        let bytes = chunk.value().len().max(EXCERPT_BYTES_MIN);
        let used: usize = contents.excerpts.values().map(|excerpt| excerpt.fetched.charge.bytes()).sum();
        if used + bytes > self.bytes_max / EXCERPTS_DIVISOR {
            return None;
        }
        let charge = self.memory.charge(bytes).ok()?;
        let last = mark(chunk);
        let chunks = vec![StoredChunk::new(last.counter, last.arrival, Bytes::copy_from_slice(chunk.value())).ok()?];
        let fetched = Arc::new(FetchedPage { page, chunks, end: last.counter.next(), is_passed: false.into(), charge });
        contents.excerpts.insert(key_of(&page), Excerpt { target, last, fetched: Arc::clone(&fetched), used_at });
        cached.used_at = used_at;
        if !std::mem::replace(&mut cached.is_read, true) {
            cached.fetched.pass();
        }
        Some(fetched)
    }

    /// Finds a page by the cached headers, or starts a search.
    fn locate(
        self: &Arc<Self>,
        contents: &mut Contents,
        lookup: &Lookup,
        target: Target,
    ) -> Result<(Arc<ObjectHeader>, Page), Option<Outcome>> {
        let Lookup { key, row, .. } = lookup;
        let mut search = ObjectSearch::new(row, target).expect("the released records are uploaded");
        for (run, numbers) in row.runs().filter(|(_, numbers)| !numbers.is_empty()) {
            let names = self.objects.name(*key, row, numbers.start)..=self.objects.name(*key, row, numbers.end - 1);
            for (name, (header, used_at)) in contents.headers.range_mut(names) {
                if name.generation == run.generation && search.recall(header) {
                    *used_at = self.env.clock.monotonic();
                    return Ok((Arc::clone(header), header.page_of(target).expect("its last page reaches the target")));
                }
            }
        }

        let cache = Arc::clone(self);
        let key = *key;
        let row = row.clone();
        Err(self.start(contents, FetchKey::Search(key, target), async move {
            let _permit = cache.admit(key.stream, 0..=0).await;
            let keep = |header: &ObjectHeader| {
                cache.contents.lock().add_header(header.clone(), cache.env.clock.monotonic());
            };
            cache.objects.search(key, &row, &mut search, keep).await.map(drop)
        }))
    }

    /// Fetches only whole runs. Otherwise each page that a reader passes would cause a request for one more.
    fn fetch_ahead(self: &Arc<Self>, contents: &mut Contents, lookup: &Lookup, current: Page) {
        let mut spare = contents.spare_bytes(&current, self.bytes_max);
        let mut window = WINDOW_WEIGHT_MAX;
        let mut target = lookup.target;

        for _ in 0..=OBJECTS_AHEAD {
            let Ok((header, first)) = self.locate(contents, lookup, target) else { return };
            for page in header.pages().skip_while(|page| *page != first) {
                if contents.lacks(&page) {
                    let run = contents.lacking_run(lookup, &header, page);
                    let cost: usize = run.iter().map(cost_of).sum();
                    if cost > spare || count_within(&run, Page::weight, window) < run.len() {
                        return;
                    }
                    spare -= cost;
                    self.fetch_run(contents, Arc::clone(&header), run, 0);
                }

                window = window.saturating_sub(page.weight());
                target.from = page.counters().end;
                if spare == 0 || window == 0 || !target.is_reached_by(lookup.last_released()) {
                    return;
                }
            }
        }
    }

    /// A call waits for the first `needed` pages. The cache must lack all of `run`.
    fn fetch_run(
        self: &Arc<Self>,
        contents: &mut Contents,
        header: Arc<ObjectHeader>,
        run: Vec<Page>,
        needed: usize,
    ) -> Option<Outcome> {
        let cache = Arc::clone(self);
        let ended = Outcome::default();
        let loading = Vec::from_iter(run.iter().map(|page| (key_of(page), (cost_of(page), Arc::clone(&ended)))));
        let outcome = self.start(contents, FetchKey::Page(key_of(&run[0])), async move {
            let result = cache.load(&header, &run, needed).await;
            cache.contents.lock().loading.retain(|_, (_, other)| !Arc::ptr_eq(other, &ended));
            let _ = ended.set(Ok(()));
            result
        })?;
        contents.loading.extend(loading);
        Some(outcome)
    }

    /// Succeeds without some pages if memory is short, a later page is bad or the object was replaced. Their callers
    /// then start over.
    async fn load(&self, header: &ObjectHeader, run: &[Page], needed: usize) -> Result<(), Fault> {
        let now = || self.env.clock.monotonic();
        let permit = self.admit(header.name.stream, run[0].list_bytes()..=run.iter().map(Page::list_bytes).sum()).await;
        let run = &run[..count_within(run, Page::list_bytes, permit.amount()).max(1)];
        // Each reservation ends by itself.
        while self.contents.lock().bytes_of(|cached| cached.is_reserved(now())) >= self.bytes_max {
            self.env.sleep(PAUSE).await;
        }
        let charges = Vec::from_iter(run.iter().map_while(|page| self.memory.charge(page.list_bytes()).ok()));
        if charges.is_empty() {
            self.contents.lock().evict_to(0, now());
            self.env.sleep(PAUSE).await;
            return Ok(());
        }

        let loaded = self.objects.pages(header, run[..charges.len()].to_vec()).await?;
        let used_at = now();
        let mut contents = self.contents.lock();
        match loaded {
            PageRead::Intact(pages) => {
                for (nth, ((page, chunks), charge)) in pages.into_iter().zip(charges).enumerate() {
                    let fetched = FetchedPage::new(page, chunks, charge);
                    let cached = Cached { fetched, used_at, is_read: false, is_ahead: nth >= needed };
                    contents.pages.insert(key_of(&page), cached);
                }
                contents.evict_to(self.bytes_max, used_at);
            }
            PageRead::Replaced(replaced) => contents.add_header(replaced, used_at),
        }
        Ok(())
    }

    /// Starts `work`, unless the same fetch is running.
    fn start(
        self: &Arc<Self>,
        contents: &mut Contents,
        key: FetchKey,
        work: impl Future<Output = Result<(), Fault>> + Send + 'static,
    ) -> Option<Outcome> {
        if let Some(running) = contents.fetches.get(&key) {
            return Some(Arc::clone(running));
        }

        let (FetchKey::Search(ShardKey { stream, .. }, _) | FetchKey::Page((ObjectName { stream, .. }, ..))) = key;
        let mut slot = self.fetch_slots.open(Holder::Stream(stream), None);
        if !slot.try_grow_to(1) {
            self.fetch_slots.note(PressureKind::Shortened);
            return None;
        }

        let outcome = Outcome::default();
        contents.fetches.insert(key.clone(), Arc::clone(&outcome));
        let cache = Arc::clone(self);
        let own = Arc::clone(&outcome);
        self.env.tasks.spawn("tier_fetch", OnFailure::ShutDown, async move {
            let fetch = async {
                if let Err(fault) = work.await {
                    let _ = own.set(Err(fault));
                    cache.env.sleep(FAULT_KEPT_FOR).await;
                }
            };
            cache.env.tasks.until_stopped(fetch).await;
            // In this order, so that a woken caller that starts over gets a new fetch.
            cache.contents.lock().fetches.remove(&key);
            drop(slot);
            let _ = own.set(Ok(()));
        });
        Some(outcome)
    }
}

#[cfg(test)]
mod tests;
