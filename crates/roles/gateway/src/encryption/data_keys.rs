//! Caches plaintext data keys.
//!
//! Unwrapping a key costs a disk read or a remote call, so keys are cached for minutes. As in AWS, revoking a master
//! key takes effect within [`KEY_TTL`]. Errors are cached briefly, so that a stream with a missing key does not
//! overload the key service.

use super::record_format::{Encryptor, RECORDS_MAX};
use anabranch_catalog::StreamKey;
use anabranch_kms::{DataKey, Kms, KmsError};
use anabranch_runtime::{Env, Random};
use anabranch_types::{DataKeyId, Monotonic, StreamUid, Timestamp};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// Source: AWS KMS guide, how Kinesis caches data keys.
const KEY_TTL: Duration = Duration::from_secs(300);
/// How long an error of the key service is cached.
const ERROR_TTL: Duration = Duration::from_secs(1);
/// How long an expired key stays in use during a refresh, or after the key service was unavailable. It exceeds the key
/// service's timeout, because the refreshing caller waits that long.
const STALE_KEY_TTL: Duration = Duration::from_secs(10);
/// Expired entries are not swept while the cache is this small.
const SWEEP_THRESHOLD_MIN: usize = 64;

/// The data keys that this node used recently.
#[derive(Default)]
pub(crate) struct DataKeys(Mutex<Cache>);

/// Includes the key's creation time, because a restored stream can have the uid of a deleted one.
type CacheKey = (StreamUid, DataKeyId, Timestamp);

#[derive(Default)]
struct Cache {
    entries: HashMap<CacheKey, CacheEntry>,
    /// The size at which expired entries are next swept.
    sweep_at: usize,
}

struct CacheEntry {
    key: Result<Arc<PlaintextKey>, KmsError>,
    until: Monotonic,
}

/// An unwrapped data key and its current encryptor.
pub(crate) struct PlaintextKey {
    pub stream: StreamUid,
    /// [`StreamKey::bound_to`].
    pub bound_to: StreamUid,
    pub id: DataKeyId,
    pub data_key: DataKey,
    /// Whether this node has started to rotate the key.
    pub is_being_replaced: AtomicBool,
    numbering: Mutex<Numbering>,
}

/// An encryptor and its first unused record number.
struct Numbering {
    encryptor: Arc<Encryptor>,
    next: u32,
}

impl DataKeys {
    /// Returns the unwrapped data key.
    ///
    /// # Errors
    /// The key service's error, which may be cached.
    pub async fn open(
        &self,
        kms: &dyn Kms,
        stream: StreamUid,
        key: &StreamKey,
        env: &Env,
    ) -> Result<Arc<PlaintextKey>, KmsError> {
        let cache_key = (stream, key.id, key.created);
        let stale = match self.0.lock().lookup(cache_key, env.clock.monotonic()) {
            Lookup::Hit(entry) => return entry,
            Lookup::Miss(stale) => stale,
        };
        let unwrapped = kms.unwrap_data_key(&key.wrapped, key.bound_to(stream)).await;
        // Read the clock after the call, which may have taken longer than `ERROR_TTL`.
        let now = env.clock.monotonic();
        // A concurrent call may have succeeded.
        let stale = stale.or_else(|| self.0.lock().opened(cache_key));
        let (opened, until) = match (unwrapped, stale) {
            (Ok(data_key), _) => (Ok(Arc::new(PlaintextKey::new(stream, key, data_key, &*env.random))), now + KEY_TTL),
            // The key was not revoked, so an unavailable key service must not stop the stream.
            (Err(error @ KmsError::Unavailable { .. }), Some(open)) => {
                tracing::warn!(%stream, key = %key.id, %error, "key service unavailable: using a stale data key");
                (Ok(open), now + STALE_KEY_TTL)
            }
            (Err(error), _) => {
                tracing::warn!(%stream, key = %key.id, %error, "cannot unwrap a data key: calls that need it fail");
                (Err(error), now + ERROR_TTL)
            }
        };
        self.0.lock().insert(cache_key, CacheEntry { key: opened.clone(), until }, now);
        opened
    }
}

/// What is known of a data key.
enum Lookup {
    Hit(Result<Arc<PlaintextKey>, KmsError>),
    /// The caller must query the key service. Holds the expired key, if there is one.
    Miss(Option<Arc<PlaintextKey>>),
}

impl Cache {
    /// One caller refreshes an expired key while the others keep using it. With no cached key, which is rare, every
    /// caller queries the key service.
    fn lookup(&mut self, cache_key: CacheKey, now: Monotonic) -> Lookup {
        let Some(entry) = self.entries.get_mut(&cache_key) else { return Lookup::Miss(None) };
        if now < entry.until {
            return Lookup::Hit(entry.key.clone());
        }
        let stale = entry.key.as_ref().ok().map(Arc::clone);
        if stale.is_some() {
            entry.until = now + STALE_KEY_TTL;
        }
        Lookup::Miss(stale)
    }

