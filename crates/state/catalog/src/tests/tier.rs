//! The tier's settings, the local retention of streams, and the folders that wait for their deletion.

use super::world::*;
use crate::*;
use anabranch_types::*;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

fn set_tier(replaces: Option<u128>, marker: u128, local_retention: Option<Duration>) -> SetTier {
    let location = format!("s3://tier-{marker}");
    let graces = [(NodeId(1), HOUR)].into();
    SetTier { replaces, settings: TierSettings { marker, location, graces, local_retention } }
}

fn local(uid: StreamUid, local_retention: Option<Duration>, request: u128) -> SetLocalRetention {
    SetLocalRetention { uid, local_retention, request: RequestId(request) }
}

fn folder(stream: StreamUid) -> TierFolder {
    TierFolder { cluster: None, stream, shard: None }
}

fn with_tiered_stream() -> (World, StreamUid) {
    let mut world = World::bootstrapped();
    world.apply(set_tier(None, 1, None)).expect("the first tier");
    let uid = world.active("tiered", 1, START);
    world.apply(local(uid, Some(HOUR), 1)).expect("a tier and a stream");
    (world, uid)
}

#[test]
fn a_stream_is_tiered_only_once_the_cluster_has_a_tier() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    assert_eq!(world.apply(local(uid, Some(HOUR), 1)), Err(TierError::NoTier { uid }));
    world.apply(local(uid, None, 2)).expect("nothing to stop");
    assert_eq!(world.stream(uid).stream.tiering, Tiering::Never);

    world.apply(set_tier(None, 1, None)).expect("the first tier");
    assert!(matches!(world.apply(local(uid, Some(Duration::ZERO), 3)), Err(TierError::Bounds { .. })));
    for (local_retention, request) in [(Some(HOUR), 4), (None, 5), (Some(HOUR), 4)] {
        world.apply(local(uid, local_retention, request)).expect("a valid call");
    }
    assert_eq!(world.stream(uid).stream.tiering, Tiering::Stopped, "a late retry changes nothing");
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
}

#[test]
fn the_grace_period_is_the_longest_one_among_the_members() {
    let mut world = World::bootstrapped();
    let mut grace_after = |node, hours: u32| {
        let mut command = set_tier(Some(1), 1, None);
        command.settings.graces = [(NodeId(node), hours * HOUR)].into();
        world.apply(command).expect("the same store");
        world.catalog.shard_map().tier().expect("it is set").grace()
    };
    let (member, non_member) = (1, 99);
    assert_eq!(grace_after(member, 5), 5 * HOUR);
    assert_eq!(grace_after(non_member, 4), 5 * HOUR);
    assert_eq!(grace_after(member, 2), 2 * HOUR);
}

#[test]
fn the_default_reaches_only_new_streams() {
    let mut world = World::bootstrapped();
    let old = world.active("old", 1, START);
    world.apply(set_tier(None, 1, Some(HOUR))).expect("the first tier");
    let new = world.active("new", 1, START);
    let tierings = [old, new].map(|uid| world.stream(uid).stream.tiering);
    assert_eq!(tierings, [Tiering::Never, Tiering::After { local_retention: HOUR }]);
}

#[test]
fn another_store_replaces_the_tier_only_while_that_has_no_objects() {
    let (mut world, uid) = with_tiered_stream();
    let other = Err(TierError::OtherTier { location: "s3://tier-1".to_owned() });
    assert_eq!(world.apply(set_tier(Some(1), 2, None)), other);
    world.apply(set_tier(Some(1), 1, Some(HOUR))).expect("the same store with other settings");
    world.delete("tiered");
    assert_eq!(world.apply(set_tier(Some(1), 2, None)), other, "the deleted stream's objects remain");
    world.apply(SweepTier { now: START, emptied: vec![folder(uid)] }).expect("a sweep");
    assert_eq!(world.apply(set_tier(None, 2, None)), other, "that node has not seen the first marker");
    world.apply(set_tier(Some(1), 2, None)).expect("unused");
}

#[test]
fn a_deleted_stream_leaves_its_folder_with_the_date_of_the_first_sweep() {
    let (mut world, uid) = with_tiered_stream();
    world.active("plain", 1, START);
    world.apply(local(uid, None, 2)).expect("its objects stay");
    world.delete("plain");
    world.delete("tiered");
    assert_eq!(*world.catalog.shard_map().tier_garbage(), TierGarbage::from([(folder(uid), None)]));
    for now in [START, START.plus(HOUR)] {
        world.apply(SweepTier { now, emptied: Vec::new() }).expect("a sweep");
    }
    assert_eq!(*world.catalog.shard_map().tier_garbage(), TierGarbage::from([(folder(uid), Some(START))]));
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
}

