//! A crash at any step of a flush leaves what a [`MemoryStore`] has after the same crash.

use std::fs;
use std::ops::ControlFlow;
use std::path::PathBuf;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::{Batch, Direction, Family, MemoryStore, SharedOptions, SharedResources, Store, StoreOptions};

type Content = Vec<(Family, Vec<(Vec<u8>, Vec<u8>)>)>;
/// The kind of an operation, a column family, and two keys or values.
type Operation = (u8, u32, u8, u8);

fn open(dir: &Path) -> RocksStore {
    let shared = SharedResources::new(&SharedOptions::default()).unwrap();
    RocksStore::open(dir, &StoreOptions { ingest_from_bytes: 0, ..StoreOptions::default() }, &shared).unwrap()
}

fn content(store: &dyn Store) -> Content {
    let read = |family| {
        let mut entries = Vec::new();
        let visit = &mut |key: &[u8], value: &[u8]| {
            entries.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        store.scan(family, &[], &[0xff], Direction::Ascending, visit).unwrap();
        (family, entries)
    };
    store.buckets().into_iter().map(Family::Bucket).chain([Family::Meta]).map(read).collect()
}

fn batch(index: u8, operations: &[Operation]) -> Batch {
    let mut batch = Batch::new();
    for &(kind, number, a, b) in operations {
        let family = if number == 0 { Family::Meta } else { Family::Bucket(number) };
        batch.create_bucket(number.max(1));
        match kind {
            0 => batch.drop_bucket(number),
            1 => batch.delete(family, &[a]),
            2 => batch.delete_range(family, &[a], &[b]),
            _ => batch.put_shared(family, &[a], vec![b; 100].into()),
        }
    }
    batch.put(Family::Meta, b"applied", &[index]);
    batch
}

/// Copies the files as a kill would leave them. No compaction may change them meanwhile.
fn image(store: &RocksStore, to: PathBuf) -> PathBuf {
    fs::create_dir(&to).unwrap();
    for file in fs::read_dir(store.dir()).unwrap().map(Result::unwrap) {
        // RocksDB deletes its empty WAL files in the background.
        let _ = fs::copy(file.path(), to.join(file.file_name()));
    }
    to
}

fn manifest(dir: &Path) -> PathBuf {
    dir.join(fs::read_to_string(dir.join("CURRENT")).unwrap().trim())
}

fn crash_at_each_step(history: &[Vec<Operation>], torn_percent: u64) {
    let temporary = tempfile::tempdir().unwrap();
    let store = open(&temporary.path().join("store"));
    let model = MemoryStore::new();
    // Buckets get too few files for a compaction.
    for column in [Column::Meta, Column::Ledger] {
        store.db.set_options_cf(&store.handle(column), &[("disable_auto_compactions", "true")]).unwrap();
    }
    let batches: Vec<Batch> = history.iter().zip(0..).map(|(operations, index)| batch(index, operations)).collect();
    let write = |index: usize| {
        store.write(batches[index].clone()).and_then(|()| model.write(batches[index].clone())).unwrap();
        assert_eq!(content(&store), content(&model), "after batch {index}");
    };
    let crash = |step: &str| image(&store, temporary.path().join(step));
    write(0);
    store.flush().and_then(|()| model.flush()).unwrap();
    write(1);
    let before = content(&model.crash());
    let after = content(&model);

    // Writes continue between the steps, and belong to the next flush.
    let flushing = store.flushing.lock();
    let selection = store.select();
    write(2);
    store.create_buckets(&selection, &flushing).unwrap();
    let mut crashes = vec![(crash("created"), &before)];
    let files = Ingestion::write(&store.db, &selection.held, PageCache::Evict, &mut drop).unwrap();
    crashes.push((crash("written"), &before));
    let mut linked = PathBuf::new();
    files
        .commit(|| {
            write(3);
            linked = crash("linked");
        })
        .unwrap();
    let torn = crash("torn");
    let [from, to] = [&linked, &torn].map(|dir| fs::metadata(manifest(dir)).unwrap().len());
    let file = fs::File::options().write(true).open(manifest(&torn)).unwrap();
    file.set_len(from + (to - from) * torn_percent / 100).unwrap();
    // The MANIFEST's sync has failed, and RocksDB has removed its links.
    let unsynced = crash("unsynced");
    for spare in fs::read_dir(&linked).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap()) {
        if let Some(name) = spare.strip_prefix("rewrite-").filter(|name| name.contains('.')) {
            fs::rename(unsynced.join(name), unsynced.join(&spare)).unwrap();
        }
    }
    crashes.extend([(linked, &before), (torn, &before), (unsynced, &after), (crash("committed"), &after)]);
    write(4);
    store.finish(selection).unwrap();
    crashes.push((crash("finished"), &after));
    drop(flushing);
    write(5);

    for (dir, expected) in crashes {
        let reopened = open(&dir);
        assert_eq!(&content(&reopened), expected, "{dir:?}");
        let applied = reopened.get(Family::Meta, b"applied").unwrap().unwrap()[0];
        batches[usize::from(applied) + 1..].iter().for_each(|batch| reopened.write(batch.clone()).unwrap());
        reopened.flush().unwrap();
        assert_eq!(content(&reopened), content(&model), "{dir:?} after the replay");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn a_crash_at_any_step_of_an_ingestion_keeps_all_of_it_or_nothing(
        history in prop::collection::vec(prop::collection::vec((0..8_u8, 0..4_u32, 0..8_u8, 0..8_u8), 0..12), 6),
        torn_percent in 0..100_u64,
    ) {
        crash_at_each_step(&history, torn_percent);
    }
}

#[test]
fn a_flush_that_cannot_write_its_files_loses_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let store = open(temporary.path());
    store.write(batch(0, &[(3, 1, 0, 0)])).and_then(|()| store.flush()).unwrap();
    let flushed = content(&store);
    store.write(batch(1, &[(3, 1, 1, 1)])).unwrap();
    let written = content(&store);
    // The metadata's file is complete when that of the bucket fails.
    let obstacle = temporary.path().join("rewrite-f0000000000000001");
    fs::create_dir(&obstacle).unwrap();
    store.flush().expect_err("a directory has the file's name");
    assert_eq!(content(&store), written);
    assert!(store.stats().failed && store.unflushed_bytes() > 0);
    assert!(!temporary.path().join("rewrite-meta").exists());
    drop(store);
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(content(&open(temporary.path())), flushed);
}
