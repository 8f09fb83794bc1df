//! What the reshard controller does when things go wrong, and what becomes of streams whose creation is cut off or
//! meets their deletion: a catalog of one replica, before storage that answers as the test wants.
//!
//! The log is driven by a task of the same thread, so that the runtime is never idle and its paused time does not
//! race ahead while the disk works.

#![allow(clippy::unwrap_used, reason = "tests say what they expect bluntly")]

mod world;

use anabranch_catalog::{
    BeginDeleteStream, CommitReshard, ContinueScaling, CreateOnDemandStream, CreateStream, Ending, FinishDeleteStream,
    ReshardStep, RetentionDirection, SealParents, SetRetention, StreamMap, StreamStatus, UpdateShardCount,
    scaling_steps,
};
use anabranch_cluster::{CreateStreamReply, MetadataNode};
use anabranch_types::{AccountId, GroupId, RequestId, StreamUid};
use futures::future::join;
use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::time::Duration;
use world::{Call, Pauses, World, named};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

fn is_active(map: &StreamMap) -> bool {
    map.stream.status == StreamStatus::Active
}

#[tokio::test(start_paused = true)]
async fn a_round_whose_parents_are_sealed_is_committed_while_the_log_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.silence(uid, &[Call::Seal]);
    world.split(uid, world.env.now()).await;
    world.wait_for_call(Call::Seal).await;
    world.fill_log().await;
    world.answer(uid);
    assert_eq!(world.until(uid, is_active).await.open_count(), 2, "puts wait for it");
}

#[tokio::test(start_paused = true)]
async fn a_round_is_given_up_while_the_log_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.silence(uid, &[Call::Create]);
    world.split(uid, world.env.now()).await;
    world.fill_log().await;
    assert_eq!(world.until(uid, is_active).await.open_count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_retention_becomes_shorter_and_a_stream_is_deleted_while_the_log_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    let (retention, direction) = (48 * HOUR, RetentionDirection::Increase);
    world.apply(SetRetention { uid, retention, direction, request: RequestId(1) }).await;
    world.until(uid, |map| is_active(map) && map.stream.retention == retention).await;
    world.fill_log().await;
    let (retention, direction) = (24 * HOUR, RetentionDirection::Decrease);
    world.apply(SetRetention { uid, retention, direction, request: RequestId(2) }).await;
    world.until(uid, |map| is_active(map) && map.stream.retention == retention).await;
    assert!(world.service.delete_stream(AccountId::DEFAULT, named("orders")).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_killed_while_its_log_was_full_starts_again() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    world.fill_log().await;
    world.introduce_node("rack-1").await;
}

#[tokio::test(start_paused = true)]
async fn a_round_has_its_time_however_old_the_wall_clock_calls_it() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.silence(uid, &[Call::Create, Call::Locate]);
    // As after an hour in which everything was down.
    world.split(uid, world.env.now().minus(HOUR)).await;
    world.env.sleep(20 * SECOND).await;
    assert!(world.stream(uid).round().is_some(), "its groups may still elect their leaders");
    let given_up = world.until(uid, is_active).await;
    assert_eq!((given_up.open_count(), given_up.stream.next_shard.0), (1, 3));
    assert!(world.env.clock.monotonic() < 60 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn streams_whose_groups_do_not_answer_hold_up_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    for number in 0..16 {
        let uid = world.create(&format!("silent-{number}"), 1).await;
        world.silence(uid, &[Call::Create]);
        world.split(uid, world.env.now()).await;
    }
    let uid = world.create("orders", 1).await;
    let begun = world.env.clock.monotonic();
    world.split(uid, world.env.now()).await;
    world.until(uid, is_active).await;
    let took = world.env.clock.monotonic() - begun;
    assert!(took < 10 * SECOND, "{took:?}");
}

async fn becomes_active_within(longest: Duration, world: &World, uid: StreamUid) {
    let begun = world.env.clock.monotonic();
    world.until(uid, is_active).await;
    let took = world.env.clock.monotonic() - begun;
    assert!(took < longest, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn unfinished_streams_whose_groups_do_not_answer_hold_up_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    for number in 0..3 {
        let uid = world.begin_to_create(&format!("silent-{number}"), 1).await;
        world.silence(uid, &[Call::Create]);
    }
    let uid = world.begin_to_create("orders", 1).await;
    becomes_active_within(20 * SECOND, &world, uid).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_left_unfinished_does_not_wait_for_the_groups_of_earlier_ones() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let silent = world.begin_to_create("silent", 1).await;
    world.silence(silent, &[Call::Create]);
    world.wait_for_call(Call::Create).await;
    let uid = world.begin_to_create("orders", 1).await;
    becomes_active_within(20 * SECOND, &world, uid).await;
}

#[tokio::test(start_paused = true)]
async fn the_only_node_of_a_cluster_has_its_streams_whole_when_it_has_started() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.begin_to_create("orders", 1).await;
    world.start_controllers().await;
    assert!(is_active(&world.stream(uid)));
}

#[tokio::test(start_paused = true)]
async fn one_node_of_several_starts_without_the_groups_that_do_not_answer() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    world.join().await;
    let uid = world.begin_to_create("orders", 1).await;
    world.silence(uid, &[Call::Create]);
    let begun = world.env.clock.monotonic();
    world.start_controllers().await;
    let took = world.env.clock.monotonic() - begun;
    assert!(took < SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn the_pause_that_is_told_began_with_the_first_seal() {
    let dir = tempfile::tempdir().unwrap();
    let pauses = Pauses::default();
    let _told = metrics::set_default_local_recorder(&pauses);
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.silence(uid, &[Call::Seal]);
    world.split(uid, world.env.now()).await;
    world.wait_for_call(Call::Seal).await;
    world.env.sleep(12 * SECOND).await;
    world.answer(uid);
    world.until(uid, is_active).await;
    let told = pauses.seconds();
    assert!(matches!(told[..], [pause] if pause >= 12.0), "{told:?}");
}

#[tokio::test(start_paused = true)]
async fn a_retention_and_a_deletion_reach_the_groups_of_children_that_were_given_up() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 4).await;
    world.silence(uid, &[Call::Locate]);
    world.split(uid, world.env.now()).await;
    let used: BTreeSet<GroupId> = world.stream(uid).shards().iter().map(|shard| shard.group).collect();
    let children: BTreeSet<GroupId> =
        world.stream(uid).round().unwrap().children.iter().map(|child| child.group).collect();
    assert!(!children.is_subset(&used), "five shards use two groups");
    world.until(uid, is_active).await;
    let (retention, direction) = (Duration::from_secs(48 * 3600), RetentionDirection::Increase);
    world.apply(SetRetention { uid, retention, direction, request: RequestId(1) }).await;
    world.until(uid, |map| map.stream.retention == retention).await;
    let told = world.retained();
    assert!(told.is_superset(&children) && told.is_superset(&used), "{told:?}");
    assert!(world.service.delete_stream(AccountId::DEFAULT, named("orders")).await.unwrap());
    let told = world.dropped();
    assert!(told.is_superset(&children) && told.is_superset(&used), "{told:?}");
}

