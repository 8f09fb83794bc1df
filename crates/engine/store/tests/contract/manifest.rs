//! A corrupt MANIFEST costs no entry: opening deletes nothing, and the SST files alone restore the store (D8).

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anabranch_store::{Family, Rewrite, RocksProvider, RocksStore, StateDirs, Store, StoreOptions, Witness};
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::subject::{copy_files, entries, finish, shared, write};

type Content = Vec<Vec<(Vec<u8>, Vec<u8>)>>;

/// A log that is purged through this round.
struct Purged(u8);

impl Witness for Purged {
    fn key(&self) -> &[u8] {
        b"applied"
    }

    fn confirm(&self, position: Option<&[u8]>, _: bool) -> Result<(), String> {
        if position == Some(&[self.0]) { Ok(()) } else { Err("it is behind".to_owned()) }
    }
}

fn options() -> StoreOptions {
    StoreOptions { ingest_from_bytes: 4 << 10, ..StoreOptions::default() }
}

fn provider(parent: &Path, name: &str) -> RocksProvider {
    RocksProvider::new(StateDirs::new(parent, name), options(), Arc::new(shared()))
}

fn content(store: &dyn Store) -> Content {
    store.buckets().into_iter().map(Family::Bucket).chain([Family::Meta]).map(|of| entries(store, of)).collect()
}

/// Flushes both by ingestion and through the memtables, and ends with a rewrite.
fn fill(dir: &Path, rounds: u8, random: &mut TestRng) -> Content {
    let store = RocksStore::open(dir, &options(), &shared()).expect("opens");
    for round in 1..=rounds {
        let [put, deleted, from, size] = random.next_u32().to_le_bytes().map(|byte| byte % 8);
        write(&store, |batch| {
            for bucket in [1, 2] {
                batch.create_bucket(bucket);
                batch.put(Family::Bucket(bucket), &[round], &vec![round; usize::from(size) << 9]);
            }
            batch.delete(Family::Meta, &[deleted]);
            batch.delete_range(Family::Meta, &[from], &[from + 2]);
            batch.put(Family::Meta, &[put], &[round]);
            batch.put(Family::Meta, b"applied", &[round]);
        });
        store.flush().expect("flush");
    }
    let keep = vec![2]..vec![9];
    finish(&store, Rewrite::new(1, vec![keep], 1)).expect("rewritten");
    content(&store)
}

fn tables(dir: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(dir).expect("readable").map(|file| file.expect("readable").path());
    paths.filter(|path| path.extension() == Some("sst".as_ref())).collect()
}

fn manifest(dir: &Path) -> PathBuf {
    dir.join(fs::read_to_string(dir.join("CURRENT")).expect("readable").trim())
}

#[test]
fn a_flip_in_the_length_of_any_manifest_record_deletes_no_needed_file() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let original = temporary.path().join("original");
    let expected = fill(&original, 3, &mut TestRng::deterministic_rng(RngAlgorithm::XorShift));
    let intact = fs::read(manifest(&original)).expect("readable");
    let mut start = 0;
    let mut rejections = 0;
    while start < intact.len() {
        let dir = temporary.path().join(start.to_string());
        copy_files(&original, &dir);
        let mut corrupt = intact.clone();
        corrupt[start + 5] ^= 0x40;
        fs::write(manifest(&dir), corrupt).expect("written");
        let before = tables(&dir);
        match provider(temporary.path(), &start.to_string()).open_confirmed(&Purged(3)) {
            Ok(store) => assert_eq!(content(&*store), expected, "record at {start}"),
            Err(error) => {
                assert!(error.is_corruption(), "record at {start}: {error}");
                assert_eq!(tables(&dir), before, "record at {start}");
                rejections += 1;
            }
        }
        start += 7 + usize::from(u16::from_le_bytes([intact[start + 4], intact[start + 5]]));
    }
    assert!(rejections > 10, "{rejections}");
}

#[test]
fn a_lost_pointer_file_does_not_delete_the_newer_directory() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let random = &mut TestRng::deterministic_rng(RngAlgorithm::XorShift);
    fill(&temporary.path().join("00001"), 2, random);
    fill(&temporary.path().join("00001.1"), 3, random);
    assert!(provider(temporary.path(), "00001").open_confirmed(&Purged(3)).is_err());
    assert!(temporary.path().join("00001.1").exists());
}

#[test]
fn the_sst_files_alone_restore_every_entry_and_every_deletion() {
    let random = &mut TestRng::deterministic_rng(RngAlgorithm::XorShift);
    for rounds in [2, 3, 7, 10, 15] {
        let temporary = tempfile::tempdir().expect("temporary directory");
        let dir = temporary.path().join("store");
        let expected = fill(&dir, rounds, random);
        fs::remove_file(manifest(&dir)).expect("removed");
        fs::write(dir.join("999999.sst"), "torn").expect("written");
        let before = tables(&dir);
        let scratch = temporary.path().join("scratch");
        let (store, left_out) = RocksStore::open_rebuilt(&dir, &scratch, &options(), &shared()).expect("rebuilt");
        assert_eq!(content(&store), expected, "{rounds} rounds");
        assert_eq!(store.get(Family::Meta, b"applied"), Ok(Some(vec![rounds].into())));
        assert!(left_out.last().is_some_and(|file| file.contains("999999.sst")), "{left_out:?}");
        assert_eq!(tables(&dir), before);
    }
}
