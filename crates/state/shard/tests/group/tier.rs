//! Uploads, releases and removals by example and in random histories, and the objects that they describe.

use crate::forgetting::forget;
use crate::world::{Op, World, create, put_one, steps};
use anabranch_shard::*;
use anabranch_types::*;
use bytes::Bytes;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const STREAM: StreamUid = StreamUid(1);
const LOCAL: Duration = Duration::from_secs(1);
const RETENTION: Duration = Duration::from_secs(60);

/// A group, and the objects that its leader has uploaded.
struct Tiered {
    world: World,
    objects: BTreeMap<ObjectName, Bytes>,
    starts_at_newest: bool,
}

fn mark(chunk: &StoredChunk) -> RecordMark {
    RecordMark { counter: chunk.last(), arrival: chunk.arrival() }
}

fn name(shard: &Shard, number: u64) -> ObjectName {
    ObjectName { cluster: ClusterId(9), stream: shard.stream, shard: shard.epoch.shard, number, generation: 3 }
}

impl Tiered {
    fn new() -> Self {
        let mut world = World::new();
        world.run(&EnableExtents.encode());
        Tiered { world, objects: BTreeMap::new(), starts_at_newest: false }
    }

    /// One tiered shard with an object for each of `count` records. All are still on disk.
    fn with_objects(count: u8) -> Self {
        let mut tiered = Tiered::new();
        tiered.world.run(&create(1, 1, RETENTION).encode());
        tiered.configure(STREAM);
        for nth in 0..count {
            tiered.put(nth);
            tiered.upload(ShardNo(0));
        }
        tiered
    }

    fn shard(&self) -> Shard {
        self.world.state.shard_by_no(ShardNo(0)).expect("it was created").clone()
    }

    fn row(&self) -> TierRow {
        *self.shard().tier.expect("an upload has begun")
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.world.now_ms)
    }

    fn put(&mut self, nth: u8) {
        self.world.now_ms += 10;
        self.world.run(&put_one(nth.into(), self.world.now_ms, 0, HashKey::MIN, &[nth; 100]));
    }

    fn run(&mut self, step: TierStep) {
        let response = self.world.run(&Tier { steps: vec![step] }.encode());
        assert_eq!(Outcome::decode(&response), Ok(Outcome::Tiered));
    }

    fn step(&mut self, step: ObjectStep) {
        self.run(TierStep::Shard(STREAM, ShardId(0), step));
    }

    fn configure(&mut self, stream: StreamUid) {
        self.run(TierStep::Configure { stream, version: 5, local_retention: Some(LOCAL) });
    }

    /// The first release closes the open bucket, and the second one removes it.
    fn release_all(&mut self) {
        self.world.now_ms += 2_000;
        for _ in 0..2 {
            self.run(TierStep::Release { now: self.now() });
        }
    }

    /// Uploads all of a shard's further records as one object, with a page for each chunk.
    fn upload(&mut self, no: ShardNo) {
        let shard = self.world.state.shard_by_no(no).expect("it exists").clone();
        let plan = self.world.state.read_plan(no, counter_after(shard.uploaded())).expect("it exists");
        let buckets = &self.world.disk.buckets;
        let entries =
            plan.steps.iter().flat_map(|step| buckets[&step.bucket].range(step.from.to_vec()..step.to.to_vec()));
        let chunks: Vec<_> = entries.map(|(key, value)| StoredChunk::of_entry(key, value).expect("intact")).collect();
        let Some(last) = chunks.last().map(mark) else { return };
        let number = shard.tier.as_ref().map_or(0, |row| row.next);
        let mut builder = ObjectBuilder::new(name(&shard, number), shard.uploaded(), 0);
        chunks.chunks(1).for_each(|page| builder.add(page));
        let object = builder.finish(last).expect("few pages");
        self.objects.insert(object.header.name, object.bytes);
        let begin = ObjectStep::Begin { generation: 3, number, last };
        let finish = ObjectStep::Finish { generation: 3, number, bytes: object.plain_bytes, kept_from: Counter::ZERO };
        for step in [begin, finish] {
            self.run(TierStep::Shard(shard.stream, shard.epoch.shard, step));
        }
    }

    /// The header with the record of `target`, or the counters that cannot be read.
    fn search(&self, shard: &Shard, target: Target) -> Result<ObjectHeader, std::ops::Range<Counter>> {
        let mut search = ObjectSearch::new(shard.tier.as_ref().expect("it is tiered"), target).expect("uploaded");
        if self.starts_at_newest {
            search.start_at_newest();
        }
        while let Some(name) = search.probe().map(|number| name(shard, number)) {
            match self.objects.get(&name).map(|bytes| ObjectHeader::decode(name, bytes).expect("intact")) {
                Some(header) if search.observe(&header) => return Ok(header),
                Some(_) => {}
                None => search.unreadable(),
            }
        }
        assert!(search.candidates().all(|number| !self.objects.contains_key(&name(shard, number))));
        Err(search.remaining())
    }

    /// The counters of a shard's visible records, first from the tier and then from the disk.
    fn counters(&self, no: ShardNo) -> Vec<Counter> {
        let state = &self.world.state;
        let shard = state.shard_by_no(no).expect("it exists");
        let mut found = Vec::new();
        let mut from = Counter::ZERO;
        while let Some(target) = state.released_target(shard, from, Timestamp::EPOCH) {
            let page = self.search(shard, target).expect("no object is lost").page_of(target).expect("it reaches");
            let stored = self.objects[&page.object].slice(page.stored().start as usize..page.stored().end as usize);
            for chunk in page.decode(stored).expect("intact") {
                found.extend(chunk.records().expect("intact").flatten().map(|record| record.counter));
            }
            from = page.counters().end;
        }
        let local = self.world.disk.read(&state.read_plan(no, from).expect("it exists"));
        found.extend(local.iter().map(|record| record.counter));
        found
    }
}

