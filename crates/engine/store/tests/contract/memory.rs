//! How the disk store holds unflushed writes, and how it bounds their memory (D16).

use std::ops::ControlFlow;
use std::path::Path;

use anabranch_store::{Direction, Family, RocksStore, SharedOptions, SharedResources, Store, StoreOptions};
use bytes::Bytes;

use super::subject::{entries, write};

const BUDGET_BYTES: u64 = 4 << 20;
const VALUE_BYTES: usize = 64 << 10;

fn shared() -> SharedResources {
    SharedResources::new(&SharedOptions { memtable_bytes_max: BUDGET_BYTES as usize, ..SharedOptions::default() })
        .expect("shared resources")
}

fn open(dir: &Path, shared: &SharedResources) -> RocksStore {
    RocksStore::open(dir, &StoreOptions::default(), shared).expect("opens")
}

fn append(store: &RocksStore, key: u32, value: Bytes, pinned_bytes: usize) {
    write(store, |batch| {
        batch.create_bucket(1);
        batch.put_shared(Family::Bucket(1), &key.to_be_bytes(), value);
        batch.count_pinned(pinned_bytes);
    });
}

#[test]
fn a_shared_value_is_read_from_its_buffer_until_a_flush_releases_that() {
    let (temporary, shared) = (tempfile::tempdir().expect("temporary directory"), shared());
    let store = open(temporary.path(), &shared);
    let buffer = Bytes::from(vec![7; 2 << 20]);
    append(&store, 0, buffer.slice(..VALUE_BYTES), buffer.len() - VALUE_BYTES);
    assert!(shared.memtable_bytes() >= buffer.len() as u64, "the whole buffer counts");
    let mut found = Vec::new();
    let scanned = store.scan(Family::Bucket(1), &[], &[0xff], Direction::Ascending, &mut |_, value| {
        found.push(value.as_ptr());
        ControlFlow::Continue(())
    });
    assert_eq!(scanned.map(|()| found), Ok(vec![buffer.as_ptr()]));
    store.flush().expect("flush");
    assert!(buffer.is_unique());
    assert_eq!(shared.memtable_bytes(), 0);
    assert_eq!(entries(&store, Family::Bucket(1)), [(vec![0; 4], vec![7; VALUE_BYTES])]);
}

#[test]
fn a_large_store_flushes_itself_to_keep_the_budget_and_a_small_one_does_not() {
    let (temporary, shared) = (tempfile::tempdir().expect("temporary directory"), shared());
    let [large, small] = ["large", "small"].map(|name| open(&temporary.path().join(name), &shared));
    for key in 0..200 {
        let (may_stall, flushes) = (large.may_stall(), large.stats().flushes);
        append(&large, key, vec![7; VALUE_BYTES].into(), 0);
        assert!(may_stall || large.stats().flushes == flushes, "a stall is announced");
        append(&small, key, Bytes::from_static(b"small"), 0);
        assert!(shared.memtable_bytes() < BUDGET_BYTES + 2 * VALUE_BYTES as u64, "{}", shared.memtable_bytes());
    }
    assert_eq!((large.stats().flushes, small.stats().flushes), (3, 0));
    assert_eq!(entries(&large, Family::Bucket(1)).len(), 200);
    drop((large, small));
    assert_eq!(shared.memtable_bytes(), 0);
}
