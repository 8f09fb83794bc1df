//! No read waits for a sync. Here each sync waits for a read, so a read that did would never end.

#![allow(unsafe_code, reason = "the test replaces the C library's sync calls")]

use std::ffi::c_int;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::Duration;

use anabranch_store::{
    Batch, Direction, Family, Rewrite, RocksStore, SharedOptions, SharedResources, Store, StoreOptions,
};

/// Only ends a deadlock.
const GIVE_UP_AFTER: Duration = Duration::from_secs(20);

static STORE: OnceLock<Weak<RocksStore>> = OnceLock::new();
static READS: AtomicU32 = AtomicU32::new(0);
static FAILED_READS: AtomicU32 = AtomicU32::new(0);

#[unsafe(no_mangle)]
extern "C" fn fsync(_file: c_int) -> c_int {
    let Some(store) = STORE.get().and_then(Weak::upgrade) else { return 0 };
    let (done, result) = mpsc::channel();
    // A new thread has no cached view of the database, and needs RocksDB's mutex to get one.
    std::thread::spawn(move || {
        // Send first: closing the store waits for its compactions, and so for this sync.
        let _ = done.send(finds_first_record(&store));
    });
    let is_read = FAILED_READS.load(Ordering::SeqCst) == 0 && result.recv_timeout(GIVE_UP_AFTER) == Ok(true);
    if is_read { &READS } else { &FAILED_READS }.fetch_add(1, Ordering::SeqCst);
    0
}

#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    fsync(file)
}

fn key(series: u8, position: u8) -> [u8; 18] {
    let mut key = [0; 18];
    key[3] = series;
    key[11] = position;
    key
}

fn finds_first_record(store: &RocksStore) -> bool {
    let mut is_found = false;
    let scanned = store.scan(Family::Bucket(1), &key(0, 0), &key(1, 0), Direction::Ascending, &mut |found, _| {
        is_found = found == key(0, 0);
        ControlFlow::Break(())
    });
    scanned.is_ok() && is_found && store.get(Family::Meta, b"applied").is_ok() && store.stats().buckets > 0
}

#[test]
fn reads_finish_during_each_sync_of_a_flush_a_new_bucket_an_expiry_a_rewrite_and_a_fork() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let shared = SharedResources::new(&SharedOptions::default()).expect("shared resources");
    let store = RocksStore::open(&temporary.path().join("store"), &StoreOptions::default(), &shared);
    let store = Arc::new(store.expect("opens"));
    let flush = |position: u8, change: &dyn Fn(&mut Batch)| {
        let mut batch = Batch::new();
        change(&mut batch);
        batch.put(Family::Bucket(1), &key(0, position), b"record");
        batch.put(Family::Meta, b"applied", &[position]);
        store.write(batch).and_then(|()| store.flush()).expect("flushed");
    };
    let check = |step: &str| {
        assert_eq!(FAILED_READS.load(Ordering::SeqCst), 0, "during {step}");
        assert!(READS.swap(0, Ordering::SeqCst) > 0, "{step} has syncs");
    };
    flush(0, &|batch| batch.create_bucket(1));
    STORE.set(Arc::downgrade(&store)).expect("set once");

    flush(1, &|_| {});
    check("a flush");
    flush(2, &|batch| batch.create_bucket(2));
    check("a new bucket");
    flush(3, &|batch| batch.drop_bucket(2));
    flush(4, &|batch| batch.create_bucket(3));
    check("an expiry");
    let all = vec![0]..vec![1];
    assert!(store.rewrite(Rewrite::new(1, vec![all], 1 << 20)).expect("rewritten").is_none());
    check("a rewrite");
    store.fork(&temporary.path().join("copy")).expect("copied");
    check("a fork");
    // Close the store before the process exits, although a compaction's sync may still be reading it.
    while Arc::strong_count(&store) > 1 {
        std::thread::yield_now();
    }
}
