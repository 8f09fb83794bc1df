use super::*;
use crate::bounds::Bounds;
use crate::manifest::{Records, Segment, Unread, id_at};
use anabranch_runtime::{Random, SeededRandom};
use anabranch_types::{Counter, ShardEpoch, ShardId, Timestamp};
use std::time::Duration;

const STREAM: StreamUid = StreamUid(1);
const DAY: Duration = Duration::from_secs(86_400);

fn id(backup: u64) -> String {
    id_at(Timestamp::from_millis(backup))
}

/// Number 0 is the state of `backup`, and the others are its segments.
fn object(backup: u64, number: u64) -> ObjectRef {
    ObjectRef {
        name: format!("objects/{}/{number:032x}", id(backup)),
        bytes: number,
        checksum: 0,
        expanded_bytes: None,
    }
}

fn backup(number: u64, segments: &[ObjectRef]) -> Backup {
    let segment = |object: &ObjectRef| Segment {
        object: object.clone(),
        records: 1,
        first: (ShardId(0), Counter::new(0, 1, 0)),
        last_arrival: Timestamp::EPOCH,
    };
    let records = Records { segments: segments.iter().map(segment).collect(), ..Records::default() };
    let manifest = Manifest {
        id: id(number),
        created: Timestamp::from_millis(number),
        cluster: 1,
        account: String::new(),
        generation: 0,
        tables: 1,
        consumer_groups: 1,
        state: object(number, 0),
        streams: [(STREAM, records)].into(),
        problems: Vec::new(),
    };
    let own = Bounds { retention: DAY, cuts: [(ShardId(0), Counter::new(0, 1, 0))].into() };
    let bounds = [(STREAM, ExportBounds { before: own.clone(), after: own })].into();
    Backup { manifest, bounds, identities: [table(1), Identity::Group { id: 1 }].into() }
}

fn table(created_millis: u64) -> Identity {
    Identity::Table { name: "leases".to_owned(), created_millis }
}

/// Changes the stream before the backup began.
fn change(backup: &mut Backup, change: impl Fn(&mut Bounds)) {
    let bounds = backup.bounds.get_mut(&STREAM).unwrap();
    change(&mut bounds.before);
    change(&mut bounds.after);
}

fn trim(bounds: &mut Bounds, shard: u32) {
    bounds.cuts.insert(ShardId(shard), Counter::new(0, 2, 0));
}

fn stays(old: &Backup, new: &Backup) -> bool {
    decide(Some(&Old { backup: old, kept: &id(1), is_pinned: false }), &ordinary(new)).replaced.is_none()
}

fn add_gap(backup: &mut Backup) {
    let counter = Counter::new(0, 1, 0);
    let shard = ShardEpoch { created_s: 0, shard: ShardId(0) };
    let gap = Unread { stream: "orders".to_owned(), shard, from: counter, until: counter };
    backup.manifest.streams.get_mut(&STREAM).unwrap().unread.push(gap);
}

fn garbage(objects: &[ObjectRef]) -> Garbage {
    objects.iter().map(|object| (object.name.clone(), object.bytes)).collect()
}

fn ordinary(backup: &Backup) -> New<'_> {
    New { backup, uploaded: &[], has_diverged: false, is_kept: false }
}

#[test]
fn a_replaced_backup_loses_the_objects_that_neither_neighbour_uses() {
    let second = backup(2, &[object(1, 1), object(2, 1), object(2, 2)]);
    let third = backup(3, &[object(2, 2), object(3, 2)]);
    let old = Old { backup: &second, kept: &id(1), is_pinned: false };
    let new = New { uploaded: &[object(3, 1), object(3, 2)], ..ordinary(&third) };
    let unused = garbage(&[object(2, 0), object(2, 1), object(3, 1)]);
    assert_eq!(decide(Some(&old), &new), Succession { replaced: Some(id(2)), garbage: unused, kept: id(1) });
    assert_eq!(decide(Some(&old), &New { is_kept: true, ..new }).kept, id(3));
}

