//! A scan of a series returns what a plain scan returns, and reads few blocks.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use rocksdb::perf::set_perf_stats;
use rocksdb::{PerfContext, PerfMetric, PerfStatsLevel};

use super::*;
use crate::{Batch, Direction, Family, Rewrite, RocksStore, SharedOptions, SharedResources, Store, StoreOptions};

const BUCKET: Family = Family::Bucket(1);
/// Neighbours, and two that share a slot.
const SERIES: [u32; 4] = [0, 1, 300, SLOTS + 1];

type Entries = Vec<(Vec<u8>, Vec<u8>)>;

fn open(dir: &Path) -> RocksStore {
    RocksStore::open(dir, &StoreOptions::default(), &SharedResources::new(&SharedOptions::default()).unwrap()).unwrap()
}

fn key(series: u32, position: u64) -> Vec<u8> {
    [&first_key(series, position)[..12], b"suffix"].concat()
}

fn write(store: &RocksStore, fill: impl FnOnce(&mut Batch)) {
    let mut batch = Batch::new();
    batch.create_bucket(1);
    fill(&mut batch);
    store.write(batch).unwrap();
}

fn scan(store: &RocksStore, from: &[u8], to: &[u8], limit: usize) -> Entries {
    let mut found = Vec::new();
    let visit = &mut |key: &[u8], value: &[u8]| {
        found.push((key.to_vec(), value.to_vec()));
        if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    store.scan(BUCKET, from, to, Direction::Ascending, visit).unwrap();
    found
}

fn unfiltered(store: &RocksStore) -> Entries {
    scan(store, &[], &[0xff], usize::MAX)
}

fn scan_held(store: &RocksStore, from: &[u8], to: &[u8], limit: usize) -> Option<Entries> {
    let mut held = Entries::new();
    let is_held = store.scan_held(BUCKET, from, to, &mut |key, value| {
        held.push((key.to_vec(), value.to_vec()));
        if held.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    assert!(is_held || held.is_empty(), "a refused scan visits nothing");
    is_held.then_some(held)
}

/// Compares two scans, so the store must have no concurrent writer.
fn filtered(store: &RocksStore, series: u32, position: u64, limit: usize) -> Entries {
    let from = first_key(series, position);
    let to = first_key(series + 1, 0);
    let held = scan_held(store, &from, &to, limit);
    let found = scan(store, &from, &to, limit);
    assert!(held.is_none_or(|held| held == found), "a scan of memory finds all entries or none");
    found
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Append,
    /// A restore, or a page of a snapshot, writes an old position into a new file.
    Import,
    Delete,
    DeleteRange,
    ShortKey,
    Flush,
    FlushMemtables,
    Compact,
    /// Removes a series, as after a deletion or a group split.
    Rewrite,
    /// Rewrites the bucket into files without positions, as version 0.3.0 does.
    RewriteUnmarked,
    Repair,
    Restart,
    /// Continues with a copy, as after a snapshot or a group split.
    Fork,
}

fn step() -> impl Strategy<Value = Step> {
    use Step::*;
    let rare =
        vec![Delete, DeleteRange, ShortKey, FlushMemtables, Compact, Rewrite, RewriteUnmarked, Repair, Restart, Fork];
    prop_oneof![10 => Just(Append), 2 => Just(Import), 5 => Just(Flush), 4 => prop::sample::select(rare)]
}

fn finish(store: &RocksStore, mut rewrite: Rewrite) {
    while let Some(rest) = store.rewrite(rewrite).unwrap() {
        rewrite = rest;
    }
}

/// `now` is above every written position, and `old` is below `now`.
fn perform(mut store: RocksStore, step: Step, series: u32, old: u64, now: u64) -> RocksStore {
    let value = now.to_be_bytes();
    match step {
        Step::Append => write(&store, |batch| batch.put(BUCKET, &key(series, now), &value)),
        Step::Import => write(&store, |batch| batch.put(BUCKET, &key(series, old), &value)),
        Step::Delete => {
            filtered(&store, series, old, 1)
                .iter()
                .for_each(|(key, _)| write(&store, |batch| batch.delete(BUCKET, key)));
        }
        Step::DeleteRange => {
            write(&store, |batch| batch.delete_range(BUCKET, &key(series, old), &key(series, old + 9)))
        }
        Step::ShortKey => {
            write(&store, |batch| batch.put(BUCKET, &key(series, old)[..4 + 8 * (old as usize % 2)], &value))
        }
        Step::Flush => store.flush().unwrap(),
        Step::FlushMemtables => {
            store.ingest_from_bytes = u64::MAX;
            store.flush().unwrap();
            store.ingest_from_bytes = 0;
        }
        Step::Compact => {
            store.view(BUCKET, |family| store.db.compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>)).unwrap();
        }
        Step::Rewrite => {
            let keep = vec![vec![0]..first_key(series, 0), first_key(series + 1, 0)..vec![0xff]];
            finish(&store, Rewrite::new(1, keep, 100));
        }
        Step::RewriteUnmarked => {
            let marking = std::mem::take(&mut store.bucket_options);
            let all = vec![0]..vec![0xff];
            finish(&store, Rewrite::new(1, vec![all], 300));
            store.bucket_options = marking;
        }
        Step::Repair => {
            let replacement = store.rewrite(Rewrite::replacement(1)).unwrap().unwrap();
            let entries = unfiltered(&store).into_iter().map(|(key, value)| (key, value.into())).collect();
            write(&store, |batch| batch.put(BUCKET, &key(series, now), &value));
            finish(&store, replacement.supply(entries));
        }
        Step::Restart => {
            let dir = store.dir().to_owned();
            drop(store);
            return open(&dir);
        }
        Step::Fork => {
            let copy = store.dir().with_file_name(now.to_string());
            store.fork(&copy).unwrap();
            return open(&copy);
        }
    }
    store
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn skipping_files_never_skips_an_entry(steps in prop::collection::vec((step(), 0..SERIES.len(), any::<u64>()), 80)) {
        let temporary = tempfile::tempdir().unwrap();
        let mut store = open(&temporary.path().join("store"));
        write(&store, |_| {});
        store.flush().unwrap();
        // The positions cross a byte boundary.
        for (now, (step, at, random)) in (220..).zip(steps) {
            let old = now - 1 - random % (now - 219);
            store = perform(store, step, SERIES[at], old, now);
            let all = unfiltered(&store);
            // A scan teaches the store where its series ends, so the order and the choice of scans vary.
            let mut starts = [now + 1, now, now - 3, old, 0];
            starts.rotate_left((random >> 32) as usize % 5);
            for series in SERIES.into_iter().skip((random >> 40) as usize % 3) {
                for (start, limit) in starts.into_iter().flat_map(|start| [(start, 2), (start, usize::MAX)]) {
                    let keys = first_key(series, start)..first_key(series + 1, 0);
                    let expected: Entries = all.iter().filter(|(key, _)| keys.contains(key)).take(limit).cloned().collect();
                    prop_assert_eq!(filtered(&store, series, start, limit), expected, "after {:?} at {}", step, now);
                }
            }
        }
    }
}

#[test]
fn a_reader_that_races_with_flushes_gets_every_entry() {
    const LAST: u64 = 400;
    let temporary = tempfile::tempdir().unwrap();
    let store = open(temporary.path());
    let written = AtomicU64::new(0);
    write(&store, |_| {});
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for position in 1..=LAST {
                write(&store, |batch| batch.put(BUCKET, &key(1, position), b"record"));
                written.store(position, Ordering::SeqCst);
                if position % 4 == 0 {
                    store.flush().unwrap();
                }
            }
        });
        for lag in (0..12).cycle().take_while(|_| !writer.is_finished()) {
            let last = written.load(Ordering::SeqCst);
            let first = last.saturating_sub(lag) + 1;
            let (from, to) = (first_key(1, first), first_key(2, 0));
            let held = scan_held(&store, &from, &to, usize::MAX);
            for entries in held.into_iter().chain([scan(&store, &from, &to, usize::MAX)]) {
                let found: Vec<u64> = entries.iter().map(|(key, _)| position_of(key)).collect();
                assert_eq!(found, Vec::from_iter(first..=last.max(found.last().copied().unwrap_or(0))));
            }
        }
    });
}