#[test]
fn a_record_stays_on_disk_until_its_upload_has_finished_and_its_local_retention_has_passed() {
    let mut tiered = Tiered::with_objects(1);
    tiered.run(TierStep::Release { now: tiered.now() });
    assert_eq!(tiered.row().released, None);
    tiered.put(1);
    let newest = tiered.shard().newest.expect("it has records");
    let last = RecordMark { counter: newest.last, arrival: newest.arrival };
    tiered.step(ObjectStep::Begin { generation: 3, number: 1, last });
    tiered.release_all();
    assert_eq!(tiered.row().released, None, "the bucket has a record whose upload has only begun");
    assert!(tiered.world.state.release_plan(tiered.now(), None).overdue_bytes > 0);
    tiered.upload(ShardNo(0));
    tiered.release_all();
    assert_eq!(tiered.row().released, Some(last));
    assert!(tiered.world.disk.buckets.is_empty());
    assert_eq!(tiered.counters(ShardNo(0)).len(), 2);
}

#[test]
fn a_checked_release_keeps_a_bucket_with_one_unchecked_record() {
    let mut tiered = Tiered::with_objects(2);
    tiered.world.now_ms += 2_000;
    let last = tiered.row().uploaded.expect("it has objects");
    let below = |counter| Checked::from([((STREAM, ShardId(0)), counter)]);
    for checked in [Checked::new(), Checked::new(), below(last.counter)] {
        tiered.run(TierStep::ReleaseChecked { now: tiered.now(), checked });
        assert_eq!(tiered.row().released, None);
    }
    let checked = tiered.world.state.release_plan(tiered.now(), None).ends(&tiered.world.state);
    assert_eq!(checked, below(last.counter.next()));
    tiered.run(TierStep::ReleaseChecked { now: tiered.now(), checked });
    assert_eq!(tiered.row().released, Some(last));
}

#[test]
fn a_sealed_shard_whose_records_are_all_in_the_tier_is_not_empty_after_a_restart() {
    let mut tiered = Tiered::with_objects(3);
    tiered.world.run(&Seal { stream: STREAM, shard: ShardId(0), closed: tiered.now() }.encode());
    tiered.release_all();
    let before = tiered.shard();
    assert!(before.extents.is_empty() && before.newest.is_some());
    tiered.world.state = tiered.world.disk.load();
    assert_eq!(tiered.shard(), before);
}

#[test]
fn a_shard_is_not_forgotten_while_the_tier_has_a_visible_record() {
    let mut tiered = Tiered::with_objects(2);
    tiered.release_all();
    assert_eq!(tiered.shard().extents, []);
    assert!(!forget(&mut tiered.world, 0));
    tiered.world.run(&Tick { now: tiered.now().plus(RETENTION) }.encode());
    assert!(forget(&mut tiered.world, 0));
}

