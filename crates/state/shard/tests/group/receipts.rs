//! The receipt table (I13).

use crate::world::{World, create, outcomes};
use anabranch_shard::*;
use anabranch_types::*;
use bytes::Bytes;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

type Items = Vec<(u32, Vec<RecordId>)>;

fn id(writer: u128, number: u64, settled_below: u64) -> RecordId {
    RecordId { writer: WriterId(writer), number, settled_below }
}

/// A group with four shards.
fn group() -> World {
    let mut world = World::new();
    world.run(&create(1, 4, Duration::from_secs(4)).encode());
    world
}

/// One entry with these requests. Records of shard 1 are encrypted.
fn command(world: &World, limits: ReceiptLimits, requests: &[Items]) -> Bytes {
    let now = Timestamp::from_millis(world.now_ms).max(world.state.requests_from());
    let mut builder = PutBuilder::with_ids(now, 0, limits);
    for (nth, items) in (0..).zip(requests) {
        let records = items.iter().map(|(_, ids)| ids.len() as u32).sum();
        let request = RequestId(u128::from(world.state.applied()) << 16 | nth);
        builder.begin_request(request, now, records).expect("few records");
        for (shard, ids) in items {
            let hash_key = world.state.shard_by_no(ShardNo(*shard)).expect("a shard").range.start();
            builder.begin_item_of(ShardNo(*shard), ids);
            for _ in ids {
                if *shard == 1 { builder.push_encrypted(hash_key, b"x") } else { builder.push(hash_key, b"k", b"x") }
            }
        }
    }
    builder.finish()
}

fn put(world: &mut World, limits: ReceiptLimits, requests: &[Items]) -> Vec<RequestOutcome> {
    let command = command(world, limits, requests);
    outcomes(&world.run(&command))
}

/// As [`put`], without a disk.
fn put_in_memory(world: &mut World, limits: ReceiptLimits, requests: &[Items]) {
    let command = command(world, limits, requests);
    world.state.apply(world.state.applied() + 1, &command, &mut Effects::new()).expect("a put");
}

fn recall(state: &GroupState, shard: u32, id: RecordId) -> Option<Recalled> {
    state.recall(ShardNo(shard), &[id]).pop().flatten()
}

fn requests() -> impl Strategy<Value = Vec<Items>> {
    // The third writer shares its index prefix with the first.
    let writer = prop::sample::select(vec![1, 2, 1 << 64 | 1]);
    let ids = (writer, 0..300u64, prop_oneof![30 => Just(0), 1 => 0..150u64], 1..4u64).prop_map(
        |(writer, first, settled_below, count)| (first..first + count).map(|n| id(writer, n, settled_below)).collect(),
    );
    let item = (0..3u32, prop::collection::vec(ids, 1..3).prop_map(|runs: Vec<Vec<_>>| runs.concat()));
    prop::collection::vec(prop::collection::vec(item, 1..3), 1..3)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    /// Whatever the limits, a recalled location is true. With ample limits, every unsettled record is recalled.
    #[test]
    fn the_table_recalls_only_what_was_stored_and_survives_a_restart(
        steps in prop::collection::vec((0..3_000u64, requests()), 1..40),
        is_tight: bool,
    ) {
        let tight = ReceiptLimits { bytes_max: 1_500, young_for: Duration::from_secs(5) };
        let limits = if is_tight { tight } else { ReceiptLimits::default() };
        let mut world = group();
        let mut stored = BTreeMap::<(u32, WriterId, u64), Vec<Recalled>>::new();
        let mut settled = BTreeMap::<WriterId, u64>::new();
        for (step, (pause_ms, requests)) in steps.into_iter().enumerate() {
            world.now_ms += pause_ms;
            if step == 20 {
                let closed = Timestamp::from_millis(world.now_ms);
                world.run(&Seal { stream: StreamUid(1), shard: ShardId(2), closed }.encode());
            }
            for (items, outcome) in requests.iter().zip(put(&mut world, limits, &requests)) {
                let is_known = |shard: u32, id: &RecordId| {
                    stored.contains_key(&(shard, id.writer, id.number)) || settled.get(&id.writer) > Some(&id.number)
                };
                let overlaps = items.iter().any(|(shard, ids)| ids.iter().any(|id| is_known(*shard, id)));
                let RequestOutcome::Items(results) = outcome else {
                    prop_assert!(overlaps && outcome == RequestOutcome::Overlap, "new records got {outcome:?}");
                    continue;
                };
                prop_assert!(is_tight || !overlaps, "a record was stored twice");
                for ((shard, ids), result) in items.iter().zip(results) {
                    let ItemOutcome::Accepted { first, arrival, .. } = result else { continue };
                    for (id, bits) in ids.iter().zip(first.bits()..) {
                        let counter = Counter::from_bits(bits).expect("63 bits");
                        let place = Recalled::Stored { counter, arrival, is_encrypted: *shard == 1 };
                        stored.entry((*shard, id.writer, id.number)).or_default().push(place);
                        let below = settled.entry(id.writer).or_default();
                        *below = id.settled_below.max(*below);
                    }
                }
            }
            prop_assert!(world.state.receipt_bytes() <= limits.bytes_max);
            let loaded = world.disk.load();
            prop_assert_eq!((loaded.hash(), loaded.receipt_bytes()), (world.state.hash(), world.state.receipt_bytes()));
            for ((shard, writer, number), places) in &stored {
                let recalled = recall(&world.state, *shard, id(writer.0, *number, 0));
                prop_assert_eq!(recalled, recall(&loaded, *shard, id(writer.0, *number, 0)));
                match recalled {
                    Some(Recalled::Settled) => prop_assert!(*number < settled[writer]),
                    Some(place) => prop_assert!(places.contains(&place)),
                    None => prop_assert!(is_tight, "number {number} was forgotten"),
                }
            }
            // A replica that restarted must go the same way from here.
            let (mut restarted, mut running) = (loaded, world.state.clone());
            let next = command(&world, limits, &[vec![(0, vec![id(1, 1_000, 100)])]]);
            let effects = [&mut restarted, &mut running].map(|state| {
                let mut effects = Effects::new();
                state.apply(world.log_index + 1, &next, &mut effects).expect("a put");
                effects.take_mutations()
            });
            prop_assert_eq!(&effects[0], &effects[1]);
        }
    }

    #[test]
    fn a_changed_receipt_is_rejected_or_loaded_without_a_panic(requests in requests(), at: prop::sample::Index, byte: u8) {
        let mut world = group();
        put(&mut world, ReceiptLimits::default(), &requests);
        let mut rows = world.disk.rows.clone();
        let (_, row) = rows.iter_mut().find(|(key, _)| key.starts_with(b"Sw")).expect("a receipt");
        let mut changed = row.to_vec();
        *at.get_mut(&mut changed) = byte;
        *row = changed.into();
        if let Ok(mut state) = GroupState::load::<()>(rows, |_, _| Ok(None)) {
            let again = command(&world, ReceiptLimits::default(), &requests);
            state.apply(world.log_index + 1, &again, &mut Effects::new()).expect("a put");
        }
    }
}

