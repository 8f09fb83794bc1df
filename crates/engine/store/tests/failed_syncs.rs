//! A store survives the failure of any one sync of a flush (I1).

#![allow(unsafe_code, reason = "the test replaces the C library's sync calls")]

use std::ffi::c_int;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};

use anabranch_store::{Batch, Family, RocksStore, SharedOptions, SharedResources, Store, StoreOptions};

const EIO: c_int = 5;

/// The number of syncs that succeed before one fails. It is negative afterwards.
static SYNCS_LEFT: AtomicI64 = AtomicI64::new(-1);

unsafe extern "C" {
    safe fn __errno_location() -> *mut c_int;
}

/// Syncs nothing. As after a real failure, the written bytes stay in the page cache.
#[unsafe(no_mangle)]
extern "C" fn fsync(_file: c_int) -> c_int {
    if SYNCS_LEFT.fetch_sub(1, Ordering::SeqCst) != 0 {
        return 0;
    }
    // SAFETY: the pointer is this thread's `errno`.
    unsafe { *__errno_location() = EIO };
    -1
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    fsync(file)
}

fn open(dir: &Path) -> RocksStore {
    let shared = SharedResources::new(&SharedOptions::default()).expect("shared resources");
    RocksStore::open(dir, &StoreOptions { ingest_from_bytes: 0, ..StoreOptions::default() }, &shared).expect("opens")
}

/// Sets a key of the metadata, of bucket 1 and of the new bucket `index` to `index`.
fn apply(store: &RocksStore, index: u8) {
    let mut batch = Batch::new();
    batch.create_bucket(index.into());
    for family in [Family::Meta, Family::Bucket(1), Family::Bucket(index.into())] {
        batch.put(family, b"key", &[index]);
    }
    store.write(batch).expect("write");
}

/// The index that all column families agree on.
fn applied(store: &RocksStore) -> u8 {
    let value = |family| store.get(family, b"key").expect("readable").expect("written")[0];
    let index = value(Family::Meta);
    assert_eq!(store.buckets(), (1..=index.into()).collect::<Vec<u32>>());
    assert_eq!([1, index.into()].map(Family::Bucket).map(value), [index, index]);
    index
}

#[test]
fn a_store_reopens_whole_after_any_sync_of_an_ingestion_has_failed() {
    let mut failed_flushes = 0;
    for syncs in 0.. {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let store = open(temporary.path());
        apply(&store, 1);
        store.flush().expect("flush");
        apply(&store, 2);
        SYNCS_LEFT.store(syncs, Ordering::SeqCst);
        let flushed = store.flush();
        let has_failed = SYNCS_LEFT.swap(-1, Ordering::SeqCst) < 0;
        assert_eq!(applied(&store), 2, "reads continue");
        drop(store);
        let found = applied(&open(temporary.path()));
        assert!(found == 2 || flushed.is_err(), "sync {syncs} failed, and the flush lost its writes");
        failed_flushes += usize::from(flushed.is_err());
        if !has_failed {
            break;
        }
    }
    assert!(failed_flushes >= 4, "the three files and the MANIFEST are synced, but {failed_flushes} flushes failed");
}