/// 60 files. Series 1 has a record in each, and series 0 only in the first.
fn aged(dir: &Path) -> RocksStore {
    let store = open(dir);
    write(&store, |batch| batch.put(BUCKET, &key(0, 1), b"record"));
    for position in 1..=60 {
        write(&store, |batch| batch.put(BUCKET, &key(1, 10 * position), b"record"));
        store.flush().unwrap();
    }
    store
}

#[test]
fn a_scan_reads_only_the_files_that_hold_its_entries_also_after_a_restart() {
    let temporary = tempfile::tempdir().unwrap();
    drop(aged(temporary.path()));
    let store = open(temporary.path());
    // Opens the files.
    unfiltered(&store);
    write(&store, |batch| (0..2).for_each(|series| batch.put(BUCKET, &key(series, 700), b"held")));
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counters = PerfContext::default();
    let mut cost = |series, position, limit| {
        counters.reset();
        let found = filtered(&store, series, position, limit).len();
        // A file costs a block of entries, and at most one of its index.
        (found, counters.metric(PerfMetric::BlockReadCount).div_ceil(2))
    };
    assert_eq!(cost(1, 601, 99), (1, 0), "at the tip");
    assert_eq!(cost(0, 2, 99), (1, 0), "at the tip of a quiet series");
    assert_eq!(cost(1, 591, 99), (2, 1), "behind a flush");
    assert_eq!(cost(1, 15, 1), (1, 1), "far behind");
    assert!(cost(1, 0, 99) >= (61, 30), "a whole series");
}

#[test]
fn a_scrub_continues_at_the_entry_where_it_stopped_and_names_a_missing_file() {
    let temporary = tempfile::tempdir().unwrap();
    let store = aged(temporary.path());
    let mut keys = Vec::new();
    let mut rest = Some(Vec::new());
    while let Some(from) = rest {
        let mut is_first = true;
        let visit = &mut |key: &[u8], _: &[u8]| {
            if !std::mem::take(&mut is_first) {
                return ControlFlow::Break(());
            }
            keys.push(key.to_vec());
            ControlFlow::Continue(())
        };
        rest = store.scrub(BUCKET, &from, visit).unwrap();
    }
    assert_eq!(keys, Vec::from_iter(unfiltered(&store).into_iter().map(|(key, _)| key)));

    let file =
        store.db.live_files().unwrap().into_iter().find(|file| file.column_family_name.starts_with('f')).unwrap();
    std::fs::remove_file(temporary.path().join(&file.name[1..])).unwrap();
    let error = store.scrub(BUCKET, &[], &mut |_, _| ControlFlow::Continue(())).unwrap_err();
    assert!(error.to_string().contains(&file.name) && store.stats().corrupt, "{error}");
}
