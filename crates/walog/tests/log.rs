//! The log on a real file system, with its writer thread.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use anabranch_runtime::fs::{File, Fs, StdFs};
use anabranch_types::GroupId;
use anabranch_walog::{
    Done, Driver, Entry, GroupLog, LogError, LogId, OnPoison, OpenError, Options, Space, Step, Walog,
};
use bytes::Bytes;

fn options() -> Options {
    Options {
        segment_bytes: 64 << 10,
        entry_bytes_max: 16 << 10,
        batch_bytes_max: 16 << 10,
        cache_bytes: 8 << 10,
        quota_bytes: 1 << 20,
        salt: 0x5eed,
        ..Options::default()
    }
}

fn open(dir: &Path) -> Walog {
    Walog::open(Arc::new(StdFs), dir, options()).expect("the log opens")
}

fn id(index: u64) -> LogId {
    LogId { term: 1 + index / 100, index }
}

fn entry(index: u64) -> Entry {
    Entry { id: id(index), kind: 3, body: Bytes::from(vec![index as u8; 1000]) }
}

/// A completion callback and the receiver of its result.
fn done() -> (Done, mpsc::Receiver<Result<(), LogError>>) {
    let (sender, receiver) = mpsc::sync_channel(1);
    let done = Box::new(move |result| sender.send(result).expect("the test waits"));
    (done, receiver)
}

fn append(log: &GroupLog, index: u64) -> Result<(), LogError> {
    let (done, result_rx) = done();
    log.append(vec![entry(index)], done);
    result_rx.recv().expect("the replica responds")
}

fn append_reserved(log: &GroupLog, index: u64) -> Result<(), LogError> {
    let (done, result_rx) = done();
    log.append_reserved(vec![entry(index)], done);
    result_rx.recv().expect("the replica responds")
}

fn purge(log: &GroupLog, index: u64) -> Result<(), LogError> {
    let (done, result_rx) = done();
    log.purge(id(index), done);
    result_rx.recv().expect("the replica responds")
}

#[test]
fn everything_acknowledged_is_present_after_reopening() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let (one, two) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    for index in 0..50 {
        append(&one, index).expect("append");
        append(&two, index).expect("append");
    }
    let (voted, result_rx) = done();
    one.save_vote(Bytes::from_static(b"vote"), voted);
    result_rx.recv().expect("the replica responds").expect("vote");
    one.save_committed(id(40));
    purge(&one, 9).expect("purge");
    let (cut, result_rx) = done();
    two.truncate_after(Some(id(20)), cut);
    result_rx.recv().expect("the replica responds").expect("truncate");
    let (before_one, before_two) = (one.state(), two.state());
    walog.close();

    let walog = open(dir.path());
    assert_eq!(walog.quarantined(), vec![]);
    assert_eq!(walog.groups(), vec![GroupId(1), GroupId(2)]);
    let (one, two) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    assert_eq!((one.state(), two.state()), (before_one, before_two));
    assert_eq!(one.state().committed, Some(id(40)));
    let entries: Vec<Entry> = (10..50).map(entry).collect();
    assert_eq!(one.read(10..99, u64::MAX).expect("read"), entries);
    assert_eq!(two.read(5..6, u64::MAX).expect("read"), vec![entry(5)]);
    assert_eq!(two.read(21..30, u64::MAX).expect("read"), vec![]);
    assert_eq!(one.read(3..12, 10), Err(LogError::Purged { index: 3, first: 10 }));
    assert_eq!(one.read(10..50, 1).expect("read").len(), 1, "a read returns at least one entry");
    walog.close();
}

#[test]
fn a_commit_mark_past_the_last_entry_is_ignored() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let (one, two) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    append(&one, 0).expect("append");
    one.save_committed(id(5));
    append(&two, 0).expect("the append also writes the commit marks of all groups");
    walog.close();
    let walog = open(dir.path());
    assert_eq!(walog.group(GroupId(1)).state().committed, None);
    walog.close();
}

#[test]
fn purged_segments_are_recycled_and_votes_outlive_them() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let (busy, quiet) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    let (voted, result_rx) = done();
    quiet.save_vote(Bytes::from_static(b"old vote"), voted);
    result_rx.recv().expect("the replica responds").expect("vote");
    for index in 0..400 {
        append(&busy, index).expect("append");
        if index % 10 == 9 {
            purge(&busy, index - 5).expect("purge");
        }
    }
    let stats = walog.stats();
    assert!(stats.counters.segments_recycled > 5, "{stats:?}");
    assert!(stats.segments <= 3, "{stats:?}");
    walog.close();

    let walog = open(dir.path());
    assert_eq!(walog.quarantined(), vec![]);
    assert_eq!(walog.group(GroupId(2)).state().vote, Some(Bytes::from_static(b"old vote")));
    assert_eq!(walog.group(GroupId(1)).read(395..400, u64::MAX).expect("read").len(), 5);
    walog.close();
}

fn purge_to(log: &GroupLog, upto: LogId) {
    let (done, result_rx) = done();
    log.purge(upto, done);
    result_rx.recv().expect("the replica responds").expect("purge");
}

fn append_at(log: &GroupLog, id: LogId) {
    let (done, result_rx) = done();
    log.append(vec![Entry { id, ..entry(id.index) }], done);
    result_rx.recv().expect("the replica responds").expect("append");
}

