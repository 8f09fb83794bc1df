//! Chooses the codec of the buckets' blocks: LZ4, or Zstandard once the owner allows it.
//!
//! Each block names its codec, so a bucket can mix both, and no file is converted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rocksdb::Options;

use super::RocksStore;
use super::held::{Column, Held};

/// Higher levels take longer and store about as much (docs/internals/adr/0031-compression.md).
const ZSTANDARD: [(&str, &str); 2] = [("compression", "kZSTD"), ("compression_opts", "{level=1}")];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Codec {
    /// That of the store's options, which every build can read.
    Initial,
    Zstandard,
}

impl Codec {
    /// A copy of a bucket's `options` that writes this codec.
    pub(super) fn applied_to(self, options: &Options) -> Options {
        let mut options = options.clone();
        if self == Codec::Initial {
            return options;
        }
        let settings = ZSTANDARD.map(|(name, value)| format!("{name}={value}")).join(";");
        options.get_options_from_string(settings).expect("the settings are valid")
    }
}

/// The codec for new files, which a node's stores share.
#[derive(Clone, Default)]
pub(super) struct CodecSwitch(Arc<AtomicBool>);

impl CodecSwitch {
    pub(super) fn allow_zstandard(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(super) fn current(&self) -> Codec {
        if self.0.load(Ordering::Relaxed) { Codec::Zstandard } else { Codec::Initial }
    }
}

impl RocksStore {
    /// Gives Zstandard to the buckets in `held` that were opened before it was allowed. Each change rewrites RocksDB's
    /// options file, so a bucket without writes keeps its setting.
    pub(super) fn update_codecs(&self, held: &Held) {
        if self.codec.current() == Codec::Initial {
            return;
        }
        for column in held.keys().filter(|column| matches!(column, Column::Bucket(_))) {
            let mut state = self.state.lock();
            let Some(family) = state.families.get_mut(column).filter(|family| family.codec == Codec::Initial) else {
                continue;
            };
            family.codec = Codec::Zstandard;
            let handle = family.handle(self);
            drop(state);

            if let Err(error) = self.db.set_options_cf(&handle, &ZSTANDARD) {
                tracing::warn!(dir = %self.dir().display(), %error, "cannot change the codec of a bucket; it may keep LZ4 until a restart");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::ledger::FamilyNumber;
    use super::*;
    use crate::{Batch, Family, Rewrite, SharedOptions, SharedResources, Store, StoreOptions};

    const FRAME_START: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
    const VALUE: [u8; 4_096] = [b'v'; 4_096];

    fn shared() -> SharedResources {
        SharedResources::new(&SharedOptions::default()).unwrap()
    }

    fn flush_record(store: &RocksStore, bucket: u32, key: u8) {
        let mut batch = Batch::new();
        batch.create_bucket(bucket);
        batch.put(Family::Bucket(bucket), &[key; 18], &VALUE);
        store.write(batch).unwrap();
        store.flush().unwrap();
    }

    fn compact(store: &RocksStore) {
        store
            .view(Family::Bucket(1), |family| store.db.compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>))
            .unwrap();
    }

    fn rewrite(store: &RocksStore) {
        let all = vec![0]..vec![0xff];
        let mut left = Some(Rewrite::new(1, vec![all], 1 << 20));
        while let Some(rewrite) = left {
            left = store.rewrite(rewrite).unwrap();
        }
    }

    fn bucket_files(store: &RocksStore) -> BTreeSet<String> {
        let files = store.db.live_files().unwrap().into_iter();
        files.filter(|file| FamilyNumber::from_name(&file.column_family_name).is_some()).map(|file| file.name).collect()
    }

    /// The codec of the file that `write` adds. Only its bytes show it, because RocksDB reads either.
    fn codec_written(store: &RocksStore, write: impl FnOnce(&RocksStore)) -> Codec {
        let before = bucket_files(store);
        write(store);
        let name = (&bucket_files(store) - &before).pop_first().expect("a new file");
        let bytes = std::fs::read(store.dir().join(name.trim_start_matches('/'))).unwrap();

        assert!(bytes.len() < VALUE.len(), "either codec compresses");
        assert!(bytes.windows(19).any(|name| name == b"anabranch.positions"), "the bucket keeps its other options");
        assert_eq!(store.get(Family::Bucket(1), &[1; 18]).unwrap().unwrap(), VALUE[..]);
        if bytes.windows(4).any(|start| start == FRAME_START) { Codec::Zstandard } else { Codec::Initial }
    }

    #[test]
    fn flushes_compactions_and_rewrites_use_zstandard_only_once_it_is_allowed() {
        for ingest_from_bytes in [0, u64::MAX] {
            let dir = tempfile::tempdir().unwrap();
            let shared = shared();
            let options = StoreOptions { ingest_from_bytes, ..StoreOptions::default() };
            let store = RocksStore::open(dir.path(), &options, &shared).unwrap();
            flush_record(&store, 1, 1);

            for (round, codec) in [(2, Codec::Initial), (3, Codec::Zstandard)] {
                assert_eq!(codec_written(&store, |store| flush_record(store, 1, round)), codec, "an existing bucket");
                assert_eq!(codec_written(&store, |store| flush_record(store, round.into(), 1)), codec, "a new bucket");
                assert_eq!(codec_written(&store, compact), codec);
                assert_eq!(codec_written(&store, rewrite), codec);
                shared.allow_zstandard();
            }
        }
    }

    #[test]
    fn a_copy_writes_the_codec_of_the_process_that_opens_it() {
        let dir = tempfile::tempdir().unwrap();
        let upgraded = shared();
        upgraded.allow_zstandard();
        let store = RocksStore::open(&dir.path().join("store"), &StoreOptions::default(), &upgraded).unwrap();
        flush_record(&store, 1, 1);
        store.checkpoint(&dir.path().join("copy"), b"row", &|| true).unwrap();

        for (key, shared, codec) in [(2, shared(), Codec::Initial), (3, upgraded, Codec::Zstandard)] {
            let copy = RocksStore::open(&dir.path().join("copy"), &StoreOptions::default(), &shared).unwrap();
            assert_eq!(codec_written(&copy, |copy| flush_record(copy, 1, key)), codec);
        }
    }
}
