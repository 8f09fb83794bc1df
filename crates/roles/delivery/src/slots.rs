//! Shares a node's memory between its channels, so that a hanging bucket holds only a small part of it.

use crate::limits::{CONNECTION_BYTES, MEMORY_BYTES, READING_BYTES, STEPS_AT_ONCE, STEPS_PER_BUCKET};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio::sync::{Semaphore, SemaphorePermit};

const OPEN: &str = "the semaphore is never closed";

/// The permits of all channels on this node.
pub(crate) struct Slots {
    memory_bytes: Semaphore,
    /// For the steps that channels take in addition to their first.
    extra_steps: Semaphore,
    costly_read: Semaphore,
    buckets: Mutex<BTreeMap<[String; 2], Weak<BucketSlots>>>,
}

/// The permits of the channels that have the same buckets for records and for dead letters.
struct BucketSlots {
    steps: Semaphore,
    costly_step: Semaphore,
}

pub(crate) struct ChannelSlots {
    node: Arc<Slots>,
    bucket: Arc<BucketSlots>,
    first_step: Semaphore,
}

/// The share of a step that holds records.
pub(crate) struct Reservation<'a> {
    bytes: SemaphorePermit<'a>,
    costly_read: Option<SemaphorePermit<'a>>,
}

impl Slots {
    pub fn new() -> Self {
        Slots {
            memory_bytes: Semaphore::new(MEMORY_BYTES as usize),
            extra_steps: Semaphore::new(STEPS_AT_ONCE - 1),
            costly_read: Semaphore::new(1),
            buckets: Mutex::default(),
        }
    }

    pub fn for_channel(self: &Arc<Self>, bucket_names: [String; 2]) -> ChannelSlots {
        let mut buckets = self.buckets.lock();
        buckets.retain(|_, bucket| bucket.strong_count() > 0);
        let new = || Arc::new(BucketSlots { steps: Semaphore::new(STEPS_PER_BUCKET), costly_step: Semaphore::new(1) });
        let bucket = buckets.get(&bucket_names).and_then(Weak::upgrade).unwrap_or_else(new);
        buckets.insert(bucket_names, Arc::downgrade(&bucket));
        ChannelSlots { node: Arc::clone(self), bucket, first_step: Semaphore::new(1) }
    }
}

impl ChannelSlots {
    /// Runs `step` once its channel and its buckets have a free slot.
    pub async fn run<T>(&self, is_costly: bool, step: impl Future<Output = T>) -> T {
        let _costly = if is_costly { Some(self.bucket.costly_step.acquire().await) } else { None };
        let _of_channel = tokio::select! {
            biased;
            permit = self.first_step.acquire() => permit,
            permit = self.node.extra_steps.acquire() => permit,
        };
        let _of_bucket = self.bucket.steps.acquire().await;
        step.await
    }

    /// Waits for the memory to read a range.
    pub async fn reserve(&self, is_costly: bool) -> Reservation<'_> {
        let costly_read = if is_costly { Some(self.node.costly_read.acquire().await.expect(OPEN)) } else { None };
        Reservation { bytes: self.node.memory_bytes.acquire_many(READING_BYTES).await.expect(OPEN), costly_read }
    }
}

impl Reservation<'_> {
    /// Releases everything that the upload of `object_bytes` does not need.
    pub fn shrink_to(&mut self, object_bytes: usize) {
        self.costly_read = None;
        drop(self.bytes.split(self.bytes.num_permits().saturating_sub(object_bytes + CONNECTION_BYTES)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::OBJECT_BYTES;
    use futures::FutureExt;
    use std::cell::Cell;

    /// Hangs all uploads of a channel to each of `buckets`. Returns their bytes, and whether bucket 0 still gets a step.
    fn hang(buckets: impl IntoIterator<Item = usize>, object_bytes: usize) -> (usize, bool) {
        let slots = Arc::new(Slots::new());
        let channel_to = |bucket: usize| slots.for_channel([bucket.to_string(), bucket.to_string()]);
        let channels: Vec<_> = buckets.into_iter().map(channel_to).collect();
        let held = Cell::new(0);
        let mut steps = Vec::new();
        for channel in channels.iter().flat_map(|channel| [channel; STEPS_AT_ONCE]) {
            let mut step = Box::pin(channel.run(false, async {
                let mut reservation = channel.reserve(false).await;
                reservation.shrink_to(object_bytes);
                held.set(held.get() + object_bytes);
                std::future::pending::<()>().await;
            }));
            assert!(step.as_mut().now_or_never().is_none());
            steps.push(step);
        }
        let healthy = channel_to(0);
        (held.get(), healthy.run(true, healthy.reserve(true)).now_or_never().is_some())
    }

    #[test]
    fn hanging_uploads_leave_memory_for_other_channels() {
        assert_eq!(hang([0], OBJECT_BYTES), (4 * OBJECT_BYTES, true));
        assert_eq!(hang([1, 2].repeat(100), OBJECT_BYTES), (10 * OBJECT_BYTES, true));
        assert_eq!(hang(1..=7, OBJECT_BYTES), (10 * OBJECT_BYTES, true));
        assert_eq!(hang(1..=500, 1000), (503_000, true));
    }

    #[test]
    fn the_uploads_to_a_hundred_buckets_fit_in_the_memory_of_delivery() {
        assert!(hang(1..=100, OBJECT_BYTES).0 as u64 <= MEMORY_BYTES);
    }
}