#[test]
fn a_log_purged_past_its_end_continues_there() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let (behind, empty, other) = (walog.group(GroupId(1)), walog.group(GroupId(2)), walog.group(GroupId(3)));
    for index in 0..30 {
        append(&behind, index).expect("append");
    }
    // As after installing a snapshot from a newer term, far past the end of the log.
    let snapshot = LogId { term: 9, index: 5_000 };
    purge_to(&behind, snapshot);
    purge_to(&empty, snapshot);
    assert_eq!((behind.state().last, empty.state().last), (Some(snapshot), Some(snapshot)));
    let next = |index: u64| LogId { term: 9, index };
    append_at(&behind, next(5_001));
    append_at(&empty, next(5_001));
    let (before_behind, before_empty) = (behind.state(), empty.state());
    walog.close();

    tracing::info!("both logs open with their gap");
    let walog = open(dir.path());
    assert_eq!(walog.quarantined(), vec![]);
    let (behind, empty) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    assert_eq!((behind.state(), empty.state()), (before_behind, before_empty));
    assert_eq!(behind.read(5_000..9_999, u64::MAX), Err(LogError::Purged { index: 5_000, first: 5_001 }));
    assert_eq!(behind.read(5_001..9_999, u64::MAX).expect("read").len(), 1);

    tracing::info!("they also open after the earlier segments are recycled");
    let other = walog.group(other.id());
    for index in 0..400 {
        append(&other, index).expect("append");
        append_at(&behind, next(5_002 + index));
        if index % 10 == 9 {
            purge(&other, index - 5).expect("purge");
            purge_to(&behind, next(4_999 + index));
            purge_to(&empty, next(5_001));
        }
    }
    assert!(walog.stats().counters.segments_recycled > 3, "{:?}", walog.stats());
    let before = behind.state();
    walog.close();
    let walog = open(dir.path());
    assert_eq!(walog.quarantined(), vec![]);
    let behind = walog.group(GroupId(1));
    assert_eq!(behind.state(), before);
    assert_eq!(behind.read(5_399..9_999, u64::MAX).expect("read").len(), 3);
    assert_eq!(walog.group(GroupId(2)).state().last, Some(next(5_001)));
    walog.close();
}

#[test]
fn a_log_is_long_before_it_is_under_pressure() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog =
        Walog::open(Arc::new(StdFs), dir.path(), Options { long_bytes: 3 * (64 << 10), ..options() }).expect("open");
    let log = walog.group(GroupId(1));
    let mut index = 0;
    while !log.is_long() {
        append(&log, index).expect("append");
        index += 1;
    }
    assert_eq!(walog.stats().segments, 4, "more than three segments of 64 KiB: {:?}", walog.stats());
    assert!(!log.is_under_pressure());
    walog.close();
}

#[test]
fn a_log_is_under_pressure_at_half_of_its_quota() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let log = walog.group(GroupId(1));
    let mut index = 0;
    while !log.is_under_pressure() {
        append(&log, index).expect("append");
        index += 1;
    }
    assert!(log.check_space().is_ok(), "there is still space");
    assert!(walog.stats().segments >= 8, "half of a mebibyte in segments of 64 KiB: {:?}", walog.stats());
    purge(&log, index - 1).expect("purge");
    for more in 0..2 {
        append(&log, index + more).expect("append");
    }
    assert!(!log.is_under_pressure());
    walog.close();
}

#[test]
fn a_log_is_under_pressure_when_its_index_exceeds_the_limit() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog =
        Walog::open(Arc::new(StdFs), dir.path(), Options { index_bytes: 4 << 10, ..options() }).expect("the log opens");
    let log = walog.group(GroupId(1));
    let (notify, result_rx) = done();
    log.append((0..100).map(|index| Entry { id: id(index), kind: 3, body: Bytes::new() }).collect(), notify);
    result_rx.recv().expect("the replica responds").expect("append");
    assert!(log.is_under_pressure(), "a hundred empty entries exceed the index limit");
    purge(&log, 90).expect("purge");
    assert!(!log.is_under_pressure());
    walog.close();
}

#[test]
fn freed_segments_are_kept_for_reuse_until_the_disk_is_low_on_space() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = Options { spare_bytes_max: 6 * (64 << 10), ..options() };
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options).expect("the log opens");
    let log = walog.group(GroupId(1));
    let mut write = |index: u64| {
        log.append(vec![entry(index)], Box::new(|result| result.expect("append")));
        driver.step();
    };
    (0..200).for_each(&mut write);
    assert!(walog.stats().segments > 8, "{:?}", walog.stats());
    log.purge(id(199), Box::new(|result| result.expect("purge")));
    // One batch confirms the purge, and one more follows.
    (200..202).for_each(&mut write);
    assert_eq!((walog.stats().segments, walog.stats().spares), (1, 6), "{:?}", walog.stats());

    walog.set_low_on_space(true);
    assert_ne!(driver.idle(), Step::Stopped);
    assert_eq!(walog.stats().spares, 3, "the reserve and the next one stay");
    let spares = StdFs.list(dir.path()).expect("list").into_iter().filter(|name| name.starts_with("spare-"));
    assert_eq!(spares.count(), 3);
}

#[test]
fn no_segment_is_created_in_the_space_kept_free() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("the log opens");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    drop((walog, driver));
    let short = Options { keep_free_bytes: u64::MAX / 2, ..options() };
    let walog = Walog::open(Arc::new(StdFs), dir.path(), short).expect("an old log opens");
    let log = walog.group(GroupId(1));
    let rejected = (0..1000).find_map(|index| append(&log, index).err()).expect("the log gets full");
    assert!(matches!(&rejected, LogError::Full(reason) if reason.contains("must stay free")), "{rejected}");
    let last = log.state().last.expect("some entries were accepted");
    purge(&log, last.index).expect("a purge uses the reserve");
    walog.close();
}

#[test]
fn the_space_kept_free_grows_with_the_groups() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = Options { keep_free_bytes: 10, keep_free_bytes_per_group: 5, ..options() };
    let walog = Walog::open(Arc::new(StdFs), dir.path(), options).expect("the log opens");
    assert_eq!(walog.keep_free_bytes(), 10);
    for group in [1, 2] {
        append(&walog.group(GroupId(group)), 0).expect("append");
    }
    assert_eq!(walog.keep_free_bytes(), 20);
    walog.close();
}

