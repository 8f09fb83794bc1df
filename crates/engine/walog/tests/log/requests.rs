//! Appends, purges, votes and reads, and what survives reopening.

use std::sync::{Arc, mpsc};

use anabranch_runtime::fs::StdFs;
use anabranch_types::{GroupId, Monotonic};
use anabranch_walog::{Entry, GroupLog, LogError, LogId, OpenError, Options, Step, Walog};
use bytes::Bytes;

use crate::{append, done, entry, id, open, options, purge};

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
    let hangs_at = |now_s| log.hangs(Monotonic::from_secs(now_s));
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
    let crc = crc_fast::crc32_iscsi(&bytes[12..48]);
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

#[test]
fn released_entries_leave_the_cache_once_they_are_durable_and_stay_readable() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = Options { segment_bytes: 1 << 20, quota_bytes: 8 << 20, cache_bytes: 1 << 20, ..options() };
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options).expect("the log opens");
    let log = walog.group(GroupId(1));
    let entries: Vec<Entry> = (0..300).map(entry).collect();
    log.append(entries.clone(), Box::new(|written| written.expect("the disk works")));
    log.release_cached(227);
    assert_eq!(walog.stats().cached_bytes, 300_000);

    assert_eq!(driver.step(), Step::Wrote);
    log.release_cached(227);
    assert_eq!(walog.stats().cached_bytes, 200_000, "the newest 128 of the released entries stay");
    assert_eq!(log.read(0..300, u64::MAX).expect("read"), entries);
    assert_eq!(walog.stats().counters.disk_reads, 100);
}

#[test]
fn a_pending_append_waits_for_the_recycling_of_one_segment_only() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("the log opens");
    let log = walog.group(GroupId(1));
    for index in 0..80 {
        log.append(vec![entry(index)], Box::new(drop));
        assert_eq!(driver.step(), Step::Wrote);
    }
    log.purge(id(79), Box::new(drop));
    assert_eq!(driver.step(), Step::Wrote);

    // This batch confirms the purge, and another append arrives before the segments are recycled.
    let same = log.clone();
    log.append(vec![entry(80)], Box::new(move |_| same.append(vec![entry(81)], Box::new(drop))));
    assert_eq!(driver.step(), Step::Wrote);
    assert_eq!(walog.stats().counters.segments_recycled, 1);
    assert_eq!(driver.step(), Step::Wrote);
    assert_eq!(walog.stats().segments, 1);
}
