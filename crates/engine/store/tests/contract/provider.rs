//! Replacing a store with a copy from another replica.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

use std::path::Path;
use std::sync::Arc;

use anabranch_store::{
    Batch, Family, RocksProvider, SharedOptions, SharedResources, StateDirs, Store, StoreOptions, StoreProvider,
};

fn provider(dir: &Path, name: &str) -> RocksProvider {
    let shared = Arc::new(SharedResources::new(&SharedOptions::default()).unwrap());
    RocksProvider::new(StateDirs::new(dir, name), StoreOptions::default(), shared)
}

fn put(store: &dyn Store, key: &str, value: &str) {
    let mut batch = Batch::new();
    batch.create_bucket(1);
    batch.put(Family::Meta, key.as_bytes(), value.as_bytes());
    batch.put(Family::Bucket(1), key.as_bytes(), value.as_bytes());
    store.write(batch).unwrap();
}

fn get(store: &dyn Store, key: &str) -> Option<String> {
    let text =
        |family| store.get(family, key.as_bytes()).unwrap().map(|value| String::from_utf8(value.to_vec()).unwrap());
    let (meta, bucket) = (text(Family::Meta), text(Family::Bucket(1)));
    assert_eq!(meta, bucket, "both column families are from the same point in time");
    meta
}

/// A copy of another store, in which `who` is "new".
fn copy(dir: &Path) -> std::path::PathBuf {
    let other = provider(dir, "other").open().unwrap();
    put(&*other, "who", "new");
    let copy = dir.join("copy");
    assert_eq!(other.checkpoint(&copy, b"who", &|| true).unwrap().unwrap(), "new", "it returns the row of the copy");
    copy
}

#[test]
fn a_committed_import_replaces_the_store_for_new_readers_and_restarts() {
    let temporary = tempfile::tempdir().unwrap();
    let copy = copy(temporary.path());
    let provider_before = provider(temporary.path(), "00001");
    let old = provider_before.open().unwrap();
    put(&*old, "who", "old");
    put(&*old, "only there", "old");
    let new = provider_before.import(&copy).unwrap();
    provider_before.commit().unwrap();
    assert_eq!((get(&*new, "who").as_deref(), get(&*new, "only there")), (Some("new"), None));

    // Existing readers still see the complete old store. Its files are deleted when it is dropped.
    assert_eq!(get(&*old, "only there").as_deref(), Some("old"));
    assert!(temporary.path().join("00001").exists());
    drop(old);
    assert!(!temporary.path().join("00001").exists());

    put(&*new, "since", "new");
    new.flush().unwrap();
    drop((new, provider_before));
    let after = provider(temporary.path(), "00001").open().unwrap();
    assert_eq!((get(&*after, "who").as_deref(), get(&*after, "since").as_deref()), (Some("new"), Some("new")));
    assert_eq!(get(&*after, "only there"), None);
}

#[test]
fn an_uncommitted_import_leaves_the_old_store() {
    let temporary = tempfile::tempdir().unwrap();
    let copy = copy(temporary.path());
    let provider_before = provider(temporary.path(), "00001");
    let old = provider_before.open().unwrap();
    put(&*old, "who", "old");
    old.flush().unwrap();
    let imported = provider_before.import(&copy).unwrap();
    assert_eq!(get(&*imported, "who").as_deref(), Some("new"));
    // Simulates a crash. The drop order does not matter.
    drop((imported, old, provider_before));
    let after = provider(temporary.path(), "00001").open().unwrap();
    assert_eq!(get(&*after, "who").as_deref(), Some("old"));
    assert!(!temporary.path().join("00001.1").exists(), "the uncommitted import is removed");
}

#[test]
fn a_checkpoint_returns_its_exact_row_during_concurrent_writes() {
    let temporary = tempfile::tempdir().unwrap();
    let store = provider(temporary.path(), "00001").open().unwrap();
    put(&*store, "number", "0");
    let writer = {
        let store = Arc::clone(&store);
        std::thread::spawn(move || (1..20_000).for_each(|number| put(&*store, "number", &number.to_string())))
    };
    for round in 0..5 {
        let dir = temporary.path().join(format!("copy {round}"));
        let reported = store.checkpoint(&dir, b"number", &|| true).unwrap().unwrap();
        let copy = provider(temporary.path(), &format!("copy {round}")).open().unwrap();
        assert_eq!(get(&*copy, "number").unwrap().as_bytes(), &reported[..]);
    }
    writer.join().unwrap();
}
