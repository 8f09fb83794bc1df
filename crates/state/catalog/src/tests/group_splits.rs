use super::resharding::{at, merge};
use super::world::{ACCOUNT, START, World, stream_name};
use crate::*;
use anabranch_types::{GroupId, NodeId, RequestId, ShardId, StreamUid, Timestamp};
use std::time::Duration;

const PARENT: GroupId = GroupId(1);
const CHILD: GroupId = GroupId(2);
const UID: StreamUid = StreamUid(1);
const COMMIT: CommitSplit = CommitSplit { child: CHILD, recovered_in: 0 };

/// Five nodes. The only data group is on nodes 1 to 3, and has the four shards of one stream.
fn world() -> World {
    let mut world = World::of_nodes_and_groups(5, 1);
    world.joined(1, 2);
    world.joined(1, 3);
    world.active("orders", 4, START);
    world
}

fn begin(shards: &[u32]) -> BeginSplit {
    BeginSplit { parent: PARENT, shards: shards.iter().map(|id| (UID, ShardId(*id))).collect() }
}

fn splitting() -> World {
    let mut world = world();
    world.apply(begin(&[2, 3])).unwrap();
    world
}

fn cancel(child: GroupId, now: Timestamp) -> CancelSplit {
    CancelSplit { child, recovered_in: 0, reason: "slow".to_owned(), now }
}

fn groups_of_shards(world: &World) -> Vec<u32> {
    world.stream(UID).shards().iter().map(|shard| shard.group.0).collect()
}

fn retired_replicas(world: &World) -> Vec<Replica> {
    world.catalog.shard_map().retired_groups().flat_map(|group| group.replicas.clone()).collect()
}

fn lose_nodes_2_and_3(world: &mut World) {
    let groups = [(PARENT, [NodeId(1)].into())].into();
    world.apply(BeginRecovery { generation: 1, lost_nodes: [NodeId(2), NodeId(3)].into(), groups }).unwrap();
}

fn resume(world: &mut World, group: GroupId) {
    let replica = world.group(group.0).replicas[0].id;
    world.apply(SurvivorStopped { group, generation: 1, replica, end: LogEnd::default() }).unwrap();
    world.apply(ResumeGroup { group, generation: 1, newest_arrival: None }).unwrap();
}

#[test]
fn the_child_appears_with_its_shards_at_the_commit_and_the_first_verdict_stands() {
    let mut world = splitting();
    assert_eq!(world.apply(begin(&[2, 3])), Ok(GroupCreated { group: CHILD }));
    assert_eq!(world.catalog.shard_map().group(CHILD), None);
    assert_eq!(groups_of_shards(&world), [1, 1, 1, 1]);
    assert_eq!(Catalog::load(world.catalog.rows()).unwrap(), world.catalog);

    world.apply(COMMIT).unwrap();
    assert_eq!(groups_of_shards(&world), [1, 1, 2, 2]);
    assert_eq!(world.stream(UID).stream.status, StreamStatus::Active);
    assert!(world.group(2).members().map(|member| member.node.0).eq(1..=3));
    assert_eq!(world.apply(cancel(CHILD, START)), Err(SplitError::NotInProgress { child: CHILD }));
    assert!(world.apply(begin(&[2, 3])).is_err());
}

#[test]
fn a_split_needs_two_halves_of_active_streams_in_a_settled_group() {
    let mut world = world();
    for shards in [&[][..], &[0, 1, 2, 3], &[4]] {
        assert!(matches!(world.apply(begin(shards)), Err(SplitError::Invalid { .. })), "{shards:?}");
    }
    world.begin(UID, 1, &[merge(0, 1)], at(1)).unwrap();
    assert_eq!(world.apply(begin(&[3])), Err(SplitError::Status { status: StreamStatus::Updating }));
    let replica = world.apply(AddReplica { group: PARENT, node: NodeId(4) }).unwrap().replica;
    assert_eq!(world.apply(begin(&[3])), Err(SplitError::Changing { replica }));
}

#[test]
fn the_parent_keeps_its_members_until_the_verdict() {
    let mut world = splitting();
    let group = PARENT;
    let node = NodeId(4);
    let replica = world.group(1).replicas[0].id;
    assert_eq!(world.apply(AddReplica { group, node }), Err(AddReplicaError::Splitting { group }));
    assert_eq!(world.apply(MoveReplica { group, replica, node }), Err(MoveReplicaError::Splitting { group }));
    assert_eq!(world.apply(RemoveReplica { group, replica }), Err(RemoveReplicaError::Splitting { group }));
    assert_eq!(world.apply(begin(&[1])), Err(SplitError::Splitting { group }));
    world.apply(COMMIT).unwrap();
    world.apply(MoveReplica { group, replica, node }).unwrap();
}

#[test]
fn a_cancelled_child_is_forgotten_with_its_last_replica_or_node() {
    let mut world = splitting();
    world.apply(cancel(CHILD, START)).unwrap();
    assert!(world.apply(COMMIT).is_err());
    assert_eq!(groups_of_shards(&world), [1, 1, 1, 1]);
    let seeds = retired_replicas(&world);
    for seed in &seeds[..2] {
        world.apply(ForgetReplica { group: CHILD, replica: seed.id }).unwrap();
    }
    assert_eq!(retired_replicas(&world), [seeds[2]]);

    world.set_state(3, NodeState::Decommissioning).unwrap();
    for group in [0, 1] {
        world.left(group, world.group(group).replica_on(NodeId(3)).unwrap().id);
    }
    world.apply(RemoveNode { node: NodeId(3) }).unwrap();
    assert_eq!(world.catalog.shard_map().retired_groups().count(), 0);
    world.apply(ForgetReplica { group: CHILD, replica: seeds[2].id }).unwrap();
}