#[test]
fn a_backup_stays_whole_if_it_is_kept_or_pinned_or_the_cluster_lost_its_records() {
    let second = backup(2, &[object(2, 1)]);
    let third = backup(3, &[]);
    for (kept, is_pinned, has_diverged) in [(2, false, false), (1, true, false), (1, false, true)] {
        let old = Old { backup: &second, kept: &id(kept), is_pinned };
        let succession = decide(Some(&old), &New { has_diverged, ..ordinary(&third) });
        assert_eq!(succession, Succession { replaced: None, garbage: Garbage::new(), kept: id(2) });
    }
}

#[test]
fn a_backup_stays_only_if_the_next_one_has_less() {
    let reductions: [fn(&mut Backup); 7] = [
        |backup| backup.bounds.clear(),
        |backup| change(backup, |bounds| bounds.retention = DAY / 2),
        |backup| change(backup, |bounds| trim(bounds, 0)),
        |backup| change(backup, |bounds| trim(bounds, 1)),
        |backup| _ = backup.identities.remove(&table(1)),
        |backup| _ = backup.identities.remove(&Identity::Group { id: 1 }),
        add_gap,
    ];
    for (number, reduce) in reductions.into_iter().enumerate() {
        let mut old = backup(2, &[]);
        let mut new = backup(3, &[]);
        reduce(&mut new);
        assert!(stays(&old, &new), "reduction {number}");
        reduce(&mut old);
        assert!(!stays(&old, &new), "reduction {number} in both");
        assert!(!stays(&old, &backup(3, &[])), "reduction {number} undone");
    }
}

#[test]
fn a_backup_stays_if_the_next_one_has_another_table_or_group_of_the_same_name() {
    for identities in [[table(2), Identity::Group { id: 1 }], [table(1), Identity::Group { id: 2 }]] {
        assert!(stays(&backup(2, &[]), &Backup { identities: identities.into(), ..backup(3, &[]) }));
    }
}

#[test]
fn a_trim_during_a_backup_keeps_that_one_and_the_one_before() {
    let mut during = backup(3, &[]);
    trim(&mut during.bounds.get_mut(&STREAM).unwrap().after, 0);
    let mut next = backup(4, &[]);
    change(&mut next, |bounds| trim(bounds, 0));
    assert!(stays(&backup(2, &[]), &during) && stays(&during, &next));
}

#[test]
fn a_series_stores_exactly_the_objects_of_its_remaining_backups() {
    for seed in 0..50 {
        let random = SeededRandom::new(seed);
        let sometimes = || random.u64().is_multiple_of(5);
        let mut remaining: Vec<Backup> = Vec::new();
        let mut stored = Garbage::new();
        let mut segments = Vec::new();
        let mut kept = String::new();
        for number in 1..30 {
            let uploaded = [0, 1, 2].map(|part| object(number, part));
            stored.extend(garbage(&uploaded));
            segments.extend_from_slice(&uploaded[1..]);
            // Segments expire, or are merged.
            segments.retain(|_| !sometimes());
            let next = backup(number, &segments);
            let old = remaining.last().map(|backup| Old { backup, kept: &kept, is_pinned: sometimes() });
            let is_kept = old.is_none() || sometimes();
            let new = New { backup: &next, uploaded: &uploaded, has_diverged: sometimes(), is_kept };
            let succession = decide(old.as_ref(), &new);

            remaining.retain(|backup| Some(&backup.manifest.id) != succession.replaced.as_ref());
            remaining.push(next);
            stored.retain(|name, _| !succession.garbage.contains_key(name));
            kept = succession.kept;
            let used: Vec<_> = remaining.iter().flat_map(|backup| backup.manifest.objects()).cloned().collect();
            assert_eq!(stored, garbage(&used), "seed {seed}, backup {number}");
        }
    }
}