    /// The cached key, even if it has expired.
    fn opened(&self, cache_key: CacheKey) -> Option<Arc<PlaintextKey>> {
        self.entries.get(&cache_key)?.key.as_ref().ok().map(Arc::clone)
    }

    fn insert(&mut self, cache_key: CacheKey, entry: CacheEntry, now: Monotonic) {
        if self.entries.len() > self.sweep_at.max(SWEEP_THRESHOLD_MIN) {
            self.entries.retain(|_, entry| now < entry.until);
            self.sweep_at = 2 * self.entries.len();
        }
        self.entries.insert(cache_key, entry);
    }
}

impl PlaintextKey {
    fn new(stream: StreamUid, key: &StreamKey, data_key: DataKey, random: &dyn Random) -> Self {
        let id = key.id;
        let bound_to = key.bound_to(stream);
        let encryptor = Arc::new(Encryptor::new(&data_key, id, bound_to, random));
        let numbering = Mutex::new(Numbering { encryptor, next: 0 });
        PlaintextKey { stream, bound_to, id, data_key, is_being_replaced: AtomicBool::new(false), numbering }
    }

    /// Reserves `count` record numbers. Returns the encryptor that they belong to, and the first number.
    pub fn take_numbers(&self, count: u32, random: &dyn Random) -> (Arc<Encryptor>, u32) {
        let mut numbering = self.numbering.lock();
        if numbering.next > RECORDS_MAX - count {
            let encryptor = Arc::new(Encryptor::new(&self.data_key, self.id, self.bound_to, random));
            *numbering = Numbering { encryptor, next: 0 };
        }
        let first = numbering.next;
        numbering.next += count;
        (Arc::clone(&numbering.encryptor), first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::SeededRandom;
    use anabranch_types::{KmsKeyId, WrappedKey};
    use futures::future::{BoxFuture, pending};
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Succeeds for the first `successes` calls. Later calls time out after a second.
    #[derive(Debug)]
    struct SlowKms {
        env: Env,
        successes: u32,
        calls: AtomicU32,
    }

    impl SlowKms {
        fn new(env: &Env, successes: u32) -> Self {
            SlowKms { env: env.clone(), successes, calls: AtomicU32::new(0) }
        }
    }

    fn wrapped() -> StreamKey {
        let wrapped = WrappedKey { master: KmsKeyId::new("m-1").expect("valid"), bytes: Vec::new() };
        StreamKey { id: DataKeyId(1), wrapped, created: Timestamp::EPOCH, origin: None }
    }

    impl Kms for SlowKms {
        fn generate_data_key<'a>(
            &'a self,
            _: &'a KmsKeyId,
            _: StreamUid,
        ) -> BoxFuture<'a, Result<WrappedKey, KmsError>> {
            Box::pin(pending())
        }

        fn unwrap_data_key<'a>(&'a self, _: &'a WrappedKey, _: StreamUid) -> BoxFuture<'a, Result<DataKey, KmsError>> {
            Box::pin(async move {
                if self.calls.fetch_add(1, Ordering::Relaxed) < self.successes {
                    self.env.sleep(Duration::from_millis(1)).await;
                    return Ok(DataKey::new([1; 32]));
                }
                self.env.sleep(Duration::from_secs(1)).await;
                Err(KmsError::Unavailable { reason: "a mount hangs".to_owned() })
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_error_is_cached_from_when_it_arrives() {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let (keys, kms, key) = (DataKeys::default(), SlowKms::new(&env, 0), wrapped());
        for _ in 0..2 {
            assert!(keys.open(&kms, StreamUid(1), &key, &env).await.is_err());
        }
        assert_eq!(kms.calls.load(Ordering::Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_concurrent_timeout_does_not_evict_a_cached_key() {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let (keys, kms, key) = (DataKeys::default(), SlowKms::new(&env, 1), wrapped());
        let open = || keys.open(&kms, StreamUid(1), &key, &env);
        let (first, second) = tokio::join!(open(), open());
        assert!(first.is_ok() && second.is_ok() && open().await.is_ok());
        assert_eq!(kms.calls.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn an_encryptor_never_reuses_a_record_number() {
        let random = SeededRandom::new(1);
        let key = PlaintextKey::new(StreamUid(1), &wrapped(), DataKey::new([1; 32]), &random);
        let (first, from) = key.take_numbers(500, &random);
        let (second, next) = key.take_numbers(RECORDS_MAX - 500, &random);
        assert!(Arc::ptr_eq(&first, &second));
        assert_eq!((from, next), (0, 500));
        let (third, from) = key.take_numbers(1, &random);
        assert!(!Arc::ptr_eq(&first, &third));
        assert_eq!((from, key.take_numbers(1, &random).1), (0, 1));
    }
}
