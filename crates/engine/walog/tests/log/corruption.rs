//! Corrupt, truncated and foreign segments.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anabranch_runtime::fs::{Fs, StdFs};
use anabranch_types::GroupId;
use anabranch_walog::{Entry, LogError, OpenError, Options, Step, Walog};
use bytes::Bytes;

use crate::{append, done, entry, id, open, options, purge};

#[test]
fn corruption_quarantines_only_the_affected_group() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    let (hit, spared) = (walog.group(GroupId(1)), walog.group(GroupId(2)));
    append(&hit, 0).expect("append");
    hit.save_vote(Bytes::from_static(b"the only vote"), Box::new(drop));
    append(&spared, 0).expect("append");
    walog.close();
    let path = dir.path().join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    let vote = bytes.windows(13).position(|window| window == b"the only vote").expect("the vote");
    bytes[vote] ^= 4;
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
    bytes[4096 + 6 * 4096 + 20] ^= 6;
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