#[test]
fn purges_and_votes_use_the_space_kept_free_once_the_reserve_is_used_up() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("the log opens");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    drop((walog, driver));
    let short = Options { keep_free_bytes: u64::MAX / 2, ..options() };
    let walog = Walog::open(Arc::new(StdFs), dir.path(), short).expect("an old log opens");
    let log = walog.group(GroupId(1));
    let mut index = 0;
    while append(&log, index).is_ok() {
        index += 1;
    }
    // Each vote is its own batch. 48 of them would use up three segments of 15 blocks.
    for nth in 0..100u32 {
        let (voted, result_rx) = done();
        log.save_vote(Bytes::from(nth.to_le_bytes().to_vec()), voted);
        result_rx.recv().expect("the replica responds").unwrap_or_else(|error| panic!("vote {nth}: {error}"));
    }
    assert!(matches!(append(&log, index), Err(LogError::Full(_))), "entries do not use that space");
    assert!(matches!(append_reserved(&log, index), Err(LogError::Full(_))), "admitted entries do not use it either");
    assert!(walog.stats().segments > 4, "{:?}", walog.stats());
    purge(&log, index - 1).expect("a purge finds space");
    while append(&log, index).is_err() {
        purge(&log, index - 1).expect("purge");
    }
    walog.close();
}

#[test]
fn a_full_log_rejects_entries_accepts_purges_and_recovers() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog =
        Walog::open(Arc::new(StdFs), dir.path(), Options { quota_bytes: 384 << 10, ..options() }).expect("opens");
    let log = walog.group(GroupId(1));
    let mut index = 0;
    let error = loop {
        match append(&log, index) {
            Ok(()) => index += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(error, LogError::Full(_)), "{error}");
    assert!(matches!(walog.stats().space, Space::Full { .. }));
    assert_eq!(walog.stats().pinning, vec![GroupId(1)]);
    assert_eq!(log.state().last, Some(id(index - 1)), "a rejected append changes nothing");
    purge(&log, index - 1).expect("purges use the reserve");
    while append(&log, index).is_err() {
        purge(&log, index - 1).expect("purge");
    }
    assert_eq!(log.read(index..index + 1, 1).expect("read"), vec![entry(index)]);
    walog.close();
}

#[test]
fn admitted_entries_use_the_reserve_except_for_its_last_segment() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog =
        Walog::open(Arc::new(StdFs), dir.path(), Options { quota_bytes: 384 << 10, ..options() }).expect("opens");
    let log = walog.group(GroupId(1));
    let mut index = 0;
    while append(&log, index).is_ok() {
        index += 1;
    }
    assert!(matches!(log.check_space(), Err(LogError::Full(_))), "the check reports a full log");
    let first = index;
    let error = loop {
        match append_reserved(&log, index) {
            Ok(()) => index += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(error, LogError::Full(_)), "{error}");
    assert!(index > first, "the reserve accepts entries");
    assert_eq!(walog.stats().spares, 1, "one is left");
    purge(&log, index - 1).expect("a purge finds space");
    while log.check_space().is_err() {
        purge(&log, index - 1).expect("purge");
    }
    append(&log, index).expect("the log serves again");
    walog.close();
}

#[test]
fn purges_and_votes_exceed_the_quota_temporarily_once_the_reserve_is_used_up() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let quota_bytes = 384 << 10;
    let walog = Walog::open(Arc::new(StdFs), dir.path(), Options { quota_bytes, ..options() }).expect("opens");
    let log = walog.group(GroupId(1));
    let mut index = 0;
    while append(&log, index).is_ok() {
        index += 1;
    }
    for nth in 0..100u32 {
        let (voted, result_rx) = done();
        log.save_vote(Bytes::from(nth.to_le_bytes().to_vec()), voted);
        result_rx.recv().expect("the replica responds").unwrap_or_else(|error| panic!("vote {nth}: {error}"));
    }
    assert!(walog.stats().disk_bytes > quota_bytes);
    assert!(matches!(append_reserved(&log, index), Err(LogError::Full(_))), "entries do not exceed the quota");
    while append(&log, index).is_err() {
        purge(&log, index - 1).expect("purge");
    }
    assert!(walog.stats().disk_bytes <= quota_bytes, "{:?}", walog.stats());
    walog.close();
}

#[test]
fn a_purge_beyond_the_end_lets_a_snapshot_take_over() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let log = walog.group(GroupId(7));
    append(&log, 0).expect("append");
    purge(&log, 500).expect("purge");
    append(&log, 501).expect("append");
    walog.close();
    let walog = open(dir.path());
    let state = walog.group(GroupId(7)).state();
    assert_eq!((state.purged, state.last), (Some(id(500)), Some(id(501))));
    walog.close();
}

#[test]
fn a_removed_group_is_gone_and_its_id_can_be_reused() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let log = walog.group(GroupId(1));
    append(&log, 0).expect("append");
    let (removed, result_rx) = done();
    log.remove(removed);
    result_rx.recv().expect("the replica responds").expect("remove");
    assert_eq!(walog.groups(), vec![]);
    walog.close();
    let walog = open(dir.path());
    assert_eq!(walog.groups(), vec![]);
    let log = walog.group(GroupId(1));
    assert_eq!(log.state().last, None);
    append(&log, 0).expect("append");
    walog.close();
}

#[test]
fn requests_that_wait_together_share_a_sync() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("opens");
    let before = walog.stats().counters.syncs;
    let result_rx: Vec<_> = (1..=8)
        .map(|group| {
            let (done, result_rx) = done();
            walog.group(GroupId(group)).append(vec![entry(0)], done);
            result_rx
        })
        .collect();
    driver.step();
    for result_rx in result_rx {
        result_rx.try_recv().expect("the step completed it").expect("append");
    }
    assert_eq!(walog.stats().counters.syncs - before, 1);
}

