//! Corruption that costs only the frame that it hits.

use std::path::Path;

use anabranch_types::GroupId;
use anabranch_walog::{Entry, GroupLog, LogId, Walog};
use bytes::Bytes;
use tempfile::TempDir;

use crate::{append, entry, id, open, purge};

const GROUP: GroupId = GroupId(1);
/// Of a batch and of its first frame.
const HEADERS_BYTES: usize = 64 + 48;

/// A closed log with entries 0 to 5, one per batch, and what `then` adds.
fn log_of_six(then: impl FnOnce(&GroupLog)) -> TempDir {
    let dir = tempfile::tempdir().expect("temporary directory");
    let walog = open(dir.path());
    (0..6).for_each(|index| append(&walog.group(GROUP), index).expect("append"));
    then(&walog.group(GROUP));
    walog.close();
    dir
}

/// Applies `mask` to the byte that lies `before` bytes before `body`.
fn flip(dir: &Path, body: &[u8], before: usize, mask: u8) {
    let path = dir.join("segment-0000000000000001.log");
    let mut bytes = std::fs::read(&path).expect("read");
    let at = bytes.windows(body.len()).position(|window| window == body).expect("the body");
    bytes[at - before] ^= mask;
    std::fs::write(path, bytes).expect("write");
}

fn holes(log: &GroupLog) -> Vec<u64> {
    log.holes().iter().map(|hole| hole.id.index).collect()
}

fn assert_has_entries_from(log: &GroupLog, first: u64) {
    assert_eq!(log.read(first..6, u64::MAX), Ok((first..6).map(entry).collect()));
}

#[test]
fn holes_quarantine_their_group_until_a_flushed_state_covers_them_all() {
    let dir = log_of_six(|_| {});
    flip(dir.path(), &entry(1).body, 0, 1);
    flip(dir.path(), &entry(3).body, 0, 1);
    for flushed in [id(0), id(2), LogId { term: 2, index: 4 }] {
        let walog = open(dir.path());
        let log = walog.group(GROUP);
        log.purge_holes(flushed).expect("the log has space");
        assert_eq!((holes(&log), log.state().purged), (vec![1, 3], None));
        assert!(log.quarantine().is_some() && append(&log, 6).is_err());
        assert_eq!(walog.stats().segments, 2, "only the first open adds a segment");
        walog.close();
    }
    let walog = open(dir.path());
    walog.group(GROUP).purge_holes(id(3)).expect("the log has space");
    append(&walog.group(GROUP), 6).expect("append");
    walog.close();
    let walog = open(dir.path());
    assert_has_entries_from(&walog.group(GROUP), 4);
    walog.close();
}

#[test]
fn an_abandoned_group_keeps_its_entries_until_they_would_fill_the_log() {
    let dir = log_of_six(|_| {});
    flip(dir.path(), &entry(3).body, 0, 1);
    let walog = open(dir.path());
    walog.group(GROUP).abandon_holes();
    let other = walog.group(GroupId(2));
    // Each round writes 8 KiB, and the quota is 1 MiB.
    for index in 0..200 {
        append(&other, index).expect("the log has space");
        purge(&other, index).expect("purge");
        assert!(index > 20 || holes(&walog.group(GROUP)) == [3]);
    }
    walog.close();
    assert!(dir.path().join("quarantined-0000000000000001.log").exists());
    let walog = open(dir.path());
    assert_eq!(Vec::from_iter(walog.quarantined().iter().map(|found| found.group)), [Some(GROUP)]);
    walog.close();
}

#[test]
fn a_purged_entry_a_truncated_entry_and_a_replaced_vote_may_be_corrupt() {
    let dir = log_of_six(|log| {
        log.save_vote(Bytes::from("old vote"), Box::new(drop));
        append(log, 6).expect("append");
        log.truncate_after(Some(id(5)), Box::new(drop));
        log.save_vote(Bytes::from("new vote"), Box::new(drop));
        purge(log, 1).expect("purge");
    });
    for body in [entry(1).body, entry(6).body, Bytes::from("old vote")] {
        flip(dir.path(), &body, 0, 0xff);
    }
    let walog = open(dir.path());
    assert_eq!(walog.quarantined(), vec![]);
    assert_eq!(walog.group(GROUP).state().vote, Some(Bytes::from("new vote")));
    assert_has_entries_from(&walog.group(GROUP), 2);
    walog.close();
}

#[test]
fn one_flipped_bit_in_a_header_is_corrected_and_reported() {
    for before in (1..=HEADERS_BYTES).step_by(5) {
        let dir = log_of_six(|_| {});
        flip(dir.path(), &entry(3).body, before, 1 << (before % 8));
        let walog = open(dir.path());
        assert_eq!((walog.quarantined(), walog.suspect_files().len()), (vec![], 1), "{before}");
        assert_has_entries_from(&walog.group(GROUP), 0);
        walog.close();
    }
}

#[test]
fn a_loop_of_failed_starts_adds_only_one_segment() {
    let dir = log_of_six(|_| {});
    flip(dir.path(), &entry(2).body, 1, 0xff);
    for _ in 0..4 {
        let walog = open(dir.path());
        assert!(walog.group(GROUP).quarantine().is_some());
        assert_eq!(walog.stats().segments, 2);
        walog.close();
    }
}

#[test]
fn a_salvage_reads_past_a_lost_frame_even_after_a_start_has_renamed_its_segment() {
    let dir = log_of_six(|_| {});
    flip(dir.path(), &entry(2).body, 1, 0xff);
    flip(dir.path(), &entry(3).body, 0, 0xff);
    flip(dir.path(), &entry(4).body, 0, 1);
    let walog = open(dir.path());
    // Later batches confirm the quarantine, after which the log renames the segment.
    walog.group(GroupId(2)).remove(Box::new(drop));
    walog.close();
    assert!(dir.path().join("quarantined-0000000000000001.log").exists());
    let (walog, _) = Walog::open_read_only(dir.path()).expect("the log opens");
    assert_eq!(holes(&walog.group(GROUP)), vec![2, 3]);
    assert_has_entries_from(&walog.group(GROUP), 4);
}

#[test]
fn a_salvage_ends_where_lost_frames_may_have_replaced_earlier_entries() {
    let later = |index| Entry { id: LogId { term: 2, index }, ..entry(index + 50) };
    let dir = log_of_six(|log| {
        log.truncate_after(Some(id(4)), Box::new(drop));
        log.append(vec![later(5), later(6)], Box::new(drop));
    });
    // These header bytes mean group 1 and a truncation.
    flip(dir.path(), &[0, 0, 0, 0, 1, 0, 0, 0, 2, 1], 0, 0xff);
    flip(dir.path(), &later(5).body, 1, 0xff);
    let (walog, corrupt) = Walog::open_read_only(dir.path()).expect("the log opens");
    assert_eq!((walog.group(GROUP).state().last, corrupt[0].group), (Some(id(5)), Some(GROUP)));
}