#[test]
fn a_logged_range_never_changes_and_late_or_wrong_steps_do_nothing() {
    let mut tiered = Tiered::with_objects(1);
    tiered.put(1);
    let newest = tiered.shard().newest.expect("it has records");
    let last = RecordMark { counter: newest.last, arrival: newest.arrival };
    let uploaded = tiered.row().uploaded;
    let removal = Removal { at: tiered.now(), below: 1, kept_from: Counter::ZERO };
    let finish = |generation, number| ObjectStep::Finish { generation, number, bytes: 1, kept_from: Counter::ZERO };
    let before = tiered.row();
    for step in [
        ObjectStep::Begin { generation: 3, number: 0, last },
        ObjectStep::Begin { generation: 2, number: 1, last },
        ObjectStep::Begin { generation: 3, number: 1, last: RecordMark { counter: last.counter.next(), ..last } },
        finish(3, 0),
        finish(3, 1),
        ObjectStep::Expire { removal, hidden: uploaded, oldest: None, bytes: 1 },
        ObjectStep::Removed(removal),
        ObjectStep::GiveUp(Counter::ZERO..last.counter.next()),
    ] {
        tiered.step(step.clone());
        assert_eq!(tiered.row(), before, "{step:?}");
    }
    tiered.step(ObjectStep::Begin { generation: 3, number: 1, last });
    tiered.put(2);
    tiered.upload(ShardNo(0));
    assert_eq!(tiered.row().uploaded, Some(last), "the second leader has to complete the first range");
}

#[test]
fn objects_count_as_deleted_only_after_their_records_have_expired_and_their_removal_is_done() {
    let mut tiered = Tiered::with_objects(3);
    tiered.release_all();
    let hidden = tiered.row().uploaded;
    let expired_before = |tiered: &Tiered| tiered.world.state.expired_before(&tiered.shard(), Counter::new(3, 0, 0));
    assert!(expired_before(&tiered) < hidden.expect("uploaded").arrival, "a release is no expiry");
    tiered.world.run(&Tick { now: tiered.now().plus(RETENTION) }.encode());
    assert!(expired_before(&tiered) > hidden.expect("uploaded").arrival);
    assert_eq!(tiered.counters(ShardNo(0)), []);
    let removal = Removal { at: tiered.now(), below: 3, kept_from: Counter::ZERO };
    tiered.step(ObjectStep::Expire { removal, hidden, oldest: None, bytes: tiered.row().uploaded_bytes });
    let row = tiered.row();
    assert_eq!((row.deleted, row.first, row.bytes(), row.removals), (0, 3, 0, vec![removal]));
    tiered.step(ObjectStep::Removed(removal));
    assert_eq!((tiered.row().deleted, tiered.row().removals), (3, Vec::new()));
}

/// An empty shard of the next generation, after the import of `row`.
fn imported(row: &TierRow, visible_from: Timestamp) -> Tiered {
    let mut restored = Tiered::new();
    restored.world.run(&PrepareImport { stream: STREAM, generation: 4 }.encode());
    restored.world.run(&create(1, 1, RETENTION).encode());
    let import = ImportRow { stream: STREAM, shard: ShardId(0), row: row.clone(), visible_from, cut: None };
    let command = Tier { steps: vec![TierStep::Import(Box::new(import))] };
    assert_eq!(Command::decode(1, &command.encode()), Ok(Command::Tier(command.clone())));
    restored.world.run(&command.encode());
    restored.world.state = restored.world.disk.load();
    restored
}

#[test]
fn an_imported_row_serves_the_objects_of_its_source_and_continues_in_its_own_folder() {
    let source = Tiered::with_objects(3);
    assert_eq!(imported(&source.row(), Timestamp::EPOCH).shard().tier, None, "the row names no folder");
    let row = source.row().referenced((ClusterId(9), STREAM)).expect("it has objects");
    assert_eq!(TierRow::decode(&row.encode()).as_ref(), Ok(&row));
    let mut restored = imported(&row, Timestamp::EPOCH);
    restored.objects = source.objects.clone();
    assert_eq!(restored.counters(ShardNo(0)), source.counters(ShardNo(0)));

    restored.world.now_ms = source.world.now_ms;
    restored.put(3);
    let newest = restored.shard().newest.expect("it has records");
    let last = RecordMark { counter: newest.last, arrival: newest.arrival };
    restored.step(ObjectStep::Begin { generation: 4, number: 3, last });
    let names = [2, 3].map(|number| restored.row().name((ClusterId(10), STREAM), ShardId(0), number));
    assert_eq!(names.map(|name| (name.cluster.0, name.generation)), [(9, 3), (10, 4)]);
}

