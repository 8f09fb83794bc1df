//! Cuts, and the nodes that must erase.

use super::resharding::split;
use super::world::*;
use crate::*;
use anabranch_types::*;

fn trim(world: &mut World, uid: StreamUid, index: u64) -> MapVersion {
    let cuts = [(ShardId(0), RecordMark { counter: Counter::new(0, index, 0), arrival: START })].into();
    world.apply(TrimStream { uid, cuts }).expect("an active stream").version
}

/// Returns the oldest trim that the node has yet to erase.
fn report(world: &mut World, node: u64, began: MapVersion) -> Option<u64> {
    world.apply(ReportErasure { node: NodeId(node), finished: Some(began), obstacle: None }).expect("bootstrapped");
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
    world.catalog.shard_map().erasure().nodes.get(&NodeId(node)).map(|pending| pending.from)
}

#[test]
fn a_cut_only_advances_and_a_pass_covers_only_the_trims_before_it() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let first = trim(&mut world, uid, 9);
    let second = trim(&mut world, uid, 5);
    assert_eq!(world.stream(uid).stream.kept_from(ShardId(0)), Counter::new(0, 9, 1));
    assert_eq!(report(&mut world, 1, first), Some(second.0));
    assert_eq!(report(&mut world, 1, second), None);
}

#[test]
fn a_cut_leaves_with_its_shard_once_every_node_would_remove_it() {
    for (feature_level, cuts_left) in [(FORGET_SHARDS_LEVEL - 1, 1), (FORGET_SHARDS_LEVEL, 0)] {
        let mut world = World::default();
        world.apply(Bootstrap { feature_level, ..bootstrap(2) }).expect("the first bootstrap");
        let uid = world.active("s", 1, START);
        trim(&mut world, uid, 9);
        world.resharded(uid, &[split(0, HashKey(1 << 100))], START);
        let now = START.plus(world.stream(uid).stream.retention * 2);
        world.apply(RemoveShards { uid, shards: vec![ShardId(0)], now }).expect("expired");
        assert_eq!(world.stream(uid).stream.cuts.len(), cuts_left);
    }
}

#[test]
fn a_node_erases_again_if_it_gets_a_replica_before_the_others_have_finished() {
    let mut world = World::of_nodes(2);
    let uid = world.active("s", 1, START);
    let number = trim(&mut world, uid, 9);
    assert_eq!(report(&mut world, 2, number), None);
    world.joined(1, 2);
    assert_eq!(report(&mut world, 2, number), Some(number.0));
    let now = world.catalog.shard_map().version();
    assert_eq!(report(&mut world, 2, now), None);
}
