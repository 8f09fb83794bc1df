//! Expiry by timestamp and running time, checked against the true time (I11).

use crate::world::{World, create, outcomes, put_one};
use anabranch_shard::*;
use anabranch_types::*;
use proptest::prelude::*;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
const START: Timestamp = Timestamp::from_millis(1_742_000_000_000);
/// Of the streams 0 to 2, which have the shards of the same numbers.
const RETENTIONS: [u32; 3] = [6, 24, 168];

struct Group {
    world: World,
    /// The true time, in hours.
    hour: u32,
    /// That of the majority's clock, in hours.
    error: i64,
    /// The shard, the counter and the true time of each record.
    records: Vec<(u32, Counter, u32)>,
}

impl Group {
    fn new(error: i64) -> Self {
        // The deduplication window accepts the requests of every clock.
        let policy = Policy { request_window: HOUR * 100_000, ..Policy::default() };
        let mut group = Group { world: World::of(policy), hour: 0, error, records: Vec::new() };
        group.world.run(&EnableExtents.encode());
        group.run(0);
        for (uid, hours) in (0..).zip(RETENTIONS) {
            group.world.run(&CreateShards { created: group.clock(0), ..create(uid, 1, HOUR * hours) }.encode());
        }
        group
    }

    fn clock(&self, skew: i64) -> Timestamp {
        let hours = i64::from(self.hour) + self.error + skew;
        Timestamp::from_millis(START.as_millis().saturating_add_signed(hours * 3_600_000))
    }

    fn tick_after(&mut self, hours: u32) -> RunningTick {
        self.hour += hours;
        let elapsed = HOUR * hours;
        RunningTick {
            now: self.clock(0),
            after: self.world.state.ticks(),
            elapsed,
            advance: elapsed,
            ..Default::default()
        }
    }

    fn apply(&mut self, tick: &RunningTick) {
        assert_eq!(Command::decode(0, &tick.encode()), Ok(Command::RunningTick(tick.clone())));
        let state = &self.world.state;
        let horizons = tick.horizons(state);
        let expected = Vec::from_iter(state.streams().map(|of| horizons(of).max(of.visible_from(state.trim_clock()))));

        self.world.run(&tick.encode());
        assert_eq!(horizons_of(&self.world.state), expected, "each horizon is as predicted, and none falls");
    }

    fn run(&mut self, hours: u32) {
        let tick = self.tick_after(hours);
        self.apply(&tick);
    }

    fn stop_for(&mut self, hours: u32) {
        self.hour += hours;
        self.run(0);
    }

    fn put(&mut self, shard: u32, skew: i64) -> Timestamp {
        let put = put_one(self.records.len() as u128, self.clock(skew).as_millis(), shard, HashKey(0), b"data");
        let [RequestOutcome::Items(items)] = &outcomes(&self.world.run(&put))[..] else { panic!("rejected") };
        let [ItemOutcome::Accepted { first, arrival, .. }] = items[..] else { panic!("{items:?}") };
        self.records.push((shard, first, self.hour));
        arrival
    }

    fn served(&self, shard: u32) -> Vec<Counter> {
        let plan = self.world.state.read_plan(ShardNo(shard), Counter::ZERO).expect("it exists");
        self.world.disk.read(&plan).iter().map(|record| record.counter).collect()
    }

    fn delay(&self, stream: u64) -> Duration {
        self.world.state.expiry_delay(self.world.state.stream(StreamUid(stream)).expect("it exists"))
    }

    fn assert_young_records_are_served(&self) {
        let served = [0, 1, 2].map(|shard| self.served(shard));
        for &(shard, counter, hour) in &self.records {
            let is_old = self.hour - hour >= RETENTIONS[shard as usize];
            assert!(is_old || served[shard as usize].contains(&counter), "put at {hour}, gone at {}", self.hour);
        }
    }

    fn restart(&mut self) {
        let loaded = self.world.disk.load();
        assert_eq!(loaded.hash(), self.world.state.hash());
        assert_eq!(horizons_of(&loaded), horizons_of(&self.world.state));
        self.world.state = loaded;
    }
}

fn horizons_of(state: &GroupState) -> Vec<Timestamp> {
    state.shards().map(|shard| state.visible_from(shard)).collect()
}

#[derive(Debug, Clone)]
enum Event {
    Run(u32),
    Stop(u32),
    SetClocks(i64),
    Put { shard: u32, skew: i64 },
}

fn error() -> impl Strategy<Value = i64> {
    prop::sample::select(vec![0, 0, 0, -8760, -240, -9, -2, 2, 9, 240, 8760])
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0u32..12).prop_map(Event::Run),
        1 => (0u32..60).prop_map(Event::Stop),
        2 => error().prop_map(Event::SetClocks),
        4 => (0u32..3, prop_oneof![5 => Just(0), 1 => error()]).prop_map(|(shard, skew)| Event::Put { shard, skew }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn no_clock_expires_a_young_record_and_expiry_resumes(first in error(), events in prop::collection::vec(event(), 1..60)) {
        let mut group = Group::new(first);
        for event in events {
            match event {
                Event::Run(hours) => group.run(hours),
                Event::Stop(hours) => {
                    group.restart();
                    group.stop_for(hours);
                }
                Event::SetClocks(error) => group.error = error,
                Event::Put { shard, skew } => drop(group.put(shard, skew)),
            }
            group.assert_young_records_are_served();
        }

        // No record has a future date by this clock.
        group.error = 3 * 8760;
        group.run(0);
        for (shard, hours) in [(0, 6), (1, 18), (2, 144)] {
            group.run(hours);
            prop_assert_eq!(group.served(shard), []);
        }
        prop_assert!(group.world.disk.buckets.is_empty());
    }
}