#[test]
fn a_restored_stream_is_tiered_if_its_new_cluster_has_a_tier() {
    let (source, uid) = with_tiered_stream();
    let restore = |target: &mut World| {
        let begin = BeginRestore { backup: "b".to_owned(), generation: 1, accounts: Image::default() };
        target.apply(begin).expect("empty");
        let image = Image::of_stream(&source.stream(uid));
        target.apply(RestoreStream { image, retention_min: Duration::ZERO }).map(|_| target.stream(uid).stream.tiering)
    };
    assert_eq!(restore(&mut World::bootstrapped()), Ok(Tiering::Never));

    let mut tiered = World::bootstrapped();
    tiered.apply(set_tier(None, 2, None)).expect("the first tier");
    assert_eq!(restore(&mut tiered), Ok(Tiering::After { local_retention: HOUR }));

    let mut older = World::default();
    older.apply(Bootstrap { feature_level: TIERING_LEVEL - 1, ..bootstrap(2) }).expect("the first bootstrap");
    assert!(matches!(older.apply(set_tier(None, 2, None)), Err(TierError::FeatureLevel { .. })));
    let error = restore(&mut older).expect_err("too old");
    assert!(error.to_string().contains("needs feature level 22"), "{error}");
}

#[test]
fn a_restore_that_borrows_a_deleted_streams_folder_cancels_its_deletion_until_it_is_deleted_too() {
    let (mut world, old) = with_tiered_stream();
    let image = Image::of_stream(&world.stream(old));
    let other = world.active("other", 1, START);
    world.delete("tiered");
    let streams = [(AccountId::DEFAULT, StreamName::new("tiered").expect("valid"))].into();
    world.apply(BeginStreamRestore { backup: "b".to_owned(), generation: 1, streams }).expect("the name is free");
    world.apply(AdoptStream { image, retention_min: Duration::ZERO }).expect("a valid image");
    let uid = world.catalog.published_map().hidden_streams().next().expect("it is being restored").stream.uid;
    let own = bootstrap(1).cluster;
    let foreign = ClusterId(own.0 + 1);
    let borrow = |uid, stream| BorrowTier { uid, sources: [(own, stream), (foreign, old)].into() };
    assert!(world.apply(borrow(other, old)).is_err(), "that stream is not being restored");
    assert!(world.apply(borrow(uid, other)).is_err(), "that folder is in use");

    world.apply(borrow(uid, old)).expect("a deleted stream");
    assert!(world.catalog.shard_map().tier_garbage().is_empty());
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
    world.apply(FinishRestore { backup: "b".to_owned() }).expect("pending");
    world.delete("tiered");
    let folders = [folder(old), folder(uid), TierFolder { cluster: Some(foreign), ..folder(old) }];
    assert_eq!(*world.catalog.shard_map().tier_garbage(), TierGarbage::from(folders.map(|one| (one, None))));
    assert_eq!(world.catalog.shard_map().borrowed_folders().count(), 0);
}

#[test]
fn the_tier_is_off_from_when_its_last_node_leaves_until_one_returns() {
    let mut world = World::bootstrapped();
    world.apply(set_tier(None, 1, Some(HOUR))).expect("the first tier");
    world.apply(LeaveTier { node: NodeId(2) }).expect("a node that never had it");
    let early = world.active("early", 1, START);
    assert_eq!(world.stream(early).stream.tiering, Tiering::After { local_retention: HOUR });

    world.apply(LeaveTier { node: NodeId(1) }).expect("its only node");
    let uid = world.active("late", 1, START);
    assert_eq!(world.stream(uid).stream.tiering, Tiering::Never);
    assert_eq!(world.apply(local(uid, Some(HOUR), 1)), Err(TierError::NoTier { uid }));
    assert!(matches!(world.apply(set_tier(Some(1), 2, None)), Err(TierError::OtherTier { .. })));

    world.apply(set_tier(Some(1), 1, None)).expect("the same store");
    world.apply(local(uid, Some(HOUR), 2)).expect("the tier is on again");
}
