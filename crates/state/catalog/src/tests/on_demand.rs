//! On-demand streams.

use super::resharding::*;
use super::world::*;
use crate::limits::RECENT_SETTING_CALLS_MAX;
use crate::rows::RowKey;
use crate::*;
use anabranch_types::limits::ON_DEMAND_SHARDS_MAX;
use anabranch_types::*;

const DAY_S: u64 = 24 * 3_600;

fn on_demand(name: &str, shards: u32, warm_mibps: u32, request: u128) -> CreateOnDemandStream {
    let stream = CreateStream { request: RequestId(request), ..create(name, shards, START) };
    CreateOnDemandStream { stream, warm_mibps, stream_limit: 3 }
}

impl World {
    fn turn(
        &mut self,
        uid: StreamUid,
        mode: StreamMode,
        request: u128,
        now: Timestamp,
    ) -> Result<Recorded, UpdateStreamModeError> {
        self.turn_by(2, uid, mode, request, now)
    }

    /// Changes the mode under a custom daily limit.
    fn turn_by(
        &mut self,
        changes_per_day: u32,
        uid: StreamUid,
        mode: StreamMode,
        request: u128,
        now: Timestamp,
    ) -> Result<Recorded, UpdateStreamModeError> {
        let (warm_mibps, request) = (None, RequestId(request));
        self.apply(UpdateStreamMode { uid, mode, warm_mibps, now, stream_limit: 3, changes_per_day, request })
    }

    fn warm(&mut self, uid: StreamUid, warm: u32, request: u128) -> Result<Recorded, UpdateWarmThroughputError> {
        self.apply(UpdateWarmThroughput { uid, warm_mibps: warm, request: RequestId(request) })
    }

    fn mode(&self, uid: StreamUid) -> (StreamMode, u32, Option<u32>) {
        let stream = self.stream(uid);
        (stream.mode(), stream.warm_throughput_mibps(), stream.min_shards())
    }
}

#[test]
fn a_stream_is_on_demand_from_the_command_that_creates_it() {
    let mut world = World::bootstrapped();
    let created = world.apply(on_demand("s", 4, 0, 7)).expect("a new stream");
    assert_eq!(world.mode(created.uid), (StreamMode::OnDemand, 0, Some(4)));
    let stream = world.stream(created.uid);
    assert_eq!((stream.stream.status, stream.open_count()), (StreamStatus::Creating, 4));
    // The gateway follows with CreateStream under the same request id.
    let same = CreateStream { request: RequestId(7), ..create("s", 4, START) };
    assert_eq!(world.apply(same), Ok(created));
    assert_eq!(world.apply(on_demand("s", 4, 0, 7)), Ok(created));
    assert!(world.mutations.is_empty());
    world.apply(ActivateStream { uid: created.uid }).expect("created");
    let warm = world.apply(on_demand("w", 20, 20, 8)).expect("a new stream").uid;
    assert_eq!(world.mode(warm), (StreamMode::OnDemand, 20, Some(20)));
}

#[test]
fn an_invalid_on_demand_stream_is_not_created() {
    let mut world = World::bootstrapped();
    let taken = world.create("taken", 1, START);
    let status = StreamStatus::Creating;
    let exists = CreateOnDemandStreamError::Stream { reason: CreateStreamError::Exists { status } };
    assert_eq!(world.apply(on_demand("taken", 4, 0, 7)), Err(exists));
    assert_eq!(world.mode(taken).0, StreamMode::Provisioned);
    let most = ON_DEMAND_SHARDS_MAX;
    let rejected = Err(CreateOnDemandStreamError::WarmThroughput { max: most });
    assert_eq!(world.apply(on_demand("s", 4, most + 1, 7)), rejected);
    for (request, name) in (10..).zip(["a", "b", "c"]) {
        world.apply(on_demand(name, 4, 0, request)).expect("three of them may be");
    }
    let rejected = CreateOnDemandStreamError::StreamLimit { current: 3, limit: 3 };
    assert_eq!(world.apply(on_demand("d", 4, 0, 13)), Err(rejected));
    assert!(world.apply(on_demand("c", 4, 0, 12)).is_ok(), "a call that is repeated is no new one");
    assert_eq!(world.catalog.shard_map().on_demand_count(ACCOUNT), 3);
}

#[test]
fn a_mode_is_changed_twice_a_day_and_leaves_the_shards_as_they_are() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 2, START);
    let shards = world.stream(uid).shards().to_vec();
    world.turn(uid, StreamMode::OnDemand, 1, at(10)).expect("active");
    assert_eq!(world.mode(uid), (StreamMode::OnDemand, 0, Some(4)));
    world.turn(uid, StreamMode::OnDemand, 2, at(11)).expect("the current mode does not count as a change");
    world.turn(uid, StreamMode::Provisioned, 3, at(20)).expect("the second change");
    assert_eq!(world.mode(uid), (StreamMode::Provisioned, 0, None));
    world.turn(uid, StreamMode::OnDemand, 2, at(21)).expect("a call that comes again changes nothing");
    assert_eq!(world.mode(uid).0, StreamMode::Provisioned);
    let until = at(10 + DAY_S);
    assert_eq!(world.turn(uid, StreamMode::OnDemand, 4, at(30)), Err(UpdateStreamModeError::TooOften { until }));
    world.turn(uid, StreamMode::OnDemand, 1, at(30)).expect("the first call again changes nothing");
    assert_eq!(world.mode(uid).0, StreamMode::Provisioned);
    world.turn(uid, StreamMode::OnDemand, 5, until).expect("a day after the first");
    let until = at(20 + DAY_S);
    let again = world.turn(uid, StreamMode::Provisioned, 6, at(11 + DAY_S));
    assert_eq!(again, Err(UpdateStreamModeError::TooOften { until }));
    assert_eq!(world.stream(uid).shards(), shards);
}