#[test]
fn the_wait_doubles_with_each_cancellation_and_ends_with_a_commit() {
    let mut world = world();
    for seconds in [5, 10, 20, 40, 80, 160, 320, 600, 600] {
        let child = world.apply(begin(&[3])).unwrap().group;
        world.apply(cancel(child, at(0))).unwrap();
        let map = world.catalog.shard_map();
        assert!(!map.may_split(PARENT, at(seconds - 1)) && map.may_split(PARENT, at(seconds)), "{seconds}");
    }
    let child = world.apply(begin(&[3])).unwrap().group;
    world.apply(CommitSplit { child, ..COMMIT }).unwrap();
    assert!(world.catalog.shard_map().may_split(PARENT, at(0)));
}

#[test]
fn a_reshard_during_a_split_keeps_its_children_in_their_group() {
    let mut world = splitting();
    world.begin(UID, 1, &[merge(1, 2)], at(1)).unwrap();
    world.seal(UID).unwrap();
    world.apply(COMMIT).unwrap();
    world.commit(UID, at(2)).unwrap();
    assert_eq!(groups_of_shards(&world), [1, 1, 2, 2, 1]);
}

#[test]
fn the_child_must_drop_a_stream_whose_deletion_began_during_the_split() {
    for finishes_first in [false, true] {
        let mut world = splitting();
        world.apply(BeginDeleteStream { account: ACCOUNT, name: stream_name("orders") }).unwrap();
        if finishes_first {
            world.apply(FinishDeleteStream { uid: UID }).unwrap();
        }
        world.apply(COMMIT).unwrap();
        world.apply(FinishDeleteStream { uid: UID }).unwrap();
        assert!(world.catalog.shard_map().due_drops(CHILD).eq([UID]));
        world.apply(RetireGroup { group: CHILD }).unwrap();
        assert_eq!(world.catalog.shard_map().due_drops(CHILD).count(), 0);
    }
}

#[test]
fn a_restored_stream_takes_no_part_in_a_split() {
    let mut world = splitting();
    let image = Image::of_stream(&world.stream(UID));
    world.delete("orders");
    let accounts = Image::of_accounts(&world.catalog.shard_map());
    world.apply(BeginRestore { backup: "b".to_owned(), generation: 1, accounts }).unwrap();
    let restore = RestoreStream { image, retention_min: Duration::ZERO };
    assert!(world.apply(restore.clone()).is_err(), "the commit would route its shards to the deleted stream's records");
    world.apply(cancel(CHILD, START)).unwrap();
    world.apply(restore).unwrap();
    assert!(world.apply(begin(&[3])).unwrap_err().to_string().contains("being restored"));
}

#[test]
fn a_recovery_outdates_the_verdict_and_includes_a_child_that_is_committed_later() {
    let mut world = splitting();
    lose_nodes_2_and_3(&mut world);
    let commit = CommitSplit { recovered_in: 1, ..COMMIT };
    assert!(world.apply(commit).is_err());
    resume(&mut world, PARENT);
    assert!(world.apply(COMMIT).is_err() && world.apply(cancel(CHILD, START)).is_err());

    world.apply(commit).unwrap();
    assert!(world.catalog.shard_map().is_halted(CHILD));
    resume(&mut world, CHILD);
    world.joined(2, 4);
    assert!(!world.catalog.shard_map().is_recovering(CHILD));
}

#[test]
fn a_cancellation_after_a_recovery_deletes_nothing_on_the_lost_nodes() {
    let mut world = splitting();
    lose_nodes_2_and_3(&mut world);
    resume(&mut world, PARENT);
    world.apply(CancelSplit { recovered_in: 1, ..cancel(CHILD, START) }).unwrap();
    assert!(retired_replicas(&world).iter().map(|replica| replica.node).eq([NodeId(1)]));
}

#[test]
fn a_group_is_retired_only_if_nothing_needs_it() {
    let mut world = world();
    let empty = world.apply(CreateGroup { node: NodeId(4), known: 1 }).unwrap().group;
    let moves = vec![ShardMove { shard: ShardId(0), group: empty }];
    world.apply(RebalanceStream { uid: UID, moves, request: RequestId(5) }).unwrap();
    for group in [GroupId::METADATA, PARENT, empty] {
        assert_eq!(world.apply(RetireGroup { group }), Err(RetireGroupError::Needed { group }));
    }
    world.delete("orders");
    world.apply(SetBusyGroups { groups: [empty].into() }).unwrap();
    world.apply(SetUnavailableGroups { groups: [empty].into() }).unwrap();
    for _ in 0..2 {
        world.apply(RetireGroup { group: empty }).unwrap();
    }
    let map = world.catalog.shard_map();
    assert!(map.group(empty).is_none() && map.busy_groups().is_empty() && map.unavailable_groups().is_empty());
    assert_eq!(retired_replicas(&world).len(), 1);
    assert!(!map.may_retire(PARENT), "it is the last data group");
}