#[tokio::test(start_paused = true)]
async fn a_retention_does_not_wait_for_a_group_that_holds_no_shard_of_its_stream() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.silence(uid, &[Call::Locate]);
    world.split(uid, world.env.now()).await;
    let map = world.until(uid, is_active).await;
    assert!(map.has_forgotten_shards(), "the children were given up");
    let view = world.catalog.load();
    let mut others = view.map.groups().map(|group| group.id).filter(|id| *id != GroupId::METADATA);
    let silent = others.find(|id| !map.groups().contains(id)).expect("one shard uses one group");
    world.silence_group(silent);
    let (retention, direction) = (48 * HOUR, RetentionDirection::Increase);
    world.apply(SetRetention { uid, retention, direction, request: RequestId(1) }).await;
    world.until(uid, |map| is_active(map) && map.stream.retention == retention).await;
    assert!(world.retained().contains(&silent), "it may hold what the catalog has forgotten");
}

/// Carries out the next round of a scaling, as an earlier leader would.
async fn take_a_round(world: &World, uid: StreamUid, request: RequestId) {
    let (map, now) = (world.stream(uid), world.env.now());
    let target = NonZeroU32::new(map.scaling().unwrap().target).unwrap();
    let steps = scaling_steps(map.open_shards(), target);
    let round = world.apply(ContinueScaling { uid, request, steps, now }).await.round;
    world.apply(SealParents { uid, round }).await;
    let parents = world.stream(uid).round().unwrap().parents();
    let endings = parents.iter().map(|id| Ending { epoch: map.shard(*id).unwrap().epoch(), closed: now }).collect();
    world.apply(CommitReshard { uid, round, endings, now }).await;
}

