//! A store survives the failure of any sync of a flush or a rewrite (I1).

#![allow(unsafe_code, reason = "the test replaces the C library's sync and link calls")]

use std::ffi::{c_char, c_int};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use anabranch_store::{
    Batch, Family, Rewrite, RocksStore, SharedOptions, SharedResources, Store, StoreError, StoreOptions,
};

const EIO: c_int = 5;

/// The number of syncs that succeed before one fails. It is negative afterwards.
static SYNCS_LEFT: AtomicI64 = AtomicI64::new(-1);
/// Whether the later syncs fail too.
static PERSISTS: AtomicBool = AtomicBool::new(false);
static LINKS_FAIL: AtomicBool = AtomicBool::new(false);
static HAS_LINK_FAILED: AtomicBool = AtomicBool::new(false);

unsafe extern "C" {
    safe fn __errno_location() -> *mut c_int;
    fn link(from: *const c_char, to: *const c_char) -> c_int;
}

/// Syncs nothing. As after a real failure, the written bytes stay in the page cache.
#[unsafe(no_mangle)]
extern "C" fn fsync(_file: c_int) -> c_int {
    let left = SYNCS_LEFT.fetch_sub(1, Ordering::SeqCst);
    if left == 0 || (left < 0 && PERSISTS.load(Ordering::SeqCst)) { fail() } else { 0 }
}

/// The standard library creates the spare links with this call. RocksDB uses `link`.
#[unsafe(no_mangle)]
unsafe extern "C" fn linkat(_: c_int, from: *const c_char, _: c_int, to: *const c_char, _: c_int) -> c_int {
    if LINKS_FAIL.load(Ordering::SeqCst) {
        HAS_LINK_FAILED.store(true, Ordering::SeqCst);
        return fail();
    }
    // SAFETY: the caller passes two valid paths.
    unsafe { link(from, to) }
}

fn fail() -> c_int {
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

/// Runs `work` on a store with batch 2 unflushed, once for each of its syncs. That sync fails, and in a second round so
/// do all later ones. Returns how often `work` has failed.
fn fail_each_sync(work: impl Fn(&RocksStore) -> Result<(), StoreError>) -> usize {
    let mut failures = 0;
    for persists in [false, true] {
        for syncs in 0.. {
            let temporary = tempfile::tempdir().expect("temporary directory");
            let store = open(temporary.path());
            apply(&store, 1);
            store.flush().expect("flush");
            apply(&store, 2);
            SYNCS_LEFT.store(syncs, Ordering::SeqCst);
            PERSISTS.store(persists, Ordering::SeqCst);
            let done = work(&store);
            assert_eq!(applied(&store), 2, "reads continue");
            drop(store);
            PERSISTS.store(false, Ordering::SeqCst);
            let has_failed = SYNCS_LEFT.swap(-1, Ordering::SeqCst) < 0;
            let found = applied(&open(temporary.path()));
            assert!(found == 2 || done.is_err(), "sync {syncs} failed, and flushed writes are lost");
            failures += usize::from(done.is_err());
            if !has_failed {
                break;
            }
        }
    }
    failures
}

fn only_a_failed_flush_logs_warnings_of_rocksdb() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let log = tempfile::NamedTempFile::new().expect("temporary file");
    tracing_subscriber::fmt().with_writer(log.reopen().expect("opens")).init();
    let logged = || std::fs::read_to_string(&log).expect("readable");
    let store = open(temporary.path());
    apply(&store, 1);
    store.flush().expect("flush");
    assert_eq!(logged(), "");

    apply(&store, 2);
    SYNCS_LEFT.store(0, Ordering::SeqCst);
    store.flush().expect_err("the MANIFEST's sync fails");
    assert!(logged().contains("RocksDB reports a problem") && logged().contains("Input/output error"), "{}", logged());
    assert!(!temporary.path().join("LOG").exists());
}

/// One test, because the failures apply to the whole process.
#[test]
fn a_store_reopens_whole_after_any_sync_of_a_flush_or_a_rewrite_has_failed() {
    only_a_failed_flush_logs_warnings_of_rocksdb();

    let failures = fail_each_sync(RocksStore::flush);
    assert!(failures >= 8, "the three files and the MANIFEST are synced, but {failures} flushes failed");

    let keep = Vec::new()..vec![0xff];
    assert!(fail_each_sync(|store| store.rewrite(Rewrite::new(1, vec![keep.clone()], 1 << 20)).map(drop)) > failures);

    // As on a full disk, the spare links cannot be created either.
    fail_each_sync(|store| {
        LINKS_FAIL.store(true, Ordering::SeqCst);
        let flushed = store.flush();
        LINKS_FAIL.store(false, Ordering::SeqCst);
        flushed
    });
    assert!(HAS_LINK_FAILED.load(Ordering::SeqCst));
}
