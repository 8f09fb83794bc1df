//! Data keys in the clear, for as long as they are remembered.
//!
//! Asking their keeper costs a look at a disk or a call, so an answer holds for minutes: a master key that
//! is taken away is missed within [`KEY_TTL`], as with AWS. A refusal holds for a moment, so that a stream
//! whose key is gone does not keep the keeper busy.

use super::record_format::{Encryptor, RECORDS_MAX};
use anabranch_catalog::StreamKey;
use anabranch_kms::{DataKey, Kms, KmsError};
use anabranch_runtime::{Env, Random};
use anabranch_types::{DataKeyId, StreamUid};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// How long a data key is used before its keeper is asked again. Source: AWS KMS guide, how Kinesis
/// caches data keys.
const KEY_TTL: Duration = Duration::from_secs(300);
/// How long a refusal is passed on.
const ERROR_TTL: Duration = Duration::from_secs(1);
/// How long a data key is used on while its keeper is asked again, and when that does not answer: longer than a
/// keeper may take, since whoever asks waits for it.
const STALE_KEY_TTL: Duration = Duration::from_secs(10);
/// What is forgotten is looked for once so many more are remembered.
const SWEEP_THRESHOLD_MIN: usize = 64;

/// The data keys that this node has asked for lately.
#[derive(Default)]
pub(crate) struct DataKeys(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    entries: HashMap<(StreamUid, DataKeyId), CacheEntry>,
    /// How many there may be before the old ones are looked for.
    sweep_at: usize,
}

struct CacheEntry {
    key: Result<Arc<PlaintextKey>, KmsError>,
    /// Time since node start.
    until: Duration,
}

/// A data key in the clear, and who seals with it here.
pub(crate) struct PlaintextKey {
    pub stream: StreamUid,
    pub id: DataKeyId,
    pub data_key: DataKey,
    /// Somebody on this node is replacing it.
    pub is_being_replaced: AtomicBool,
    numbering: Mutex<Numbering>,
}

/// A sealer, and the first number that it has not used.
struct Numbering {
    encryptor: Arc<Encryptor>,
    next: u32,
}

impl DataKeys {
    /// The data key in the clear.
    ///
    /// # Errors
    /// As its keeper refuses, at most a moment ago.
    pub async fn open(
        &self,
        kms: &dyn Kms,
        stream: StreamUid,
        key: &StreamKey,
        env: &Env,
    ) -> Result<Arc<PlaintextKey>, KmsError> {
        let cache_key = (stream, key.id);
        let stale = match self.0.lock().lookup(cache_key, env.clock.monotonic()) {
            Lookup::Hit(entry) => return entry,
            Lookup::Miss(stale) => stale,
        };
        let unwrapped = kms.unwrap_data_key(&key.wrapped, stream).await;
        // Only now: a refusal may take as long as it is passed on.
        let now = env.clock.monotonic();
        // Others may have asked at the same time and been answered.
        let stale = stale.or_else(|| self.0.lock().opened(cache_key));
        let (opened, until) = match (unwrapped, stale) {
            (Ok(data_key), _) => {
                (Ok(Arc::new(PlaintextKey::new(stream, key.id, data_key, &*env.random))), now + KEY_TTL)
            }
            // Nobody has taken the key away: a keeper that does not answer stops no stream.
            (Err(error @ KmsError::Unavailable { .. }), Some(open)) => {
                tracing::warn!(%stream, key = %key.id, %error, "key service unavailable: still using an expired cached data key");
                (Ok(open), now + STALE_KEY_TTL)
            }
            (Err(error), _) => {
                tracing::warn!(%stream, key = %key.id, %error, "cannot unwrap a data key: reads and writes that need it fail");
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
    /// Its keeper is to be asked, by whoever gets this; with the key as it was known last.
    Miss(Option<Arc<PlaintextKey>>),
}

impl Cache {
    /// Where a key was known, one asks, and the others go on with it meanwhile. Where none was, each asks for itself:
    /// which is rare.
    fn lookup(&mut self, cache_key: (StreamUid, DataKeyId), now: Duration) -> Lookup {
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

    /// The key, if it was opened and not refused since.
    fn opened(&self, cache_key: (StreamUid, DataKeyId)) -> Option<Arc<PlaintextKey>> {
        self.entries.get(&cache_key)?.key.as_ref().ok().map(Arc::clone)
    }

    fn insert(&mut self, cache_key: (StreamUid, DataKeyId), entry: CacheEntry, now: Duration) {
        if self.entries.len() > self.sweep_at.max(SWEEP_THRESHOLD_MIN) {
            self.entries.retain(|_, entry| now < entry.until);
            self.sweep_at = 2 * self.entries.len();
        }
        self.entries.insert(cache_key, entry);
    }
}

impl PlaintextKey {
    fn new(stream: StreamUid, id: DataKeyId, data_key: DataKey, random: &dyn Random) -> Self {
        let encryptor = Arc::new(Encryptor::new(&data_key, id, stream, random));
        let numbering = Mutex::new(Numbering { encryptor, next: 0 });
        PlaintextKey { stream, id, data_key, is_being_replaced: AtomicBool::new(false), numbering }
    }

    /// A sealer, and the first of `count` numbers that nobody else uses with it.
    pub fn take_numbers(&self, count: u32, random: &dyn Random) -> (Arc<Encryptor>, u32) {
        let mut numbering = self.numbering.lock();
        if numbering.next > RECORDS_MAX - count {
            let encryptor = Arc::new(Encryptor::new(&self.data_key, self.id, self.stream, random));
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
    use anabranch_types::{KmsKeyId, Timestamp, WrappedKey};
    use futures::future::{BoxFuture, pending};
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Does not answer for a second, but for the first `successes` calls.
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
        StreamKey { id: DataKeyId(1), wrapped, created: Timestamp::EPOCH }
    }

    impl Kms for SlowKms {
        fn make_data_key<'a>(&'a self, _: &'a KmsKeyId, _: StreamUid) -> BoxFuture<'a, Result<WrappedKey, KmsError>> {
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
    async fn a_refusal_that_took_a_second_is_passed_on_for_another_one() {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let (keys, kms, key) = (DataKeys::default(), SlowKms::new(&env, 0), wrapped());
        for _ in 0..2 {
            assert!(keys.open(&kms, StreamUid(1), &key, &env).await.is_err());
        }
        assert_eq!(kms.calls.load(Ordering::Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_that_one_caller_was_given_is_not_forgotten_when_another_hears_nothing() {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let (keys, kms, key) = (DataKeys::default(), SlowKms::new(&env, 1), wrapped());
        let open = || keys.open(&kms, StreamUid(1), &key, &env);
        let (first, second) = tokio::join!(open(), open());
        assert!(first.is_ok() && second.is_ok() && open().await.is_ok());
        assert_eq!(kms.calls.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn no_number_comes_twice_with_one_sealer() {
        let random = SeededRandom::new(1);
        let key = PlaintextKey::new(StreamUid(1), DataKeyId(1), DataKey::new([1; 32]), &random);
        let (first, from) = key.take_numbers(500, &random);
        let (second, next) = key.take_numbers(RECORDS_MAX - 500, &random);
        assert!(Arc::ptr_eq(&first, &second));
        assert_eq!((from, next), (0, 500));
        let (third, from) = key.take_numbers(1, &random);
        assert!(!Arc::ptr_eq(&first, &third));
        assert_eq!((from, key.take_numbers(1, &random).1), (0, 1));
    }
}