#[test]
fn hundreds_of_shutdowns_keep_the_row_small_and_about_one_retention_of_records() {
    let mut group = Group::new(0);
    for _ in 0..300 {
        group.put(2, 0);
        group.run(1);
        group.stop_for(23);
    }
    group.restart();
    assert!((168..190).contains(&group.served(2).len()), "{}", group.served(2).len());
    assert!(group.world.disk.rows[&b"Su"[..]].len() < 2_000);
}

#[test]
fn a_repeated_or_an_old_tick_ages_nothing() {
    let mut group = Group::new(0);
    group.put(0, 0);
    group.stop_for(100);
    let tick = group.tick_after(4);
    for command in [tick.encode(), tick.encode(), Tick { now: group.clock(500) }.encode()] {
        group.world.run(&command);
    }
    assert_eq!(group.served(0).len(), 1);
    assert_eq!(group.delay(0), HOUR * 100);
}

#[test]
fn the_delays_of_a_slow_leader_do_not_add_up() {
    let mut group = Group::new(0);
    group.run(200);
    for _ in 0..20 {
        let tick = RunningTick { advance: Duration::ZERO, ..group.tick_after(1) };
        group.apply(&tick);
    }
    assert_eq!(group.delay(2), HOUR);
}

#[test]
fn a_confirmation_ends_only_past_shutdowns_and_only_for_its_streams() {
    let mut group = Group::new(0);
    group.error = 130;
    let tick = RunningTick { stepped: HOUR * 30, confirmed: Some([StreamUid(1)].into()), ..group.tick_after(1) };
    group.apply(&tick);
    group.stop_for(2);
    group.restart();
    assert_eq!([group.delay(0), group.delay(1)], [HOUR * 132, HOUR * 32]);
}

#[test]
fn a_shorter_retention_also_counts_running_time() {
    let mut group = Group::new(0);
    group.put(2, 0);
    group.stop_for(100);
    group.world.run(&SetRetention { stream: StreamUid(2), retention: HOUR, change: 1 }.encode());
    assert_eq!(group.served(2).len(), 1);
    group.run(1);
    assert_eq!(group.served(2), []);
}

#[test]
fn a_put_right_after_a_correction_has_the_right_date() {
    let mut group = Group::new(8760);
    group.run(1);
    group.error = 0;
    assert_eq!(group.put(0, 0), group.clock(0));
}

#[test]
fn a_restored_stream_waits_for_no_earlier_gap() {
    let mut group = Group::new(0);
    group.stop_for(100);
    group.world.run(&CreateShards { created: START, ..create(3, 1, HOUR * 24) }.encode());
    group.restart();
    assert_eq!(horizons_of(&group.world.state)[3], group.clock(-24));
}

#[test]
fn only_the_shutdowns_after_a_record_add_to_its_time_left() {
    let mut group = Group::new(0);
    let mut arrivals = Vec::new();
    for stopped_hours in [62, 30, 0] {
        group.run(2);
        arrivals.push(group.put(1, 0));
        group.run(3);
        group.stop_for(stopped_hours);
    }

    let state = &group.world.state;
    let stream = state.stream(StreamUid(1)).unwrap();
    let left = Vec::from_iter(arrivals.into_iter().map(|arrival| state.time_left(stream, arrival)));
    assert_eq!(left, [HOUR * 11, HOUR * 16, HOUR * 21]);
    group.run(15);
    assert_eq!(group.served(1).len(), 2);
    group.run(2);
    assert_eq!(group.served(1).len(), 1);
}

#[test]
fn a_restored_stream_does_not_age_until_its_restore_ends_and_then_gets_the_rest_of_its_retention() {
    let mut group = Group::new(0);
    let backed_up = group.clock(0);
    group.run(200);
    let stream = StreamUid(1);
    let horizon = |group: &Group| horizons_of(&group.world.state)[1];

    let pause = PauseExpiry { stream, aged_to: backed_up, now: group.clock(0) };
    assert_eq!(Command::decode(0, &pause.encode()), Ok(Command::PauseExpiry(pause)));
    group.world.run(&pause.encode());
    group.run(30);
    group.stop_for(10);
    assert_eq!(horizon(&group), backed_up.minus(24 * HOUR));

    let restored = group.clock(0);
    let resume = ResumeExpiry { now: restored };
    assert_eq!(Command::decode(0, &resume.encode()), Ok(Command::ResumeExpiry(resume)));
    group.world.run(&resume.encode());
    group.run(4);
    group.stop_for(50);
    for late in [pause.encode(), ResumeExpiry { now: group.clock(0) }.encode()] {
        group.world.run(&late);
    }
    assert_eq!(horizon(&group), backed_up.minus(20 * HOUR));
    let state = &group.world.state;
    assert_eq!(state.aged_to(stream), Some(backed_up.plus(4 * HOUR)));
    assert_eq!(state.time_left(state.stream(stream).unwrap(), restored), 20 * HOUR);

    group.run(20);
    assert_eq!(horizon(&group), restored);
}

#[test]
fn a_pause_whose_end_is_lost_ends_after_a_week() {
    let mut group = Group::new(0);
    let start = group.clock(0);
    group.world.run(&PauseExpiry { stream: StreamUid(0), aged_to: start, now: start }.encode());
    group.run(168 + 5);
    assert_eq!(horizons_of(&group.world.state)[0], start.minus(HOUR));
}
