//! The quota, the reserve and the reuse of segments.

use std::sync::Arc;

use anabranch_runtime::fs::{Fs, StdFs};
use anabranch_types::GroupId;
use anabranch_walog::{Entry, LogError, Options, Space, Step, Walog};
use bytes::Bytes;

use crate::{append, append_reserved, done, entry, id, open, options, purge};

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
fn entries_are_kept_up_to_the_lag_limit_and_for_less_on_a_disk_that_is_low_on_space() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let limits = Options { lag_bytes_max: 200 << 10, long_bytes: 40 << 10, ..options() };
    let walog = Walog::open(Arc::new(StdFs), dir.path(), limits).expect("open");
    let (idle, busy) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    append(&idle, 0).expect("append");
    // Each append takes a block of 4 KiB, and so does a witness between two of them.
    (0..15).for_each(|index| append(&busy, index).expect("append"));
    assert!(idle.can_keep(0));
    walog.set_low_on_space(true);
    assert!(!idle.can_keep(0) && busy.can_keep(14));
    walog.set_low_on_space(false);
    (15..55).for_each(|index| append(&busy, index).expect("append"));
    assert!(!idle.can_keep(0), "the entries of the other group count too");
    assert!(idle.can_keep(1), "a replica that lacks nothing costs nothing");
    assert!(busy.can_keep(50));
    purge(&busy, 50).expect("purge");
    assert!(!busy.can_keep(50) && busy.can_keep(51));
    walog.close();
}

#[test]
fn kept_entries_never_hold_a_log_under_pressure() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let (log, mut index) = (walog.group(GroupId(1)), 0);
    while !log.is_under_pressure() {
        append(&log, index).expect("append");
        index += 1;
    }
    // Entry 3 is in the first segment, but less than half of the quota was written after it.
    assert!(!log.can_keep(3) && log.can_keep(index - 1));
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
fn an_erasure_removes_purged_entries_from_all_files_once_every_group_has_purged() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options()).expect("open");
    let [busy, idle] = [1, 2].map(|group| walog.group(GroupId(group)));
    let mut settle = || while driver.idle() == Step::Wrote {};
    let files_with = |byte: u8| {
        let files = std::fs::read_dir(dir.path()).expect("listed").flatten();
        let contents = files.map(|file| std::fs::read(file.path()).expect("read"));
        contents.filter(|bytes| bytes.windows(64).any(|window| window == [byte; 64])).count()
    };
    for index in 0..60 {
        busy.append(vec![Entry { id: id(index), ..entry(200) }], Box::new(drop));
        settle();
    }
    busy.purge(id(59), Box::new(drop));
    idle.append(vec![entry(0)], Box::new(drop));
    settle();
    assert!(files_with(200) > 3, "the spares hold purged entries");

    walog.begin_erasure().expect("begun");
    busy.append(vec![entry(60)], Box::new(drop));
    settle();
    assert!(!walog.is_erased() && idle.is_under_pressure() && !idle.can_keep(0));
    assert!(!busy.is_under_pressure() && busy.can_keep(60));
    idle.purge(id(0), Box::new(drop));
    settle();
    assert!(walog.is_erased() && !idle.is_under_pressure());
    assert_eq!(files_with(200), 0);
    walog.close();

    let walog = open(dir.path());
    assert!(walog.quarantined().is_empty());
    assert_eq!(walog.group(GroupId(1)).state().last, Some(id(60)));
    walog.close();
}

#[test]
fn a_log_that_saves_space_prepares_its_spares_as_it_fills() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = Options { saves_space: true, segment_bytes: 256 << 10, quota_bytes: 4 << 20, ..options() };
    let (walog, mut driver) = Walog::open_driven(Arc::new(StdFs), dir.path(), options).expect("opens");
    let log = walog.group(GroupId(1));
    walog.set_low_on_space(true);

    // Each entry takes one of a segment's 64 blocks.
    for (indexes, expected) in [(0..8, (1, 0, false)), (8..32, (1, 3, false)), (32..80, (2, 3, true))] {
        for index in indexes {
            log.append_reserved(vec![entry(index)], Box::new(|written| written.expect("it fits")));
            assert_eq!(driver.step(), Step::Wrote);
        }
        let stats = walog.stats();
        assert_eq!((stats.segments, stats.spares, log.is_under_pressure()), expected);
    }
}
