//! Resharding, group splits, creation and deletion under failures, on a single catalog replica with scripted storage.
//!
//! A task on the test's thread drives the log, so the runtime is never idle and paused time does not jump while the
//! disk works.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod world;

use anabranch_catalog::{
    AbortReshard, BeginDeleteStream, BeginDeleteStreamByUid, BeginSplit, CommitReshard, ContinueScaling,
    CreateOnDemandStream, CreateStream, Ending, FinishDeleteStream, ReshardStep, RetentionDirection, SealParents,
    SetRetention, StreamMap, StreamStatus, UpdateShardCount, UpdateStreamMode, scaling_steps,
};
use anabranch_cluster::{CreateStreamReply, MetadataNode};
use anabranch_types::{AccountId, GroupId, RequestId, StreamMode, StreamUid};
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

/// A stream whose stalled reshards the controller aborts.
async fn create_on_demand(world: &World) -> StreamUid {
    let uid = world.create("orders", 4).await;
    let now = world.env.now();
    let mode = StreamMode::OnDemand;
    let request = RequestId(99);
    world
        .apply(UpdateStreamMode { uid, mode, warm_mibps: None, now, stream_limit: 1, changes_per_day: 0, request })
        .await;
    uid
}

async fn cancel_reshard(world: &World, uid: StreamUid) {
    world.apply(AbortReshard { uid, request: world.stream(uid).round().unwrap().request }).await;
}

#[tokio::test(start_paused = true)]
async fn an_accepted_scaling_and_split_finish_after_a_long_outage() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let scaled = world.create("scaled", 4).await;
    let split = world.create("split", 4).await;
    world.silence(scaled, &[Call::Locate]);
    world.silence(split, &[Call::Create]);
    let target = NonZeroU32::new(5).unwrap();
    let now = world.env.now();
    world.apply(UpdateShardCount { uid: scaled, target, now, shard_limit: 20_000, request: RequestId(77) }).await;
    world.split(split, now).await;
    world.env.sleep(200 * SECOND).await;
    for uid in [scaled, split] {
        assert!(world.stream(uid).stalled_reshard(world.env.now()).is_some());
        world.unsilence(uid);
        let map = world.until(uid, is_active).await;
        assert_eq!(map.open_count(), 5);
        assert!(!map.has_forgotten_shards(), "the attempts used the same children");
    }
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
    world.unsilence(uid);
    assert_eq!(world.until(uid, is_active).await.open_count(), 2, "puts wait for it");
}

#[tokio::test(start_paused = true)]
async fn a_round_is_aborted_while_the_log_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = create_on_demand(&world).await;
    world.silence(uid, &[Call::Create]);
    world.split(uid, world.env.now()).await;
    world.fill_log().await;
    assert_eq!(world.until(uid, is_active).await.open_count(), 4);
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
    world.delete("orders").await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_killed_while_its_log_was_full_starts_again() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    world.fill_log().await;
    world.introduce_node("rack-1").await;
}

