use std::path::Path;

use rocksdb::WaitForCompactOptions;
use tempfile::TempDir;

use super::*;
use crate::{Batch, Rewrite, SharedOptions, SharedResources, Store, StoreOptions};

const SERIES: [u8; 3] = [1, 2, 3];

/// A bucket whose entries each fill a block.
struct Bucket {
    store: RocksStore,
    dir: TempDir,
}

fn key(series: u8, number: u16) -> Vec<u8> {
    [&[series][..], &number.to_be_bytes()].concat()
}

fn mark(series: u8, number: u16) -> String {
    format!("<entry {number} of {series}>")
}

/// Flips a bit of the entry's value in its file. A second call restores it.
fn flip(dir: &Path, series: u8, number: u16) {
    let mark = mark(series, number);
    let paths = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    for path in paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst")) {
        // A compaction of the ledger may have removed the file.
        let mut content = std::fs::read(&path).unwrap_or_default();
        if let Some(at) = content.windows(mark.len()).position(|window| window == mark.as_bytes()) {
            content[at + 100] ^= 1;
            return std::fs::write(&path, content).unwrap();
        }
    }
    panic!("no file holds {mark}");
}

impl Bucket {
    /// A flush of three or more numbers is ingested, and a smaller one goes through the memtables.
    fn new() -> Self {
        let (dir, shared) = (tempfile::tempdir().unwrap(), SharedResources::new(&SharedOptions::default()).unwrap());
        let options = StoreOptions {
            compress: false,
            compaction_reserve_bytes: 0,
            ingest_from_bytes: 256 << 10,
            ..StoreOptions::default()
        };
        Bucket { store: RocksStore::open(dir.path(), &options, &shared).unwrap(), dir }
    }

    fn put(&self, numbers: Range<u16>) {
        let mut batch = Batch::new();
        batch.create_bucket(1);
        for (series, number) in SERIES.into_iter().flat_map(|series| numbers.clone().map(move |at| (series, at))) {
            let mut value = mark(series, number).into_bytes();
            value.resize(34 << 10, b'.');
            batch.put(Family::Bucket(1), &key(series, number), &value);
        }
        self.store.write(batch).unwrap();
    }

    fn flush(&self, numbers: Range<u16>) {
        self.put(numbers);
        self.store.flush().unwrap();
    }

    /// The numbers of the entries from `from` on, with `None` for each gap.
    fn scan_with(&self, series: u8, from: u16, mut on_gap: impl FnMut()) -> Vec<Option<u16>> {
        let (mut found, keys) = (Vec::new(), key(series, 0)..key(series, u16::MAX));
        let scanned = self.store.scan_intact(1, &keys, &key(series, from), &mut |item| {
            match item {
                Found::Entry { key, value } => {
                    let number = u16::from_be_bytes([key[1], key[2]]);
                    assert!(value.starts_with(mark(series, number).as_bytes()));
                    found.push(Some(number));
                }
                Found::Gap if found.last() == Some(&None) => {}
                Found::Gap => {
                    found.push(None);
                    on_gap();
                }
            }
            ControlFlow::Continue(())
        });
        scanned.map(|()| found).unwrap()
    }

    fn scan(&self, series: u8, from: u16) -> Vec<Option<u16>> {
        self.scan_with(series, from, || {})
    }
}

fn all_but(numbers: Range<u16>, lost: &[u16]) -> Vec<Option<u16>> {
    let mut found: Vec<_> = numbers.map(|number| Some(number).filter(|number| !lost.contains(number))).collect();
    found.dedup();
    found
}

#[test]
fn any_corrupt_block_costs_only_its_own_entry() {
    let bucket = Bucket::new();
    (0..3).for_each(|file| bucket.flush(3 * file..3 * file + 3));
    bucket.put(9..12);
    for (hit, number) in SERIES.into_iter().flat_map(|series| (0..9).map(move |number| (series, number))) {
        flip(bucket.dir.path(), hit, number);
        for series in SERIES {
            let lost = if series == hit { vec![number] } else { Vec::new() };
            assert_eq!(bucket.scan(series, 0), all_but(0..12, &lost), "{series} after a flip in {}", mark(hit, number));
        }
        // A scan that starts after the next intact entry is not in doubt.
        for from in number + 2..12 {
            assert_eq!(bucket.scan(hit, from), all_but(from..12, &[]), "{}", mark(hit, number));
        }
        flip(bucket.dir.path(), hit, number);
    }
}

#[test]
fn ingested_files_and_memtable_files_are_read_in_the_order_of_their_entries() {
    let bucket = Bucket::new();
    // Enough ingested files to fill the levels and reach level 0.
    let bounds = [0, 3, 6, 9, 12, 15, 18, 21, 24, 25, 28, 30, 33];
    bounds.windows(2).for_each(|pair| bucket.flush(pair[0]..pair[1]));
    for number in 0..33 {
        flip(bucket.dir.path(), 2, number);
        assert_eq!(bucket.scan(2, 0), all_but(0..33, &[number]));
        flip(bucket.dir.path(), 2, number);
    }
}

#[test]
fn intact_blocks_between_corrupt_ones_are_found() {
    let bucket = Bucket::new();
    bucket.flush(0..60);
    bucket.flush(60..64);
    let lost: Vec<u16> = [0, 2, 3, 5].into_iter().chain(10..50).chain([59, 60, 63]).collect();
    for number in &lost {
        flip(bucket.dir.path(), 2, *number);
    }
    assert_eq!(bucket.scan(2, 0), all_but(0..64, &lost));
}

#[test]
fn a_flush_during_the_scan_hides_nothing() {
    let bucket = Bucket::new();
    bucket.flush(0..3);
    bucket.put(3..6);
    flip(bucket.dir.path(), 1, 2);
    assert_eq!(bucket.scan_with(1, 0, || bucket.store.flush().unwrap()), all_but(0..6, &[2]));
}

#[test]
fn compacted_files_are_read_in_the_order_of_their_entries() {
    let bucket = Bucket::new();
    (0..70).for_each(|file| bucket.flush(file..file + 1));
    bucket.store.db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
    assert!(bucket.store.stats().table_files < 64, "{:?}", bucket.store.stats());
    bucket.flush(70..72);
    bucket.flush(72..74);
    for number in [0, 70] {
        flip(bucket.dir.path(), 2, number);
    }
    assert_eq!(bucket.scan(2, 0), all_but(0..74, &[0, 70]));
}

#[test]
fn rewritten_files_are_read_past_a_corrupt_block() {
    let bucket = Bucket::new();
    bucket.flush(0..9);
    let keep = key(2, 0)..key(4, 0);
    let mut rewrite = Some(Rewrite::new(1, vec![keep], 80 << 10));
    while let Some(step) = rewrite {
        rewrite = bucket.store.rewrite(step).unwrap();
    }
    bucket.flush(9..11);
    // Ingestion leaves the first block of each file in the block cache, so this is a second one.
    for number in [4, 9] {
        flip(bucket.dir.path(), 2, number);
    }
    assert_eq!(bucket.scan(2, 0), all_but(0..11, &[4, 9]));
}
