//! A call takes effect as a whole, or is rejected.

use super::resharding::at;
use super::world::*;
use crate::*;
use anabranch_types::*;

const AUTO: InitialMode = InitialMode::OnDemand { warm_mibps: 5, stream_limit: 1, strategy: RecordDistribution::Auto };

fn with_settings(mode: InitialMode) -> CreateStreamWithSettings {
    CreateStreamWithSettings { stream: create("s", 4, START), mode, max_record_bytes: 2 << 20, tags: tags(0..3) }
}

fn at_level(feature_level: u16) -> World {
    let mut world = World::default();
    world.apply(Bootstrap { feature_level, ..bootstrap(2) }).expect("the first bootstrap");
    world
}

#[test]
fn one_entry_stores_a_stream_with_all_its_settings_and_a_late_retry_changes_nothing() {
    for (mode, strategy) in
        [(InitialMode::Provisioned, RecordDistribution::UserPartitionKey), (AUTO, RecordDistribution::Auto)]
    {
        let mut world = World::bootstrapped();
        let command = with_settings(mode);
        let uid = world.apply(command.clone()).expect("a new stream").uid;
        let map = world.stream(uid);
        assert_eq!(map.tagging().expect("tagged").tags, tags(0..3));
        assert_eq!((map.stream.max_record_bytes, map.distribution().strategy), (2 << 20, strategy));
        assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));

        world.apply(TagStream { uid, tags: tags(3..4), request: RequestId(7_777) }).expect("a stream");
        let before = world.catalog.clone();
        assert_eq!(world.apply(command).expect("a retry").uid, uid);
        assert_eq!(world.catalog, before);
    }
}

#[test]
fn a_rejected_setting_leaves_no_stream() {
    use CreateStreamWithSettingsError::*;
    let mut world = World::bootstrapped();
    let too_large = CreateStreamWithSettings { max_record_bytes: 11 << 20, ..with_settings(AUTO) };
    assert_eq!(world.apply(too_large), Err(RecordSize { min: 1 << 20, max: 10 << 20 }));
    let too_many = CreateStreamWithSettings { tags: tags(0..51), ..with_settings(AUTO) };
    assert_eq!(world.apply(too_many), Err(TagLimit { requested: 51, limit: 50 }));
    assert_eq!(world.catalog.shard_map().streams().count(), 0);
    assert_eq!(at_level(17).apply(with_settings(AUTO)), Err(FeatureLevel { cluster: 17, needed: 18 }));
}

#[test]
fn the_creation_keeps_its_layout() {
    let command = with_settings(AUTO);
    let tagging = TagStream { uid: StreamUid(1), tags: tags(0..3), request: RequestId(1) }.encode();
    let tags = &tagging[10..tagging.len() - 16];
    let mode = [2, 0, 0, 0, 5, 0, 0, 0, 1, 2];
    let expected = [&[1, 98][..], &command.stream.encode()[2..], &mode, &(2_u64 << 20).to_be_bytes(), tags].concat();
    assert_eq!(command.encode(), expected);
}

#[test]
fn from_level_18_a_scaling_is_rejected_if_only_its_last_round_exceeds_a_limit() {
    // From four shards to five takes four splits and three merges, which create eleven shards.
    let scale = |level, ids_left: u32| {
        let mut source = World::bootstrapped();
        let uid = source.active("s", 4, START);
        let map = source.stream(uid);
        let next_shard = ShardId((1 << 31) - 1 - ids_left);
        let image = Image::of_stream(&map.with_stream(Stream { next_shard, ..map.stream.clone() }));
        let mut world = at_level(level);
        world.apply(BeginRestore { backup: "b".to_owned(), generation: 1, accounts: Image::default() }).expect("empty");
        world.apply(RestoreStream { image, retention_min: std::time::Duration::ZERO }).expect("a valid image");
        world.apply(FinishRestore { backup: "b".to_owned() }).expect("begun");
        world.scale(uid, 1, 5, at(1))
    };
    assert!(matches!(scale(18, 10), Err(UpdateShardCountError::Steps { reason: StepsError::ShardIds { .. } })));
    scale(18, 11).expect("the shards fit");
    scale(17, 10).expect("older replicas accept it too");
}

#[test]
fn a_reshard_is_stalled_after_thirty_seconds_without_progress() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 4, START);
    let stalled = |world: &World, seconds: [u64; 2]| seconds.map(|now| world.stream(uid).stalled_reshard(at(now)));
    let only_later = [None, Some(RequestId(1))];
    assert_eq!(stalled(&world, [0, 100]), [None, None]);
    world.scale(uid, 1, 5, at(100)).expect("an active stream");
    assert_eq!(stalled(&world, [130, 131]), only_later);
    world.continue_scaling(uid, at(200));
    assert_eq!(stalled(&world, [230, 231]), only_later);
    world.seal(uid).expect("prepared");
    world.commit(uid, at(300)).expect("sealed");
    assert_eq!(stalled(&world, [330, 331]), only_later);
}