#[tokio::test(start_paused = true)]
async fn a_round_gets_its_full_timeout_however_old_its_wall_time_is() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = create_on_demand(&world).await;
    world.silence(uid, &[Call::Create, Call::Locate]);
    // As after an hour of downtime.
    world.split(uid, world.env.now().minus(HOUR)).await;
    world.env.sleep(20 * SECOND).await;
    assert!(world.stream(uid).round().is_some(), "its groups may still elect their leaders");
    let aborted = world.until(uid, is_active).await;
    assert_eq!((aborted.open_count(), aborted.stream.next_shard.0), (4, 6));
    assert!(world.env.clock.monotonic().since_start() < 60 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn streams_with_silent_groups_do_not_delay_other_reshards() {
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
async fn unfinished_streams_with_silent_groups_do_not_delay_others() {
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
async fn a_single_node_finishes_its_streams_during_startup() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.begin_to_create("orders", 1).await;
    world.start_controllers().await;
    assert!(is_active(&world.stream(uid)));
}

#[tokio::test(start_paused = true)]
async fn one_node_of_several_starts_without_waiting_for_silent_groups() {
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
async fn the_reported_pause_starts_at_the_first_seal() {
    let dir = tempfile::tempdir().unwrap();
    let pauses = Pauses::default();
    let _guard = metrics::set_default_local_recorder(&pauses);
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.silence(uid, &[Call::Seal]);
    world.split(uid, world.env.now()).await;
    world.wait_for_call(Call::Seal).await;
    world.env.sleep(12 * SECOND).await;
    world.unsilence(uid);
    world.until(uid, is_active).await;
    let seen = pauses.seconds();
    assert!(matches!(seen[..], [pause] if pause >= 12.0), "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn a_retention_and_a_deletion_reach_the_groups_of_aborted_children() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 4).await;
    world.silence(uid, &[Call::Locate]);
    world.split(uid, world.env.now()).await;
    let used: BTreeSet<GroupId> = world.stream(uid).shards().iter().map(|shard| shard.group).collect();
    let children: BTreeSet<GroupId> =
        world.stream(uid).round().unwrap().children.iter().map(|child| child.group).collect();
    assert!(!children.is_subset(&used), "five shards use two groups");
    cancel_reshard(&world, uid).await;
    let (retention, direction) = (Duration::from_secs(48 * 3600), RetentionDirection::Increase);
    world.apply(SetRetention { uid, retention, direction, request: RequestId(1) }).await;
    world.until(uid, |map| map.stream.retention == retention).await;
    let seen = world.retained();
    assert!(seen.is_superset(&children) && seen.is_superset(&used), "{seen:?}");
    world.delete("orders").await;
    let seen = world.dropped();
    assert!(seen.is_superset(&children) && seen.is_superset(&used), "{seen:?}");
}

#[tokio::test(start_paused = true)]
async fn a_retention_does_not_wait_for_a_group_that_holds_no_shard_of_its_stream() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.silence(uid, &[Call::Locate]);
    world.split(uid, world.env.now()).await;
    cancel_reshard(&world, uid).await;
    let map = world.stream(uid);
    assert!(map.has_forgotten_shards(), "the reshard was aborted");
    let view = world.catalog.load();
    let mut others = view.map.groups().map(|group| group.id).filter(|id| *id != GroupId::METADATA);
    let silent = others.find(|id| !map.groups().contains(id)).expect("one shard uses one group");
    world.silence_group(silent);
    let (retention, direction) = (48 * HOUR, RetentionDirection::Increase);
    world.apply(SetRetention { uid, retention, direction, request: RequestId(1) }).await;
    world.until(uid, |map| is_active(map) && map.stream.retention == retention).await;
    assert!(world.retained().contains(&silent), "it may hold what the catalog has forgotten");
}

/// Executes the next round of a scaling, as an earlier leader would.
async fn run_round(world: &World, uid: StreamUid, request: RequestId) {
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
async fn a_scaling_planned_on_a_stale_map_is_planned_again_and_not_aborted() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::lagging(dir.path()).await;
    let uid = world.record("orders", 3).await;
    let (request, target) = (RequestId(77), NonZeroU32::new(5).unwrap());
    let scale = UpdateShardCount { uid, target, now: world.env.now(), shard_limit: 20_000, request };
    world.apply(scale).await;
    let old = world.catalog.load();
    run_round(&world, uid, request).await;
    assert!(world.stream(uid).scaling().is_some(), "more rounds are to follow");
    world.show(&old);
    world.env.sleep(SECOND).await;
    assert!(world.stream(uid).scaling().is_some(), "the scaling must not be aborted");
    while !is_active(&world.stream(uid)) {
        world.show(&world.catalog.load());
        world.env.sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(world.stream(uid).open_count(), 5);
}

#[tokio::test(start_paused = true)]
async fn controllers_stop_while_a_proposal_is_pending() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 1).await;
    world.split(uid, world.env.now()).await;
    world.until(uid, is_active).await;
    world.hang_log();
    // The parent has expired, and the token key is due for rotation.
    tokio::time::advance(25 * HOUR).await;
    world.env.sleep(SECOND).await;
    assert_eq!(world.env.tasks.shutdown(10 * SECOND).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_split_and_a_merge_complete_when_nothing_fails() {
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

/// Deletes the catalog's first stream while the creation of its shards is pending.
async fn delete_during_creation(world: &World) {
    let first = StreamUid(1);
    world.silence(first, &[Call::Create]);
    world.wait_for_call(Call::Create).await;
    assert_eq!(world.stream(first).stream.name, named("orders"));
    world.delete("orders").await;
    world.unsilence(first);
}

#[tokio::test(start_paused = true)]
async fn i12_a_stream_that_is_deleted_while_it_is_created_was_created() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let (request, shards) = (RequestId(5), NonZeroU32::new(4).unwrap());
    let create = world.service.create_stream(request, AccountId::DEFAULT, named("orders"), shards);
    let ((), created) = tokio::join!(delete_during_creation(&world), create);
    assert_eq!(created.unwrap(), CreateStreamReply::Created, "a retry would create the stream again");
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
    let ((), created) = tokio::join!(delete_during_creation(&world), create);
    assert_eq!(created.uid, StreamUid(1));
    assert!(world.catalog.load().map.stream_named(AccountId::DEFAULT, &named("orders")).is_none());
}

#[tokio::test(start_paused = true)]
async fn i12_a_create_retried_during_the_deletion_of_its_stream_reports_success() {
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
async fn a_new_leader_does_not_report_a_deleted_name_as_taken() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::lagging(dir.path()).await;
    let uid = world.record("orders", 1).await;
    world.show(&world.catalog.load());
    world.apply(BeginDeleteStream { account: AccountId::DEFAULT, name: named("orders") }).await;
    world.apply(FinishDeleteStream { uid }).await;
    let create = world.service.create_stream(RequestId(6), AccountId::DEFAULT, named("orders"), NonZeroU32::MIN);
    // The view catches up with the deletion during the read barrier.
    let (created, ()) = join(create, async { world.show(&world.catalog.load()) }).await;
    assert_eq!(created.unwrap(), CreateStreamReply::Created);
}

#[tokio::test(start_paused = true)]
async fn i12_late_retries_of_a_creation_and_a_deletion_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let create = async |request| {
        let created =
            world.service.create_stream(RequestId(request), AccountId::DEFAULT, named("orders"), NonZeroU32::MIN);
        created.await.unwrap()
    };
    let delete = async || {
        let command = BeginDeleteStreamByUid { uid: StreamUid(1) };
        anabranch_cluster::propose(&world.service, &command).await.unwrap().is_ok()
    };
    assert_eq!(create(1).await, CreateStreamReply::Created);
    assert!(delete().await);
    assert!(!world.dropped().is_empty());
    assert_eq!(create(1).await, CreateStreamReply::Created);
    assert_eq!(create(2).await, CreateStreamReply::Created, "the retry left the name free");
    assert_eq!(create(1).await, CreateStreamReply::Created, "although the name belongs to another stream");
    assert!(!delete().await);
    assert_eq!(create(3).await, CreateStreamReply::Exists, "the retry spared the second stream");
}

#[tokio::test(start_paused = true)]
async fn a_stream_whose_group_has_just_lost_its_majority_is_created_in_other_groups() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    world.stop_groups(&[GroupId(1)]);
    let interrupted = world.begin_to_create("interrupted", 16).await;
    assert!(world.stream(interrupted).groups().contains(&GroupId(1)), "the catalog has not noticed yet");
    let uid = world.create("orders", 16).await;
    assert!(is_active(&world.stream(uid)));
    for uid in [uid, interrupted] {
        assert!(!world.until(uid, is_active).await.groups().contains(&GroupId(1)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_split_completes_although_the_group_of_a_child_has_just_lost_its_majority() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let uid = world.create("orders", 4).await;
    world.stop_groups(&[GroupId(2)]);
    world.split(uid, world.env.now()).await;
    assert!(world.stream(uid).groups().contains(&GroupId(2)), "the catalog has not noticed yet");
    let split = world.until(uid, is_active).await;
    assert_eq!((split.open_count(), split.groups().contains(&GroupId(2))), (5, false));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_frees_the_name_without_a_group_and_reaches_it_when_it_returns() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let old = world.create("orders", 16).await;
    // An empty group with one replica would be discarded.
    world.create("kept", 16).await;
    world.stop_groups(&[GroupId(1)]);
    world.delete("orders").await;
    assert_eq!(world.dropped(), BTreeSet::from([2, 3, 4].map(GroupId)));
    assert_ne!(world.create("orders", 16).await, old);
    world.stop_groups(&[]);
    let finished = world.catalog.wait_within(60 * SECOND, |view| view.map.due_drops(GroupId(1)).next().is_none());
    assert!(finished.await.is_some() && world.dropped().contains(&GroupId(1)));
}

/// Returns a new stream, and the group that is to get its first shard.
async fn begin_group_split(world: &World) -> (StreamUid, GroupId) {
    let uid = world.create("orders", 16).await;
    let shard = world.stream(uid).shards()[0];
    (uid, world.apply(BeginSplit { parent: shard.group, shards: [(uid, shard.id)].into() }).await.group)
}

#[tokio::test(start_paused = true)]
async fn a_retention_change_during_a_group_split_reaches_the_new_group() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let (uid, child) = begin_group_split(&world).await;
    let direction = RetentionDirection::Increase;
    world.apply(SetRetention { uid, retention: 48 * HOUR, direction, request: RequestId(1) }).await;
    world.env.sleep(SECOND).await;
    world.finish_group_splits();
    assert_eq!(world.until(uid, is_active).await.shards()[0].group, child);
    assert!(world.retained().contains(&child));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_does_not_wait_for_a_group_split_and_later_reaches_the_new_group() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let (_, child) = begin_group_split(&world).await;
    world.delete("orders").await;
    world.finish_group_splits();
    world.env.sleep(20 * SECOND).await;
    assert!(world.dropped().contains(&child));
}

#[tokio::test(start_paused = true)]
async fn a_group_split_without_a_verdict_is_cancelled_through_its_parent() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    let (uid, _) = begin_group_split(&world).await;
    let view = world.catalog.wait_within(130 * SECOND, |view| !view.map.is_splitting(uid)).await.unwrap();
    assert_eq!(view.map.cancelled_splits(world.stream(uid).shards()[0].group).unwrap().reason, "requested");
}

#[tokio::test(start_paused = true)]
async fn a_shared_poll_calls_each_node_once_and_outlasts_the_timeout_of_the_controller() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    world.delay_reports(SECOND * 3 / 2);
    let before = world.report_calls();
    let poll = world.service.next_poll(3 * SECOND).await.unwrap();
    let (short, long) = tokio::join!(poll.clone().within(SECOND), poll.within(2 * SECOND));
    assert_eq!((short.len(), long.len()), (0, 1));
    assert_eq!(world.report_calls(), before + 1);
}
