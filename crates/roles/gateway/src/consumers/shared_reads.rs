//! Lets the readers that need the same records find each other.
//!
//! No reader waits for another's client. Any of them drives a shared read, and each keeps its own position.

use crate::gateway::Gateway;
use anabranch_api::EncodedEvent;
use anabranch_cluster::{NodeError, ReadReply, ReadRequest, ShardKey};
use anabranch_types::{Chunks, Counter, InvalidChunk, MapVersion, Monotonic};
use futures::FutureExt;
use futures::future::{BoxFuture, WeakShared};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// How long a reply serves the readers that were still sending their previous event.
const FRESH_FOR: Duration = Duration::from_millis(100);
/// A stalled reader keeps its place's reply in memory, so a larger one serves only the readers that await it.
const KEPT_BYTES_MAX: usize = 128 << 10;

pub(super) type Read = BoxFuture<'static, Result<Page, NodeError>>;
type Places = BTreeMap<(ShardKey, Counter), Weak<Place>>;

/// A reply that several readers may have.
#[derive(Clone)]
pub(crate) struct Page {
    pub reply: ReadReply,
    pub read_at: Monotonic,
    expanded: Arc<OnceLock<Result<Chunks, InvalidChunk>>>,
    encoded: Arc<EncodedEvent>,
}

impl Page {
    pub fn new(reply: ReadReply, read_at: Monotonic) -> Self {
        Page { reply, read_at, expanded: Arc::default(), encoded: Arc::default() }
    }

    /// If other readers have the page, expands its records once for all, and also returns their common messages.
    pub fn into_parts(self) -> Result<(ReadReply, Option<Arc<EncodedEvent>>), InvalidChunk> {
        let Page { reply, expanded, encoded, .. } = self;
        let is_shared = Arc::strong_count(&expanded) > 1 || expanded.get().is_some();
        if !is_shared || reply.records.is_empty() {
            return Ok((reply, None));
        }
        let records = expanded.get_or_init(|| reply.records.clone().expand()).clone()?;
        Ok((ReadReply { records, ..reply }, Some(encoded)))
    }
}

/// The places at which a gateway has readers. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct SharedReads(Arc<Mutex<Places>>);

impl SharedReads {
    /// The place of the readers that need the shard's records from `counter` on. Their positions may be higher and may
    /// differ, because a position also passes the counters of other shards.
    pub(super) fn place(&self, shard: ShardKey, counter: Counter) -> Arc<Place> {
        let key = (shard, counter);
        let mut places = self.0.lock();
        if let Some(place) = places.get(&key).and_then(Weak::upgrade) {
            return place;
        }
        let place = Arc::new(Place { all: self.clone(), key, offer: Mutex::default() });
        places.insert(key, Arc::downgrade(&place));
        place
    }
}

/// Holds at most one reply, until its last reader has left.
pub(super) struct Place {
    all: SharedReads,
    key: (ShardKey, Counter),
    offer: Mutex<Option<Offer>>,
}

#[derive(Clone)]
struct Offer {
    /// Two subscriptions of one consumer never share, because one has taken over from the other.
    consumer: Option<MapVersion>,
    /// The view in which the read began. A later one may have a trim.
    version: MapVersion,
    progress: Progress,
}

#[derive(Clone)]
enum Progress {
    /// Weak, so that the read is cancelled with the last reader that awaits it.
    Running(WeakShared<Read>),
    Finished(Page),
}

impl Place {
    /// Runs `read`, and lets the other readers join it.
    pub async fn offer(&self, gateway: &Gateway, request: &ReadRequest, read: Read) -> Result<Page, NodeError> {
        let consumer = consumer_of(request);
        let version = gateway.view.load().map.version();
        let read = read.shared();
        *self.offer.lock() =
            read.downgrade().map(|read| Offer { consumer, version, progress: Progress::Running(read) });

        let page = read.await?;
        let is_small = (1..=KEPT_BYTES_MAX).contains(&page.reply.records.plain_bytes());
        if is_small && !gateway.options.memory.of(request.holder()).is_short() {
            let progress = Progress::Finished(page.clone());
            *self.offer.lock() = Some(Offer { consumer, version, progress });
        }
        Ok(page)
    }

    /// The reply to another reader's read, if it has records and is a valid reply to `request`.
    pub async fn join(&self, gateway: &Gateway, request: &ReadRequest) -> Option<Page> {
        let offer = self.offer.lock().clone()?;
        if offer.consumer.is_some() && offer.consumer == consumer_of(request) {
            return None;
        }
        let page = match offer.progress {
            Progress::Running(read) => read.upgrade()?.await.ok()?,
            Progress::Finished(page) => page,
        };
        let is_fresh = gateway.env.clock.monotonic() < page.read_at + FRESH_FOR
            && offer.version == gateway.view.load().map.version();

        let ReadReply { records, trimmed, .. } = &page.reply;
        let fits = records.len() <= request.records_max && records.counted_bytes() <= request.bytes_max;
        let follows = trimmed.is_none() && records.first()?.counter >= request.from;
        (is_fresh && fits && follows).then_some(page)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut places = self.all.0.lock();
        // A new place may already have the key.
        if places.get(&self.key).is_some_and(|place| place.strong_count() == 0) {
            places.remove(&self.key);
        }
    }
}

fn consumer_of(request: &ReadRequest) -> Option<MapVersion> {
    request.subscription.map(|read| read.consumer)
}