#[test]
fn a_disk_without_progress_for_two_seconds_hangs_but_a_slow_one_does_not() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("the log opens");
    let log = walog.group(GroupId(1));
    let begin = |index| log.append(vec![entry(index)], Box::new(|written| written.expect("the disk works")));
    let hangs_at = |now_s| log.hangs(Duration::from_secs(now_s));
    assert!(!hangs_at(0) && !hangs_at(60), "nothing is pending");
    for index in 0..10 {
        begin(index);
        assert!(!hangs_at(100 + index), "each batch takes one second");
        assert_eq!(driver.step(), Step::Wrote);
    }

    begin(10);
    assert_eq!([200, 201, 202].map(hangs_at), [false, false, true]);
    // New requests do not reset the timer.
    begin(11);
    assert!(hangs_at(203));
    assert_eq!(driver.step(), Step::Wrote);
    assert!(!hangs_at(204));
}

#[test]
fn a_closed_log_rejects_requests() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let log = walog.group(GroupId(1));
    walog.close();
    assert_eq!(append(&log, 0), Err(LogError::Closed));
}

#[test]
fn an_oversized_entry_is_rejected_and_changes_nothing() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let log = walog.group(GroupId(1));
    let (notify, result_rx) = done();
    log.append(vec![entry(0), Entry { id: id(1), kind: 0, body: Bytes::from(vec![0; 20 << 10]) }], notify);
    let error = result_rx.recv().expect("the replica responds");
    assert_eq!(error, Err(LogError::TooLarge { bytes: 20 << 10, bytes_max: 16 << 10 }));
    assert_eq!(log.state().last, None);
    walog.close();
}

#[test]
fn a_newer_format_is_rejected_with_both_versions() {
    let dir = tempfile::tempdir().expect("temporary directory");
    open(dir.path()).close();
    let path = dir.path().join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    bytes[12] = 7;
    let crc = crc32c::crc32c(&bytes[12..48]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    std::fs::write(&path, bytes).expect("write");
    let error = Walog::open(Arc::new(StdFs), dir.path(), options()).expect_err("newer");
    assert!(matches!(error, OpenError::NewerFormat { found: 7, known: 1, .. }), "{error}");
    assert!(error.to_string().contains('7') && error.to_string().contains('1'), "{error}");
}

#[test]
fn foreign_files_in_the_directory_are_left_alone() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    append(&walog.group(GroupId(1)), 0).expect("append");
    walog.close();
    let strays =
        ["segment-2.log", "segment-+000000000000002.log", "segment-ffffffffffffffff.log", "spare-2.log", "notes"];
    for stray in strays {
        std::fs::write(dir.path().join(stray), "kept").expect("write");
    }
    let walog = open(dir.path());
    assert_eq!(walog.group(GroupId(1)).read(0..9, u64::MAX).expect("read"), vec![entry(0)]);
    append(&walog.group(GroupId(1)), 1).expect("append");
    walog.close();
    for stray in strays {
        assert_eq!(std::fs::read(dir.path().join(stray)).expect("it exists"), b"kept", "{stray}");
    }
}

#[test]
fn corruption_quarantines_only_the_affected_group() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let (hit, spared) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    append(&hit, 0).expect("append");
    append(&spared, 0).expect("append");
    walog.close();
    let path = dir.path().join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    // These header bytes mean group 1, an entry, kind 3. The body starts 36 bytes later.
    let frame = bytes.windows(6).position(|window| window == [1, 0, 0, 0, 1, 3]).expect("the first entry's frame");
    bytes[frame + 500] ^= 4;
    std::fs::write(&path, bytes).expect("write");

    let walog = open(dir.path());
    let quarantined = walog.quarantined();
    assert_eq!(quarantined.iter().map(|q| q.group).collect::<Vec<_>>(), vec![Some(GroupId(1))]);
    assert!(quarantined[0].to_string().contains("segment-0000000000000001.log"), "{}", quarantined[0]);
    assert!(quarantined[0].to_string().contains("from a backup"), "{}", quarantined[0]);
    let (hit, spared) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    assert_eq!((hit.quarantine(), spared.quarantine()), (Some(quarantined[0].clone()), None));
    assert!(matches!(hit.read(0..1, 1), Err(LogError::Quarantined(_))));
    assert!(matches!(append(&hit, 1), Err(LogError::Quarantined(_))));
    assert_eq!(spared.read(0..1, 1).expect("read"), vec![entry(0)]);
    // The quarantine persists, and the file is kept when its segment is retired.
    for index in 1..200 {
        append(&spared, index).expect("append");
        purge(&spared, index - 1).expect("purge");
    }
    walog.close();
    let walog = open(dir.path());
    assert_eq!(walog.quarantined().len(), 1);
    assert!(dir.path().join("quarantined-0000000000000001.log").exists());
    let (removed, result_rx) = done();
    walog.group(GroupId(1)).remove(removed);
    result_rx.recv().expect("the replica responds").expect("remove");
    append(&walog.group(GroupId(1)), 0).expect("the group id can be reused");
    walog.close();
    assert_eq!(open(dir.path()).quarantined(), vec![]);
}

