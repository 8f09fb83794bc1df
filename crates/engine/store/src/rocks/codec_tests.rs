//! The codec of the buckets' blocks.

use std::collections::BTreeSet;

use super::RocksStore;
use super::ledger::FamilyNumber;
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
    store.view(Family::Bucket(1), |family| store.db.compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>)).unwrap();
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

/// Whether the file that `write` adds has Zstandard. Only its bytes show it, because RocksDB also reads LZ4.
fn writes_zstandard(store: &RocksStore, write: impl FnOnce(&RocksStore)) -> bool {
    let before = bucket_files(store);
    write(store);
    let name = (&bucket_files(store) - &before).pop_first().expect("a new file");
    let bytes = std::fs::read(store.dir().join(name.trim_start_matches('/'))).unwrap();

    assert!(bytes.len() < VALUE.len(), "it is compressed");
    assert!(bytes.windows(19).any(|name| name == b"anabranch.positions"), "the bucket keeps its other options");
    assert_eq!(store.get(Family::Bucket(1), &[1; 18]).unwrap().unwrap(), VALUE[..]);
    bytes.windows(4).any(|start| start == FRAME_START)
}

#[test]
fn flushes_compactions_and_rewrites_use_zstandard() {
    for ingest_from_bytes in [0, u64::MAX] {
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions { ingest_from_bytes, ..StoreOptions::default() };
        let store = RocksStore::open(dir.path(), &options, &shared()).unwrap();
        assert!(writes_zstandard(&store, |store| flush_record(store, 1, 1)), "a new bucket");
        assert!(writes_zstandard(&store, |store| flush_record(store, 1, 2)), "an existing bucket");
        assert!(writes_zstandard(&store, compact));
        assert!(writes_zstandard(&store, rewrite));
    }
}