#[test]
fn an_import_hides_the_records_that_had_expired_and_those_of_objects_that_are_gone() {
    let source = Tiered::with_objects(3);
    let mut row = source.row().referenced((ClusterId(9), STREAM)).expect("it has objects");
    let visible = |row: &TierRow, visible_from| {
        Tiered { objects: source.objects.clone(), ..imported(row, visible_from) }.counters(ShardNo(0))
    };
    let all = source.counters(ShardNo(0));
    assert_eq!(visible(&row, source.now()), all[2..]);
    let (name, bytes) = source.objects.iter().nth(1).expect("three objects");
    row.start_at(Some(&ObjectHeader::decode(*name, bytes).expect("intact")));
    assert_eq!(visible(&row, Timestamp::EPOCH), all[1..]);
    row.start_at(None);
    assert_eq!(visible(&row, Timestamp::EPOCH), []);
}

#[test]
fn a_setting_from_an_older_catalog_is_ignored() {
    let mut tiered = Tiered::with_objects(0);
    for (version, expected) in [(4, Some(LOCAL)), (6, None)] {
        tiered.run(TierStep::Configure { stream: STREAM, version, local_retention: None });
        assert_eq!(tiered.world.disk.load().stream(STREAM).expect("it exists").local_retention, expected);
    }
}

#[test]
fn the_row_of_a_shard_does_not_grow_with_its_objects() {
    let bytes = |count| {
        let mut tiered = Tiered::with_objects(count);
        tiered.release_all();
        let rows = tiered.world.disk.rows.iter().filter(|(key, _)| key.starts_with(b"Ss"));
        rows.map(|(_, value)| value.len()).sum::<usize>()
    };
    assert_eq!(bytes(2), bytes(200));
}

#[test]
fn a_search_by_time_among_100_000_objects_reads_at_most_18_headers() {
    const COUNT: u64 = 100_000;
    let shard = Tiered::with_objects(0).shard();
    let last =
        |number: u64| RecordMark { counter: Counter::new(3, number, 0), arrival: Timestamp::from_millis(number) };
    let header = |number: u64| {
        let builder = ObjectBuilder::new(name(&shard, number), number.checked_sub(1).map(last), 0);
        builder.finish(last(number)).expect("one page").header
    };
    let mut row = TierRow::default();
    row.next = COUNT;
    row.uploaded = Some(last(COUNT - 1));
    for wanted in (0..COUNT).step_by(997).chain([COUNT - 1]) {
        let target = Target { from: Counter::ZERO, at: last(wanted).arrival };
        let mut search = ObjectSearch::new(&row, target).expect("it is uploaded");
        let found = (0..18).find_map(|_| search.probe().filter(|number| search.observe(&header(*number))));
        assert_eq!(found, Some(wanted));
    }
}

fn any_counter() -> impl Strategy<Value = Counter> {
    (0u64..1 << 62).prop_map(|bits| Counter::from_bits(bits).expect("63 bits"))
}

fn any_time() -> impl Strategy<Value = Timestamp> {
    (0u64..1 << 47).prop_map(Timestamp::from_millis)
}

fn any_mark() -> impl Strategy<Value = RecordMark> {
    (any_counter(), any_time()).prop_map(|(counter, arrival)| RecordMark { counter, arrival })
}

fn any_removal() -> impl Strategy<Value = Removal> {
    (any_time(), 0u64..5, any_counter()).prop_map(|(at, below, kept_from)| Removal { at, below, kept_from })
}

fn any_step() -> impl Strategy<Value = TierStep> {
    let optional = || prop::option::of(any_mark());
    let of_shard = prop_oneof![
        (2u8..5, 0u64..5, any_mark()).prop_map(|(generation, number, last)| ObjectStep::Begin {
            generation,
            number,
            last
        }),
        (2u8..5, 0u64..5, any::<u64>(), any_counter()).prop_map(|(generation, number, bytes, kept_from)| {
            ObjectStep::Finish { generation, number, bytes, kept_from }
        }),
        (any_removal(), optional(), optional(), any::<u64>())
            .prop_map(|(removal, hidden, oldest, bytes)| ObjectStep::Expire { removal, hidden, oldest, bytes }),
        any_removal().prop_map(ObjectStep::Removed),
        (any_counter(), any_counter()).prop_map(|(start, end)| ObjectStep::GiveUp(start..end)),
    ];
    let local = prop::option::of((1u64..1 << 30).prop_map(Duration::from_millis));
    prop_oneof![
        1 => (any::<u64>(), local)
            .prop_map(|(version, local_retention)| TierStep::Configure { stream: STREAM, version, local_retention }),
        1 => any_time().prop_map(|now| TierStep::Release { now }),
        1 => (any_time(), prop::collection::btree_map((Just(STREAM), (0u32..3).prop_map(ShardId)), any_counter(), 0..3))
            .prop_map(|(now, checked)| TierStep::ReleaseChecked { now, checked }),
        5 => of_shard.prop_map(|step| TierStep::Shard(STREAM, ShardId(0), step)),
    ]
}