#[test]
fn a_truncated_newest_segment_stays_quarantined() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    for index in 0..3 {
        append(&walog.group(GroupId(1)), index).expect("append");
    }
    walog.close();
    let name = "segment-0000000000000001.log";
    let whole = std::fs::read(dir.path().join(name)).expect("read");
    let lengths = [0, 100, 4096, 4100, 8192, 8192 + 64 + 48 + 500, 8192 + 64 + 48 + 1000, 12000, 12288, 60000];
    for length in lengths.into_iter().chain([whole.len() - 1]) {
        let cut = tempfile::tempdir().expect("temporary directory");
        let path = cut.path().join(name);
        std::fs::write(&path, &whole[..length]).expect("write");
        if length < 48 {
            let opened = Walog::open(Arc::new(StdFs), cut.path(), options());
            assert!(matches!(opened, Err(OpenError::NoHeader { .. })), "{length}: no header is left");
            continue;
        }
        for time in 1..4 {
            let walog = open(cut.path());
            let quarantined = walog.quarantined();
            walog.close();
            // The lost bytes may have belonged to any group.
            assert!(quarantined.iter().any(|q| q.group.is_none()), "{length}, open {time}: {quarantined:?}");
            let read = quarantined.iter().any(|q| q.group == Some(GroupId(1)));
            assert_eq!(read, length >= 8192 + 64 + 48 + 1000, "{length}, open {time}: {quarantined:?}");
            // The file is renamed once the quarantine is durable, if it holds frames of a group.
            let aside = cut.path().join("quarantined-0000000000000001.log");
            let kept = std::fs::read(&path).or_else(|_| std::fs::read(&aside));
            assert!(!read || kept.is_ok_and(|kept| kept == whole[..length]), "{length}, open {time}");
        }
    }
}

#[test]
fn a_truncated_older_segment_is_corruption() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    for index in 0..20 {
        append(&walog.group(GroupId(1)), index).expect("append");
    }
    walog.close();
    assert!(dir.path().join("segment-0000000000000002.log").exists());
    let path = dir.path().join("segment-0000000000000001.log");
    let whole = std::fs::read(&path).expect("read");
    for length in [0, 50, 4096, 4096 + 64 + 200, 8192 + 500, 12288 + 64 + 48 + 1000, 20000] {
        let cut = tempfile::tempdir().expect("temporary directory");
        for name in ["segment-0000000000000001.log", "segment-0000000000000002.log"] {
            std::fs::copy(dir.path().join(name), cut.path().join(name)).expect("copy");
        }
        std::fs::write(cut.path().join("segment-0000000000000001.log"), &whole[..length]).expect("write");
        for _ in 0..2 {
            let walog = open(cut.path());
            let quarantined = walog.quarantined();
            walog.close();
            assert!(quarantined.iter().any(|q| q.group == Some(GroupId(1))), "{length}: {quarantined:?}");
        }
    }
}

/// Creates a log of group 1 with bodies of these sizes, one per batch.
fn log_of(options: Options, sizes: &[usize]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = Walog::open(Arc::new(StdFs), dir.path(), options).expect("the log opens");
    for (index, bytes) in sizes.iter().enumerate() {
        let (done, result_rx) = done();
        let body = Bytes::from(vec![index as u8; *bytes]);
        walog.group(GroupId(1)).append(vec![Entry { id: id(index as u64), kind: 3, body }], done);
        result_rx.recv().expect("the replica responds").expect("append");
    }
    walog.close();
    dir
}

/// Opens the log three times, and asserts that group 1 is quarantined and segment `number` is unchanged.
fn assert_stays_quarantined(dir: &Path, number: u64) {
    let path = dir.join(format!("segment-{number:016x}.log"));
    let bytes = std::fs::read(&path).expect("read");
    for time in 1..4 {
        let walog = open(dir);
        let quarantined: Vec<_> = walog.quarantined().iter().map(|q| q.group).collect();
        assert!(quarantined.contains(&Some(GroupId(1))), "open {time}: {quarantined:?}");
        walog.close();
        assert!(std::fs::read(&path).expect("it exists") == bytes, "open {time} changed the segment");
    }
}

#[test]
fn a_segment_from_another_history_stays_quarantined() {
    // One log has ten batches in its first segment. The other starts its second segment after four.
    let (ours, other) = (log_of(options(), &[1000; 10]), log_of(options(), &[16_000; 5]));
    let name = "segment-0000000000000002.log";
    std::fs::copy(other.path().join(name), ours.path().join(name)).expect("the other log has two segments");
    assert_stays_quarantined(ours.path(), 2);
}

#[test]
fn an_overlapping_segment_is_quarantined_and_not_overwritten() {
    // The second segment of one log begins later than the third of the other.
    let (ours, other) = (log_of(options(), &[1000; 20]), log_of(options(), &[16_000; 8]));
    let name = "segment-0000000000000003.log";
    std::fs::copy(other.path().join(name), ours.path().join(name)).expect("the other log has three segments");
    assert_stays_quarantined(ours.path(), 3);
}

#[test]
fn a_newest_segment_of_another_log_is_quarantined_and_not_overwritten() {
    let (ours, other) = (log_of(options(), &[1000; 10]), log_of(Options { salt: 7, ..options() }, &[16_000; 5]));
    let name = "segment-0000000000000002.log";
    std::fs::copy(other.path().join(name), ours.path().join(name)).expect("the other log has two segments");
    assert_stays_quarantined(ours.path(), 2);
}

#[test]
fn corruption_in_the_last_batch_of_a_closed_log_is_detected() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = Options { witness_after: Duration::from_secs(3600), ..options() };
    let walog = Walog::open(Arc::new(StdFs), dir.path(), options).expect("the log opens");
    append(&walog.group(GroupId(1)), 0).expect("append");
    walog.close();
    corrupt_first_entry(dir.path());

    let quarantined = open(dir.path()).quarantined();
    assert_eq!(quarantined.iter().map(|q| q.group).collect::<Vec<_>>(), vec![Some(GroupId(1))]);
}

/// Flips a bit in the body of group 1's first entry.
fn corrupt_first_entry(dir: &Path) {
    let path = dir.join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    let frame = bytes.windows(6).position(|window| window == [1, 0, 0, 0, 1, 3]).expect("the entry's frame");
    bytes[frame + 500] ^= 4;
    std::fs::write(&path, bytes).expect("write");
}

