//! Fetches headers and pages for a node's readers, and keeps them in memory for a few seconds.
//!
//! Each fetch is a task that outlives its callers. Otherwise a store that is slower than their timeout would never
//! deliver. A fetch uses no scan permit, so it cannot delay a local read.

use super::lookup::Lookup;
use super::objects::{Fault, TierObjects};
use anabranch_cluster::ShardKey;
use anabranch_runtime::{Charge, Env, MemoryBudget, OnFailure};
use anabranch_shard::{ObjectHeader, ObjectName, ObjectSearch, Page, StoredChunk, Target};
use anabranch_types::{Counter, StreamUid};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SetOnce};

/// The cached pages have this part of the request memory, and so have those in flight.
const MEMORY_DIVISOR: u64 = 8;
const BYTES_MIN: u64 = 4 << 20;
const BYTES_MAX: u64 = 256 << 20;
/// A stream has this part of the bytes in flight. Requests that hang for its objects then leave room for other streams.
const SHARE_DIVISOR: usize = 2;
/// A fetch counts as at least this much, which bounds the concurrent requests.
const FETCH_BYTES_MIN: usize = 256 << 10;
/// A cached page counts as at least this much, which bounds their number.
const PAGE_BYTES_MIN: usize = 64 << 10;
const HEADERS_MAX: usize = 4_096;
/// The fetches that run or wait. Further readers wait without one.
const FETCHES_MAX: usize = 1_024;
const PAGES_AHEAD: usize = 2;
/// A page is not evicted for this long, unless it has been read. Many readers would otherwise evict each other's pages.
const RESERVED_FOR: Duration = Duration::from_secs(2);
const PAGE_IDLE_MAX: Duration = Duration::from_secs(10);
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

pub(crate) struct FetchedPage {
    pub page: Page,
    pub chunks: Vec<StoredChunk>,
    _charge: Charge,
}

/// What a caller needs of the page with its record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// Only its bounds. The result has no chunks.
    Bounds,
    Chunks,
    /// The next pages are fetched too.
    Replay,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum FetchKey {
    Search(ShardKey, Target),
    /// With its cost.
    Page(PageKey, usize),
}

struct Cached {
    fetched: Arc<FetchedPage>,
    /// Monotonic time.
    used_at: Duration,
    is_read: bool,
    /// A reader has continued with the next page.
    is_passed: bool,
}

impl Cached {
    fn is_reserved(&self, now: Duration) -> bool {
        !self.is_read && now < self.used_at + RESERVED_FOR
    }
}

#[derive(Default)]
struct Contents {
    /// With the monotonic time of their last use.
    headers: BTreeMap<ObjectName, (Arc<ObjectHeader>, Duration)>,
    pages: BTreeMap<PageKey, Cached>,
    fetches: BTreeMap<FetchKey, Outcome>,
    /// Each stream's part of the bytes in flight.
    shares: BTreeMap<StreamUid, Arc<Semaphore>>,
}

impl Contents {
    fn bytes_of(&self, is_counted: impl Fn(&Cached) -> bool) -> usize {
        self.pages.values().filter(|cached| is_counted(cached)).map(|cached| cost_of(&cached.fetched.page)).sum()
    }

    fn evict_to(&mut self, bytes_max: usize, now: Duration) {
        while self.bytes_of(|_| true) > bytes_max {
            let evictable = self.pages.iter().filter(|(_, cached)| !cached.is_reserved(now));
            let oldest = evictable.min_by_key(|(_, cached)| (!cached.is_passed, cached.used_at)).map(|(key, _)| *key);
            let Some(key) = oldest else { return };
            self.pages.remove(&key);
        }
    }

    fn add_header(&mut self, header: ObjectHeader, now: Duration) {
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
    /// One permit per byte in flight.
    in_flight: Semaphore,
    memory: MemoryBudget,
    env: Env,
}

impl Cache {
    pub fn new(objects: TierObjects, memory: MemoryBudget, env: Env) -> Self {
        let bytes_max = (memory.usage().bytes_max / MEMORY_DIVISOR).clamp(BYTES_MIN, BYTES_MAX) as usize;
        Cache { objects, contents: Mutex::default(), bytes_max, in_flight: Semaphore::new(bytes_max), memory, env }
    }

    /// Frees what no reader uses.
    pub async fn run(&self) {
        loop {
            self.env.tick(super::ROUND).await;
            let now = self.env.clock.monotonic();
            let mut contents = self.contents.lock();
            contents.pages.retain(|_, cached| now < cached.used_at + PAGE_IDLE_MAX);
            contents.headers.retain(|_, (_, used_at)| now < *used_at + HEADER_IDLE_MAX);
            contents.shares.retain(|_, share| Arc::strong_count(share) > 1);
        }
    }