#[tokio::test(start_paused = true)]
async fn a_scaling_that_is_planned_by_an_old_map_is_planned_anew_and_not_given_up() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::lagging(dir.path()).await;
    let uid = world.record("orders", 3).await;
    let (request, target) = (RequestId(77), NonZeroU32::new(5).unwrap());
    let scale = UpdateShardCount { uid, target, now: world.env.now(), shard_limit: 20_000, request };
    world.apply(scale).await;
    let old = world.catalog.load();
    take_a_round(&world, uid, request).await;
    assert!(world.stream(uid).scaling().is_some(), "more rounds are to follow");
    world.show(&old);
    world.env.sleep(SECOND).await;
    assert!(world.stream(uid).scaling().is_some(), "given up");
    while !is_active(&world.stream(uid)) {
        world.show(&world.catalog.load());
        world.env.sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(world.stream(uid).open_count(), 5);
}

#[tokio::test(start_paused = true)]
async fn controllers_stop_while_a_proposal_has_no_answer() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.split(uid, world.env.now()).await;
    world.until(uid, is_active).await;
    world.hang_log();
    // The parent has expired, and the key of tokens is old.
    tokio::time::advance(25 * HOUR).await;
    world.env.sleep(SECOND).await;
    assert_eq!(world.env.tasks.shutdown(10 * SECOND).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_merge_and_a_split_are_carried_out_when_nothing_goes_wrong() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.split(uid, world.env.now()).await;
    let map = world.until(uid, is_active).await;
    let [_, lower, upper] = map.shards() else { panic!("two children") };
    let merge = ReshardStep::Merge { parent: lower.id, adjacent: upper.id };
    world.reshard(uid, merge, world.env.now()).await;
    assert_eq!(world.until(uid, is_active).await.open_count(), 1);
}

/// Deletes the first stream of the catalog while its groups have not answered that they know its shards.
async fn delete_what_is_being_created(world: &World) {
    let first = StreamUid(1);
    world.silence(first, &[Call::Create]);
    world.wait_for_call(Call::Create).await;
    assert_eq!(world.stream(first).stream.name, named("orders"));
    assert!(world.service.delete_stream(AccountId::DEFAULT, named("orders")).await.unwrap());
    world.answer(first);
}

#[tokio::test(start_paused = true)]
async fn i12_a_stream_that_is_deleted_while_it_is_created_was_created() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let (request, shards) = (RequestId(5), NonZeroU32::new(4).unwrap());
    let create = world.service.create_stream(request, AccountId::DEFAULT, named("orders"), shards);
    let ((), created) = tokio::join!(delete_what_is_being_created(&world), create);
    assert_eq!(created.unwrap(), CreateStreamReply::Created, "else it is asked for again, and comes back");
    assert!(world.catalog.load().map.stream_named(AccountId::DEFAULT, &named("orders")).is_none());
}

#[tokio::test(start_paused = true)]
async fn i12_an_on_demand_stream_that_is_deleted_while_it_is_created_was_created() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let stream = CreateStream {
        account: AccountId::DEFAULT,
        name: named("orders"),
        shard_count: NonZeroU32::new(4).unwrap(),
        now: world.env.now(),
        shard_limit: 20_000,
        request: RequestId(5),
    };
    let create = world.apply(CreateOnDemandStream { stream, warm_mibps: 0, stream_limit: 50 });
    let ((), created) = tokio::join!(delete_what_is_being_created(&world), create);
    assert_eq!(created.uid, StreamUid(1));
    assert!(world.catalog.load().map.stream_named(AccountId::DEFAULT, &named("orders")).is_none());
}

#[tokio::test(start_paused = true)]
async fn i12_a_call_that_is_repeated_while_its_stream_is_deleted_has_created_it() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let create = async |request| {
        let shards = NonZeroU32::new(4).unwrap();
        world.service.create_stream(RequestId(request), AccountId::DEFAULT, named("orders"), shards).await.unwrap()
    };
    assert_eq!(create(5).await, CreateStreamReply::Created);
    world.apply(BeginDeleteStream { account: AccountId::DEFAULT, name: named("orders") }).await;
    assert_eq!(create(5).await, CreateStreamReply::Created);
    assert_eq!(create(6).await, CreateStreamReply::Exists, "the name is not free yet");
}

#[tokio::test(start_paused = true)]
async fn a_name_is_not_called_taken_by_what_a_new_leader_has_yet_to_hear_of() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::lagging(dir.path()).await;
    let uid = world.record("orders", 1).await;
    world.show(&world.catalog.load());
    world.apply(BeginDeleteStream { account: AccountId::DEFAULT, name: named("orders") }).await;
    world.apply(FinishDeleteStream { uid }).await;
    let create = world.service.create_stream(RequestId(6), AccountId::DEFAULT, named("orders"), NonZeroU32::MIN);
    // It hears of the deletion while it makes sure that it leads.
    let (created, ()) = join(create, async { world.show(&world.catalog.load()) }).await;
    assert_eq!(created.unwrap(), CreateStreamReply::Created);
}