#[test]
fn a_witness_does_not_join_the_batch_that_it_should_confirm() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("the log opens");
    walog.group(GroupId(1)).append(vec![entry(0)], Box::new(|result| result.expect("append")));
    // The idle timer fires just as the entry arrives, and again later.
    for _ in 0..2 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    drop((walog, driver));
    corrupt_first_entry(dir.path());
    assert_eq!(quarantined_groups(&open(dir.path())), vec![GroupId(1)], "the corruption was mistaken for a torn write");
}

#[test]
fn a_purge_frees_segments_only_after_a_later_batch_confirms_it() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("the log opens");
    let log = walog.group(GroupId(1));
    for index in 0..100 {
        log.append(vec![entry(index)], Box::new(|result| result.expect("append")));
        driver.step();
    }
    log.purge(id(98), Box::new(|result| result.expect("purge")));
    driver.step();
    drop((log, walog, driver));
    // Corrupting the last batch looks like a torn write, so the purge in it is lost.
    let segments = StdFs.list(dir.path()).expect("list").into_iter().filter(|name| name.starts_with("segment-"));
    let path = dir.path().join(segments.max().expect("a segment"));
    let mut bytes = std::fs::read(&path).expect("read");
    let last = bytes.windows(4).rposition(|window| window == b"WBAT").expect("a batch");
    bytes[last + 100] ^= 4;
    std::fs::write(&path, bytes).expect("write");

    let walog = open(dir.path());
    assert_eq!(walog.quarantined(), vec![]);
    assert_eq!(walog.group(GroupId(1)).read(0..100, u64::MAX).expect("read").len(), 100);
    walog.close();
}

#[test]
fn corruption_in_two_consecutive_batches_is_detected() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("opens");
    let mut step = |group: u32, vote: &'static [u8]| {
        walog.group(GroupId(group)).save_vote(Bytes::from_static(vote), Box::new(|result| result.expect("vote")));
        driver.step();
    };
    (1..=4).for_each(|group| step(group, b"old"));
    (1..=3).for_each(|group| step(group, b"new"));
    let path = dir.path().join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    // One block each: the first batch, four old votes and three new ones. Corrupt the body of the first new vote and
    // the batch header of the second. The third confirms both.
    bytes[4096 + 5 * 4096 + 64 + 48] ^= 4;
    bytes[4096 + 6 * 4096 + 20] ^= 4;
    std::fs::write(&path, bytes).expect("write");

    let walog = open(dir.path());
    assert!(quarantined_groups(&walog).contains(&GroupId(1)), "{:?}", walog.quarantined());
    for group in 2..=4 {
        let log = walog.group(GroupId(group));
        let vote = if group == 4 { "old" } else { "new" };
        assert!(
            log.quarantine().is_some() || log.state().vote == Some(Bytes::from(vote)),
            "{group}: {:?}",
            log.state()
        );
    }
    walog.close();
}

fn quarantined_groups(walog: &Walog) -> Vec<GroupId> {
    walog.quarantined().iter().filter_map(|quarantine| quarantine.group).collect()
}

/// Flips a bit in the body of the segment's first frame.
fn corrupt_roster(path: &Path) {
    let mut bytes = std::fs::read(path).expect("read");
    bytes[4096 + 64 + 48 + 2] ^= 4;
    std::fs::write(path, bytes).expect("write");
}

#[test]
fn a_corrupt_roster_quarantines_no_group_even_after_earlier_segments_are_purged() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (one, two) = (GroupId(1), GroupId(2));
    let append_both = |walog: &Walog, indexes: std::ops::Range<u64>| {
        for index in indexes {
            append(&walog.group(one), index).expect("append");
            append(&walog.group(two), index).expect("append");
        }
    };
    let walog = open(dir.path());
    append_both(&walog, 0..12);
    walog.close();
    corrupt_roster(&dir.path().join("segment-0000000000000002.log"));

    let walog = open(dir.path());
    assert_eq!(quarantined_groups(&walog), vec![], "later frames show that nothing is missing");
    assert_eq!(walog.stats().segments, 3, "the log continues in a new segment");
    // Purge all of the first segment.
    for group in [one, two] {
        purge(&walog.group(group), 8).expect("purge");
    }
    append_both(&walog, 12..14);
    walog.close();
    let walog = open(dir.path());
    assert_eq!(quarantined_groups(&walog), vec![]);
    for group in [one, two] {
        let entries: Vec<Entry> = (9..14).map(entry).collect();
        assert_eq!(walog.group(group).read(9..99, u64::MAX).expect("read"), entries);
    }
    // Purge the second too. Both are retired, and the corrupt one is renamed.
    for group in [one, two] {
        purge(&walog.group(group), 12).expect("purge");
    }
    append_both(&walog, 14..15);
    walog.close();
    let names = StdFs.list(dir.path()).expect("list");
    assert!(!names.contains(&"segment-0000000000000001.log".to_owned()), "{names:?}");
    assert!(names.contains(&"quarantined-0000000000000002.log".to_owned()), "{names:?}");
    assert_eq!(quarantined_groups(&open(dir.path())), vec![]);
}

#[test]
fn a_corrupt_first_roster_quarantines_only_groups_with_entries_before_the_next_one() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (one, two) = (GroupId(1), GroupId(2));
    let walog = open(dir.path());
    append(&walog.group(two), 0).expect("append");
    for index in 0..18 {
        append(&walog.group(one), index).expect("append");
    }
    purge(&walog.group(two), 0).expect("purge");
    append(&walog.group(one), 18).expect("append");
    assert_eq!(walog.stats().segments, 2, "both groups' last frames are in the second");
    walog.close();
    corrupt_roster(&dir.path().join("segment-0000000000000002.log"));
    open(dir.path()).close();
    // Simulates a crash between retiring the first segment and the second.
    std::fs::remove_file(dir.path().join("segment-0000000000000001.log")).expect("remove");

    let walog = open(dir.path());
    assert_eq!(quarantined_groups(&walog), vec![one]);
    assert_eq!(walog.quarantined()[0].file, "segment-0000000000000002.log");
    assert_eq!(walog.group(two).state().purged, Some(id(0)));
    append(&walog.group(two), 1).expect("the other group still works");
    walog.close();
}