    /// Waits until `bytes` more may be in flight for `stream`. They count until the result is dropped.
    async fn admit(&self, stream: StreamUid, bytes: usize) -> impl Sized {
        let share_bytes = self.bytes_max / SHARE_DIVISOR;
        let new = || Arc::new(Semaphore::new(share_bytes));
        let share = Arc::clone(self.contents.lock().shares.entry(stream).or_insert_with(new));
        let own = share.acquire_many_owned(bytes.clamp(FETCH_BYTES_MIN, share_bytes) as u32).await;
        (own, self.in_flight.acquire_many(bytes.clamp(FETCH_BYTES_MIN, self.bytes_max) as u32).await)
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

    /// The error has the fetch to wait for, unless there are too many.
    fn find_or_fetch(self: &Arc<Self>, lookup: &Lookup, need: Need) -> Result<Arc<FetchedPage>, Option<Outcome>> {
        let contents = &mut *self.contents.lock();
        let (header, page) = self.locate(contents, lookup, lookup.target)?;
        let found = if need == Need::Bounds || page.stored().is_empty() {
            Ok(Arc::new(FetchedPage { page, chunks: Vec::new(), _charge: self.memory.open() }))
        } else if let Some(cached) = contents.pages.get_mut(&key_of(&page)) {
            cached.used_at = self.env.clock.monotonic();
            cached.is_read = true;
            Ok(Arc::clone(&cached.fetched))
        } else {
            Err(self.fetch_page(contents, header, page))
        };
        if need == Need::Replay {
            if let Some(((name, _, end), cached)) = contents.pages.range_mut(..key_of(&page)).next_back() {
                let is_own = (name.stream, name.shard) == (page.object.stream, page.object.shard);
                cached.is_passed |= is_own && *end == page.counters().start;
            }
            self.fetch_ahead(contents, lookup, page);
        }
        found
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
        let (cache, key, row) = (Arc::clone(self), *key, row.clone());
        Err(self.start(contents, FetchKey::Search(key, target), async move {
            let _permit = cache.admit(key.stream, 0).await;
            let keep = |header: &ObjectHeader| {
                cache.contents.lock().add_header(header.clone(), cache.env.clock.monotonic());
            };
            cache.objects.search(key, &row, &mut search, keep).await.map(drop)
        }))
    }

    /// Uses only the memory that no other reader needs.
    fn fetch_ahead(self: &Arc<Self>, contents: &mut Contents, lookup: &Lookup, mut page: Page) {
        for _ in 0..PAGES_AHEAD {
            let target = Target { from: page.counters().end, ..lookup.target };
            if !lookup.row.released.is_some_and(|last| target.is_reached_by(last)) {
                return;
            }
            let Ok((header, next)) = self.locate(contents, lookup, target) else { return };
            page = next;
            let cost = |key: &FetchKey| if let FetchKey::Page(_, bytes) = key { *bytes } else { 0 };
            let needed =
                contents.bytes_of(|cached| !cached.is_passed) + contents.fetches.keys().map(cost).sum::<usize>();
            let is_wanted = !page.stored().is_empty() && !contents.pages.contains_key(&key_of(&page));
            if is_wanted && needed + cost_of(&page) <= self.bytes_max {
                self.fetch_page(contents, header, page);
            }
        }
    }

    fn fetch_page(self: &Arc<Self>, contents: &mut Contents, header: Arc<ObjectHeader>, page: Page) -> Option<Outcome> {
        let cache = Arc::clone(self);
        let key = FetchKey::Page(key_of(&page), cost_of(&page));
        self.start(contents, key, async move { cache.load(&header, page).await })
    }

    /// Succeeds without the page if memory is short or the object was replaced. The caller then starts over.
    async fn load(&self, header: &ObjectHeader, page: Page) -> Result<(), Fault> {
        let now = || self.env.clock.monotonic();
        let _permit = self.admit(page.object.stream, page.list_bytes()).await;
        // Each reservation ends by itself.
        while self.contents.lock().bytes_of(|cached| cached.is_reserved(now())) >= self.bytes_max {
            self.env.sleep(PAUSE).await;
        }
        let Ok(charge) = self.memory.charge(page.list_bytes()) else {
            self.contents.lock().evict_to(0, now());
            self.env.sleep(PAUSE).await;
            return Ok(());
        };
        let loaded = self.objects.page(header, page).await?;
        let mut contents = self.contents.lock();
        match loaded {
            Ok(chunks) => {
                let fetched = Arc::new(FetchedPage { page, chunks, _charge: charge });
                let cached = Cached { fetched, used_at: now(), is_read: false, is_passed: false };
                contents.pages.insert(key_of(&page), cached);
                contents.evict_to(self.bytes_max, now());
            }
            Err(replaced) => contents.add_header(replaced, now()),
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
        if contents.fetches.len() >= FETCHES_MAX || contents.fetches.contains_key(&key) {
            return contents.fetches.get(&key).cloned();
        }
        let outcome = Outcome::default();
        contents.fetches.insert(key.clone(), Arc::clone(&outcome));
        let (cache, own) = (Arc::clone(self), Arc::clone(&outcome));
        self.env.tasks.spawn("tier_fetch", OnFailure::ShutDown, async move {
            let fetch = async {
                if let Err(fault) = work.await {
                    let _ = own.set(Err(fault));
                    cache.env.sleep(FAULT_KEPT_FOR).await;
                }
            };
            cache.env.tasks.stopping().run_until_cancelled(fetch).await;
            // In this order, so that a woken caller that starts over gets a new fetch.
            cache.contents.lock().fetches.remove(&key);
            let _ = own.set(Ok(()));
        });
        Some(outcome)
    }
}