proptest! {
    #[test]
    fn any_steps_round_trip_and_leave_a_state_that_loads(steps in prop::collection::vec(any_step(), 0..12)) {
        let command = Tier { steps };
        prop_assert_eq!(Command::decode(1, &command.encode()), Ok(Command::Tier(command.clone())));
        let mut tiered = Tiered::with_objects(3);
        tiered.world.run(&command.encode());
        prop_assert_eq!(tiered.world.disk.load().hash(), tiered.world.state.hash());
    }

    #[test]
    fn a_tiered_group_shows_the_same_records_as_one_without_a_tier(history in steps(80), uploads: u64) {
        let mut tiered = Tiered::new();
        let mut plain = Tiered::new();
        for (nth, step) in history.iter().enumerate() {
            let (command, _) = tiered.world.command(step);
            // Equal log indexes give equal counters.
            plain.world.log_index = tiered.world.log_index;
            plain.world.run(&command);
            tiered.world.run(&command);
            if let Op::Create { stream, .. } = step.1 {
                tiered.configure(StreamUid(stream));
            }
            let shards: Vec<ShardNo> = tiered.world.state.shards().map(|shard| shard.no).collect();
            for no in shards.iter().filter(|no| uploads.rotate_right(nth as u32 + no.0) & 1 == 1) {
                tiered.upload(*no);
            }
            tiered.run(TierStep::Release { now: tiered.now() });
            let loaded = tiered.world.disk.load();
            prop_assert_eq!(loaded.hash(), tiered.world.state.hash());
            tiered.world.state = loaded;
            tiered.world.disk.reclaim(&tiered.world.state);
            for no in shards {
                let counters = tiered.counters(no);
                prop_assert_eq!(&counters, &plain.counters(no));
                let newest = tiered.world.state.shard_by_no(no).and_then(|shard| shard.newest);
                prop_assert!(counters.is_empty() || newest.map(|newest| newest.last) == counters.last().copied());
            }
        }
    }

    #[test]
    fn a_search_fails_only_for_the_records_of_lost_objects(count in 1u8..40, lost: BTreeSet<u8>, by_time: bool, starts_at_newest: bool) {
        let mut tiered = Tiered { starts_at_newest, ..Tiered::with_objects(count) };
        let shard = tiered.shard();
        let records = tiered.world.disk.read(&tiered.world.state.read_plan(shard.no, Counter::ZERO).expect("it exists"));
        tiered.objects.retain(|name, _| !lost.contains(&(name.number as u8)));
        let is_lost = |counter: Counter| lost.contains(&(records.partition_point(|one| one.counter < counter) as u8));
        for (number, record) in (0..).zip(&records) {
            let target = if by_time {
                Target { from: Counter::ZERO, at: record.arrival }
            } else {
                Target { from: record.counter, at: Timestamp::EPOCH }
            };
            match tiered.search(&shard, target) {
                Ok(header) => prop_assert_eq!(header.name.number, number),
                Err(range) => {
                    prop_assert!(range.contains(&record.counter));
                    prop_assert!(records.iter().all(|one| !range.contains(&one.counter) || is_lost(one.counter)));
                }
            }
        }
    }

    #[test]
    fn any_changed_bit_or_missing_end_of_an_object_is_detected(at: prop::sample::Index, bit in 0..8, is_cut: bool) {
        let mut tiered = Tiered::with_objects(0);
        (0..3).for_each(|nth| tiered.put(nth));
        tiered.upload(ShardNo(0));
        let (name, bytes) = tiered.objects.pop_first().expect("it was uploaded");
        let is_intact = |name, bytes: Bytes| {
            let within = |offset: u64| bytes.len().min(offset as usize);
            let is_readable = |page: Page| page.decode(bytes.slice(within(page.stored().start)..within(page.stored().end))).is_ok();
            ObjectHeader::decode(name, &bytes).is_ok_and(|header| header.pages().all(is_readable))
        };
        let misplaced = ObjectName { number: 1, ..name };
        prop_assert!(is_intact(name, bytes.clone()) && !is_intact(misplaced, bytes.clone()));
        let mut changed = bytes.to_vec();
        let at = at.index(changed.len());
        if is_cut { changed.truncate(at) } else { changed[at] ^= 1u8 << bit }
        prop_assert!(!is_intact(name, changed.into()));
    }
}