#[test]
fn a_read_of_a_corrupt_entry_returns_an_error() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = Options { cache_bytes: 0, ..options() };
    let walog = Walog::open(Arc::new(StdFs), dir.path(), options).expect("the log opens");
    let log = walog.group(GroupId(1));
    append(&log, 0).expect("append");
    append(&log, 1).expect("append");
    assert_eq!(log.read(0..2, u64::MAX).expect("read"), vec![entry(0), entry(1)]);
    assert!(walog.stats().counters.disk_reads > 0, "nothing is kept in memory");
    let path = dir.path().join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    let frame = bytes.windows(6).position(|window| window == [1, 0, 0, 0, 1, 3]).expect("the first entry's frame");
    bytes[frame + 500] ^= 4;
    std::fs::write(&path, bytes).expect("write");
    assert!(matches!(log.read(0..1, 1), Err(LogError::Corrupt { .. })));
    assert_eq!(log.read(1..2, 1).expect("read"), vec![entry(1)]);
    walog.close();
}

#[test]
fn would_wait_is_true_if_an_append_needs_a_new_segment_or_queue_space() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = Options { queue_bytes_max: 20 << 10, ..options() };
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options.clone()).expect("opens");
    let log = walog.group(GroupId(1));
    let bodies = |count: usize| std::iter::repeat_n(16_u64 << 10, count);
    assert_eq!(walog.stats().spares, 1, "the last one is for purges");
    assert!(!log.would_wait(bodies(1)), "it fits the head segment");
    assert!(log.would_wait(bodies(4)), "a segment would have to be prepared");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    assert!(!log.would_wait(bodies(4)), "a spare can be used, one stays for purges");
    assert!(log.would_wait(bodies(12)), "more than the spares hold");
    drop((log, walog, driver));

    // Block the writer in a callback while the queue fills.
    let walog = Walog::open(Arc::new(StdFs), dir.path(), options).expect("opens");
    let log = walog.group(GroupId(1));
    let ((hold, held), (reached, holds)) = (mpsc::channel::<()>(), mpsc::channel());
    log.append(
        vec![entry(0)],
        Box::new(move |_| {
            reached.send(()).expect("the test waits");
            held.recv().expect("the test releases the writer");
        }),
    );
    holds.recv().expect("the writer is in the callback");
    let mut receivers = Vec::new();
    while walog.stats().queued_bytes <= 20 << 10 {
        let (done, result_rx) = done();
        receivers.push(result_rx);
        log.append(vec![entry(receivers.len() as u64)], done);
    }
    assert!(log.would_wait(std::iter::once(1)), "the queue is full");
    hold.send(()).expect("the writer waits");
    for result_rx in receivers {
        result_rx.recv().expect("the replica responds").expect("append");
    }
    assert!(!log.would_wait(std::iter::once(1)));
    walog.close();
    assert!(!log.would_wait(bodies(40)), "a closed log fails immediately");
}

#[test]
fn a_panicking_callback_fails_all_other_pending_requests() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("opens");
    let log = walog.group(GroupId(1));
    log.append(vec![entry(0)], Box::new(|_| panic!("a callback of the test")));
    // These fill the same batch and, beyond 16 KiB, further batches of the same step.
    let result_rx: Vec<_> = (1..40)
        .map(|index| {
            let (done, result_rx) = done();
            log.append(vec![entry(index)], done);
            result_rx
        })
        .collect();
    let step = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| driver.step()));
    step.expect_err("the panic propagates");
    for result_rx in result_rx {
        assert!(matches!(result_rx.try_recv().expect("the replica responds"), Err(LogError::Poisoned(_))));
    }
    assert!(matches!(append(&log, 40), Err(LogError::Poisoned(_))));
}

/// A disk that can fail one sync or report that it is full.
#[derive(Debug, Clone, Default)]
struct FailingDisk {
    /// Counts down. The sync that reaches zero fails.
    fails_in: Arc<AtomicU64>,
    full: Arc<AtomicBool>,
    /// Even creating an empty file fails.
    names_full: Arc<AtomicBool>,
}

#[derive(Debug)]
struct FailingFile {
    inner: Arc<dyn File>,
    disk: FailingDisk,
}

impl FailingDisk {
    fn wrap(&self, inner: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(FailingFile { inner, disk: self.clone() })
    }
}

impl Fs for FailingDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        if self.names_full.load(Ordering::SeqCst) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        Ok(self.wrap(StdFs.create(path)?))
    }
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(StdFs.open(path)?))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        StdFs.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        StdFs.remove_file(path)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        StdFs.create_dir_all(dir)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        StdFs.list(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        StdFs.sync_dir(dir)
    }
    fn available_bytes(&self, dir: &Path) -> io::Result<u64> {
        StdFs.available_bytes(dir)
    }
}

impl File for FailingFile {
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.inner.read_at(position, buffer)
    }
    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.inner.write_at(position, bytes)
    }
    fn sync_data(&self) -> io::Result<()> {
        // Fails once and succeeds afterwards.
        let left = self.disk.fails_in.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1));
        if left == Ok(1) { Err(io::Error::other("injected sync failure")) } else { self.inner.sync_data() }
    }
    fn allocate(&self, bytes: u64) -> io::Result<()> {
        if self.disk.full.load(Ordering::SeqCst) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        self.inner.allocate(bytes)
    }
    fn set_len(&self, bytes: u64) -> io::Result<()> {
        self.inner.set_len(bytes)
    }
    fn byte_len(&self) -> io::Result<u64> {
        self.inner.byte_len()
    }
}