#[test]
fn a_lower_number_that_arrives_later_is_new() {
    let (mut world, limits) = (group(), ReceiptLimits::default());
    put(&mut world, limits, &[vec![(0, vec![id(1, 9, 0)])]]);
    assert_eq!(recall(&world.state, 0, id(1, 8, 0)), None);
    assert_eq!(recall(&world.state, 2, id(1, 9, 0)), None, "another shard does not have it");
    assert_eq!(recall(&world.state, 0, id(2, 9, 0)), None, "another writer has numbers of its own");
}

#[test]
fn the_default_limits_hold_two_minutes_of_two_thousand_calls_a_second() {
    let (mut world, limits) = (group(), ReceiptLimits::default());
    // Sixteen calls every 8 ms, for 130 s.
    for entry in 0..16_250 {
        world.now_ms += 8;
        let calls: Vec<Items> = (0..16).map(|call| vec![(0, vec![id(entry * 16 + call, 0, 0)])]).collect();
        put_in_memory(&mut world, limits, &calls);
    }
    let window = world.state.receipt_window(Timestamp::from_millis(world.now_ms));
    assert!((120..130).contains(&window.as_secs()), "{window:?}");
    assert!(recall(&world.state, 0, id(10 * 2_000, 0, 0)).is_some(), "a call of two minutes ago");
    assert_eq!(recall(&world.state, 0, id(0, 0, 0)), None);
    assert!(world.state.receipt_bytes() < limits.bytes_max / 2);
    let doubled = ReceiptLimits::of_budget(768 << 20);
    assert_eq!((doubled.bytes_max, doubled.young_for), (2 * limits.bytes_max, 2 * limits.young_for));
}

#[test]
fn a_writer_costs_the_same_however_much_it_writes() {
    let cost_after = |batches: u64, settles: bool| {
        let mut world = group();
        for batch in 0..batches {
            let settled_below = if settles { batch.saturating_sub(3) * 20 } else { 0 };
            let ids = (0..10).map(|nth| id(1, batch * 20 + nth * 2, settled_below)).collect();
            put_in_memory(&mut world, ReceiptLimits::default(), &[vec![(0, ids)]]);
        }
        world.state.receipt_bytes()
    };
    assert!(cost_after(5_000, true) < 500);
    assert!(cost_after(12_000, false) < (1 << 20) + 200);
}

#[test]
fn a_delayed_attempt_is_rejected_after_its_receipt_was_released() {
    let (mut world, limits) = (group(), ReceiptLimits::default());
    let first = [vec![(0, vec![id(1, 1, 0)])]];
    put(&mut world, limits, &first);
    put(&mut world, limits, &[vec![(3, vec![id(1, 2, 2)])]]);
    assert_eq!(recall(&world.state, 0, id(1, 1, 0)), Some(Recalled::Settled));
    assert_eq!(put(&mut world, limits, &first), [RequestOutcome::Overlap]);
}

#[test]
fn a_tick_empties_the_table_of_an_idle_group_and_a_resend_is_then_stored_again() {
    let (mut world, limits) = (group(), ReceiptLimits::default());
    let request = [vec![(0, vec![id(1, 1, 1)])]];
    put(&mut world, limits, &request);
    world.now_ms += 599_000;
    assert!(!world.state.has_expired_receipts(Timestamp::from_millis(world.now_ms)));
    assert_eq!(put(&mut world, limits, &request), [RequestOutcome::Overlap]);
    world.now_ms += 3_000;
    let now = Timestamp::from_millis(world.now_ms);
    assert!(world.state.has_expired_receipts(now));
    world.run(&Tick { now }.encode());
    assert_eq!((world.state.receipt_bytes(), world.disk.load().receipt_bytes()), (0, 0));
    assert!(matches!(put(&mut world, limits, &request)[..], [RequestOutcome::Items(_)]));
}