#[test]
fn a_change_by_a_clock_that_is_a_month_ahead_counts_for_a_day() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    world.turn(uid, StreamMode::OnDemand, 1, at(30 * DAY_S)).expect("active");
    world.turn(uid, StreamMode::Provisioned, 2, at(10)).expect("the second change");
    let until = at(10 + DAY_S);
    assert_eq!(world.turn(uid, StreamMode::OnDemand, 3, at(20)), Err(UpdateStreamModeError::TooOften { until }));
    world.turn(uid, StreamMode::OnDemand, 3, until).expect("a day after both");
}

#[test]
fn another_quota_counts_the_same_changes() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let (there, back) = (StreamMode::OnDemand, StreamMode::Provisioned);
    for nth in 1..=5 {
        let mode = if nth % 2 == 1 { there } else { back };
        world.turn_by(0, uid, mode, u128::from(nth), at(nth)).expect("as many as come");
    }
    let too_often = |until| Err(UpdateStreamModeError::TooOften { until: at(until) });
    assert_eq!(world.turn_by(1, uid, back, 6, at(10)), too_often(5 + DAY_S));
    assert_eq!(world.turn_by(2, uid, back, 6, at(10)), too_often(4 + DAY_S));
    world.turn_by(2, uid, back, 6, at(4 + DAY_S)).expect("one in the last day");
}

#[test]
fn the_on_demand_limit_counts_created_and_converted_streams() {
    let mut world = World::bootstrapped();
    let streams: Vec<_> = (0..4).map(|nth| world.active(&format!("s{nth}"), 1, at(nth))).collect();
    for uid in &streams[..3] {
        world.turn(*uid, StreamMode::OnDemand, 1, START).expect("three of them may be");
    }
    let rejected = UpdateStreamModeError::StreamLimit { current: 3, limit: 3 };
    assert_eq!(world.turn(streams[3], StreamMode::OnDemand, 1, START), Err(rejected));
    world.delete("s0");
    world.turn(streams[3], StreamMode::OnDemand, 1, START).expect("one less");
    assert!(!world.stored.contains_key(&RowKey::Capacity(streams[0]).encode()));
}

#[test]
fn only_on_demand_streams_have_warm_throughput() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 4, START);
    let mode = StreamMode::Provisioned;
    assert_eq!(world.warm(uid, 9, 1), Err(UpdateWarmThroughputError::Mode { mode }));
    world.turn(uid, StreamMode::OnDemand, 2, START).expect("active");
    world.warm(uid, 9, 3).expect("on demand");
    assert_eq!(world.mode(uid), (StreamMode::OnDemand, 9, Some(9)));
    world.begin(uid, 4, &[split(0, HashKey(1 << 100))], START).expect("as the controllers do");
    world.warm(uid, 12, 5).expect("shards are split meanwhile");
    world.warm(uid, 9, 3).expect("a call that comes again");
    assert_eq!(world.mode(uid).1, 12);
    let most = ON_DEMAND_SHARDS_MAX;
    assert_eq!(world.warm(uid, most + 1, 6), Err(UpdateWarmThroughputError::WarmThroughput { max: most }));
    world.warm(uid, most, 7).expect("the most");
    world.warm(uid, 0, 8).expect("nothing of the kind");
    assert_eq!(world.mode(uid), (StreamMode::OnDemand, 0, Some(4)));
    for call in 100..140 {
        world.warm(uid, call, call.into()).expect("on demand");
    }
    let calls = world.stream(uid).capacity().expect("recorded").calls.clone();
    assert_eq!((calls.len(), calls.last()), (RECENT_SETTING_CALLS_MAX, Some(&RequestId(139))));
}

#[test]
fn inactive_streams_keep_their_mode() {
    let mut world = World::bootstrapped();
    let uid = world.create("s", 2, START);
    let status = StreamStatus::Creating;
    let turned = world.turn(uid, StreamMode::OnDemand, 1, START);
    assert_eq!(turned, Err(UpdateStreamModeError::Status { status }));
    assert_eq!(world.warm(uid, 9, 1), Err(UpdateWarmThroughputError::Status { status }));
    world.apply(ActivateStream { uid }).expect("created");
    world.begin(uid, 2, &[split(0, HashKey(9))], START).expect("active");
    let status = StreamStatus::Updating;
    let turned = world.turn(uid, StreamMode::OnDemand, 3, START);
    assert_eq!(turned, Err(UpdateStreamModeError::Status { status }));
    let absent = StreamUid(9);
    let turned = world.turn(absent, StreamMode::OnDemand, 3, START);
    assert_eq!(turned, Err(UpdateStreamModeError::NoStream { uid: absent }));
    assert_eq!(world.warm(absent, 1, 1), Err(UpdateWarmThroughputError::NoStream { uid: absent }));
}

#[test]
fn modes_need_their_feature_level_and_survive_a_reload() {
    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 6, ..bootstrap(1) }).expect("the first");
    let uid = world.active("s", 1, START);
    let (cluster, needed) = (6, 7);
    let turned = world.turn(uid, StreamMode::OnDemand, 1, START);
    assert_eq!(turned, Err(UpdateStreamModeError::FeatureLevel { cluster, needed }));
    let created = world.apply(on_demand("o", 4, 0, 1));
    assert_eq!(created, Err(CreateOnDemandStreamError::FeatureLevel { cluster, needed }));
    let mut world = World::bootstrapped();
    world.apply(on_demand("o", 6, 6, 1)).expect("a new stream");
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).expect("what apply wrote"), world.catalog);
}