#[test]
fn the_first_failed_sync_poisons_the_log_permanently_and_calls_the_hook() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let fails_in = Arc::clone(&fs.fails_in);
    let (sender, notify) = mpsc::channel();
    let on_poison = OnPoison::new(move |reason| sender.send(reason.to_owned()).expect("the test waits"));
    let options = Options { on_poison: Some(on_poison), ..options() };
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs), dir.path(), options).expect("opens");
    let log = walog.group(GroupId(1));
    fails_in.store(1, Ordering::SeqCst);
    let (first, first_rx) = done();
    log.append(vec![entry(0)], first);
    assert_eq!(driver.step(), Step::Stopped);
    assert!(matches!(first_rx.recv().expect("the replica responds"), Err(LogError::Poisoned(_))));
    assert!(notify.recv().expect("the hook is called").contains("injected sync failure"));
    assert!(
        matches!(append(&log, 1), Err(LogError::Poisoned(_))),
        "the log stays poisoned although the disk works again"
    );
    assert!(matches!(log.read(0..1, 1), Err(LogError::Poisoned(_))));
    assert_eq!(driver.step(), Step::Stopped);
    assert!(notify.try_recv().is_err(), "the hook is called once");
}

#[test]
fn a_torn_batch_that_confirms_corruption_is_kept_until_the_quarantine_is_durable() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("opens");
    for index in 0..2 {
        walog.group(GroupId(1)).append(vec![entry(index)], Box::new(|result| result.expect("append")));
        driver.step();
    }
    drop((walog, driver));
    // Corrupt both bodies. The second header confirms the first batch, and the second batch looks torn.
    let path = dir.path().join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    for at in [8192 + 500, 12288 + 500] {
        bytes[at] ^= 4;
    }
    std::fs::write(&path, bytes).expect("write");
    // The process dies after recovery's writes, before a new segment records the quarantine.
    let fs = FailingDisk { fails_in: Arc::new(AtomicU64::new(2)), ..FailingDisk::default() };
    Walog::open(Arc::new(fs), dir.path(), options()).expect_err("the second sync fails");

    let quarantined = open(dir.path()).quarantined();
    assert_eq!(quarantined.iter().map(|q| q.group).collect::<Vec<_>>(), vec![Some(GroupId(1))]);
}

#[test]
fn a_failure_to_create_a_file_makes_the_log_full_until_space_returns() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs.clone()), dir.path(), options()).expect("opens");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    fs.names_full.store(true, Ordering::SeqCst);
    let log = walog.group(GroupId(1));
    let rejected = (0..1000).find_map(|index| {
        let (done, result_rx) = done();
        log.append(vec![entry(index)], done);
        assert_ne!(driver.step(), Step::Stopped);
        result_rx.recv().expect("the replica responds").err().map(|error| (index, error))
    });
    let Some((index, LogError::Full(_))) = rejected else { panic!("{rejected:?}") };
    fs.names_full.store(false, Ordering::SeqCst);
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    log.append(vec![entry(index)], Box::new(|result| result.expect("append")));
    assert_eq!(driver.step(), Step::Wrote);
}

#[test]
fn a_log_with_a_spare_for_entries_is_not_reported_as_full() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs.clone()), dir.path(), options()).expect("opens");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    fs.full.store(true, Ordering::SeqCst);
    let log = walog.group(GroupId(1));
    let many = (0..12).map(|index| Entry { id: id(index), kind: 3, body: Bytes::from(vec![0; 16 << 10]) });
    let (notify, result_rx) = done();
    log.append_reserved(many.collect(), notify);
    assert!(
        matches!(result_rx.recv().expect("the replica responds"), Err(LogError::Full(_))),
        "more than the spares hold"
    );
    assert_eq!(log.check_space(), Ok(()), "smaller appends still fit");
}

/// Returns a log on a full disk whose last block holds a purge of all entries, and the next index.
fn purged_in_the_last_block(dir: &Path, fs: &FailingDisk) -> (Walog, Driver, u64) {
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs.clone()), dir, options()).expect("opens");
    while walog.stats().spares < 3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    fs.full.store(true, Ordering::SeqCst);
    let log = walog.group(GroupId(1));
    let index = (0..1000).find(|index| {
        let (done, result_rx) = done();
        log.append(vec![entry(*index)], done);
        driver.step();
        result_rx.recv().expect("the replica responds").is_err()
    });
    let index = index.expect("the log gets full");
    // Only the two reserved segments have blocks left, 15 each.
    for nth in 0..29u32 {
        log.save_vote(Bytes::from(nth.to_le_bytes().to_vec()), Box::new(|result| result.expect("vote")));
        driver.step();
    }
    log.purge(id(index - 1), Box::new(|result| result.expect("purge")));
    driver.step();
    let (voted, result_rx) = done();
    log.save_vote(Bytes::from_static(b"one too many"), voted);
    assert!(matches!(result_rx.recv().expect("the replica responds"), Err(LogError::Full(_))), "{:?}", walog.stats());
    (walog, driver, index)
}

#[test]
fn a_purge_in_the_last_block_of_a_full_disk_frees_the_log() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, mut driver, index) = purged_in_the_last_block(dir.path(), &fs);
    for _ in 0..3 {
        assert_ne!(driver.idle(), Step::Stopped);
    }
    walog.group(GroupId(1)).append(vec![entry(index)], Box::new(|result| result.expect("append")));
    assert_eq!(driver.step(), Step::Wrote);
}

#[test]
fn a_purge_in_the_last_block_of_a_full_disk_frees_the_log_after_a_restart() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let fs = FailingDisk::default();
    let (walog, driver, index) = purged_in_the_last_block(dir.path(), &fs);
    drop((walog, driver));
    let (walog, mut driver) = Walog::open_driven(Arc::new(fs), dir.path(), options()).expect("opens");
    assert_ne!(driver.idle(), Step::Stopped);
    walog.group(GroupId(1)).append(vec![entry(index)], Box::new(|result| result.expect("append")));
    assert_eq!(driver.step(), Step::Wrote);
}
