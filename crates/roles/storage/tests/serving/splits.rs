//! Splits of a group, from the calls of the catalog's controller to those of stale gateways.

mod node;

use crate::idempotence::numbered;
use crate::world::{FIRST, GROUP, SECOND, STREAM, World, item, one_item, read_of, stored};
use anabranch_catalog::BeginRecovery;
use anabranch_cluster::{
    Attempt, BackupCall, NodeError, PutChunks, PutItem, PutRequest, ReadStart, RecordResult, SplitCall, SplitVerdict,
    StorageNode, pack,
};
use anabranch_queue::{Action, Call, Kind, QueueKey, Settlement};
use anabranch_shard::Split;
use anabranch_types::{Counter, GroupId, NodeId};
use anabranch_walog::{Entry, LogId};
use node::{CHILD, Node, child_texts, run_split};
use std::sync::Arc;
use std::time::Duration;

async fn send(world: &World, group: GroupId, id: u128, item: PutItem) -> Vec<RecordResult> {
    let request = Arc::new(PutRequest { group, ..PutRequest::clone(&world.request(id, vec![item])) });
    one_item(world.storage.put(request, Attempt::Retry).await.unwrap())
}

fn freeze() -> Split {
    Split::Freeze { child: CHILD, shards: [(STREAM, SECOND.shard)].into() }
}

fn is_moved<T>(result: &Result<T, NodeError>) -> bool {
    matches!(result, Err(NodeError::Moved { group: GROUP }))
}

#[tokio::test(start_paused = true)]
async fn the_child_continues_records_positions_and_receipts_also_after_a_crash() {
    let (world, node) = Node::start().await;
    let first = world.put(1, SECOND, &["1"]).await;
    node.follow_catalog(&world).await;
    send(&world, GROUP, 2, numbered(SECOND, &[2])).await;
    let position = world.read(SECOND, Counter::ZERO).await.next;
    assert_eq!(run_split(&world).await, SplitVerdict::Finished);
    assert_eq!(world.storage.split(GROUP, SplitCall::Cancel(CHILD)).await.unwrap(), SplitVerdict::Finished);
    assert!(world.storage.hosted(CHILD).is_none());
    node.commit();
    world.settle().await;

    assert_eq!(send(&world, GROUP, 1, item(SECOND, &["1"])).await, first);
    let stale = send(&world, GROUP, 3, numbered(SECOND, &[2, 3])).await;
    assert!(matches!(stale[..], [RecordResult::Repeated { .. }, RecordResult::Closed]), "{stale:?}");
    assert_eq!(send(&world, CHILD, 4, numbered(SECOND, &[2, 3])).await[0], stale[0]);
    assert_eq!(send(&world, CHILD, 5, item(FIRST, &["stray"])).await, [RecordResult::Misrouted]);
    assert_eq!(child_texts(&world, position).await, ["3"]);

    // Only the child's log has what followed the fork.
    let flushed = node.child.lock().take().unwrap().crash();
    *node.child.lock() = Some(Arc::new(flushed));
    world.storage.remove(CHILD).await;
    world.env.sleep(Duration::from_secs(5)).await;
    assert_eq!(child_texts(&world, Counter::ZERO).await, ["1", "2", "3"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn every_call_for_a_shard_that_has_moved_reports_that() {
    let (world, node) = Node::start().await;
    node.follow_catalog(&world).await;
    let began = world.env.clock.monotonic();
    let (waiting, _) = tokio::join!(world.follow(SECOND, Counter::ZERO, Duration::from_secs(5)), run_split(&world));
    assert!(is_moved(&waiting) && world.env.clock.monotonic() < began + Duration::from_secs(1));

    let storage = &world.storage;
    let read = read_of(SECOND, Counter::ZERO);
    assert!(is_moved(&storage.read(read).await));
    assert!(is_moved(&storage.read_replica(read).await));
    assert!(is_moved(&storage.grant_read(read).await));
    assert!(is_moved(&storage.charge_read(read, 1).await));
    assert!(is_moved(&storage.locate(GROUP, SECOND, ReadStart::Latest).await));
    assert!(is_moved(&storage.seal(GROUP, STREAM, [SECOND.shard].into()).await));
    let lookup = PutItem { records: PutChunks::default(), ..numbered(SECOND, &[1]) };
    assert!(is_moved(&storage.put(world.request(1, vec![lookup]), Attempt::First).await));
    for export in [BackupCall::ExportChunks, BackupCall::ExportReadable] {
        assert!(is_moved(&storage.backup(GROUP, pack(&export(STREAM, SECOND.shard, Counter::ZERO), &[])).await));
    }
    let settlement = Settlement {
        record: (SECOND.shard, Counter::ZERO),
        delivery: 1,
        kind: Kind::Ordinary,
        action: Action::Acknowledge,
    };
    for call in [Call::Export(SECOND.shard), Call::Settle(vec![settlement])] {
        assert!(is_moved(&storage.queue(GROUP, call.encode(QueueKey { stream: STREAM, id: 1 }), false).await));
    }
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_freeze_only_delays_writes_and_its_seed_is_deleted() {
    let (world, node) = Node::start().await;
    node.follow_catalog(&world).await;
    world.storage.hosted(GROUP).unwrap().group().propose(freeze().encode()).await.unwrap();
    let (put, sealed) =
        tokio::join!(world.put(1, SECOND, &["held"]), world.storage.seal(GROUP, STREAM, [FIRST.shard].into()));
    assert_eq!((stored(&put).len(), sealed.unwrap().len()), (1, 1));
    assert!(matches!(run_split(&world).await, SplitVerdict::Cancelled { .. }));
    assert!(node.child.lock().is_some());
    node.cancel();
    world.env.sleep(Duration::from_secs(3)).await;
    assert!(node.child.lock().is_none() && node.view.load().map.retired_groups().next().is_none());
    assert_eq!(world.texts(SECOND).await, ["held"]);
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn a_split_is_cancelled_if_its_copies_would_stop_the_puts() {
    let (world, node) = Node::start().await;
    world.put(1, SECOND, &[&"x".repeat(100_000)]).await;
    world.env.disk_space.set_free_for_puts(90_000);
    node.follow_catalog(&world).await;
    let verdict = run_split(&world).await;
    assert!(matches!(&verdict, SplitVerdict::Cancelled { reason } if reason.contains("lacks 1 MiB")), "{verdict:?}");
    world.crash().await;
}

#[tokio::test(start_paused = true)]
async fn each_half_counts_only_its_own_bytes_and_then_frees_the_others() {
    const RECORD_BYTES: u64 = 100_000;
    let (world, node) = Node::start().await;
    let record = "x".repeat(RECORD_BYTES as usize);
    world.put(1, FIRST, &[record.as_str(); 6]).await;
    world.put(2, SECOND, &[record.as_str(); 3]).await;
    node.follow_catalog(&world).await;
    run_split(&world).await;
    node.commit();
    for (pause, on_disk) in [(1, [9, 9]), (15, [6, 3])] {
        world.env.sleep(Duration::from_secs(pause)).await;
        let replicas = world.storage.measure(anabranch_cluster::UsageDetail::Groups).replicas;
        assert_eq!(Vec::from_iter(replicas.iter().map(|replica| replica.disk_bytes / RECORD_BYTES)), [6, 3]);
        assert_eq!(
            [GROUP, CHILD].map(|group| world.storage.hosted(group).unwrap().disk_bytes() / RECORD_BYTES),
            on_disk
        );
    }
    world.crash().await;
}

/// Recovers the parent from a log that ends with the first `steps` of the split, uncommitted. Returns whether the parent
/// has then given the shard up.
async fn moves_in_recovery(steps: usize, in_catalog: fn(&Node)) -> bool {
    let (world, node) = Node::start().await;
    world.put(1, SECOND, &["kept"]).await;
    world.storage.remove(GROUP).await;
    let log = world.log.group(GROUP);
    let last = log.state().last.unwrap();
    let kind = log.read(last.index..last.index + 1, 0).unwrap()[0].kind;
    for (step, index) in [freeze(), Split::Finish { child: CHILD }].iter().take(steps).zip(last.index + 1..) {
        log.append(vec![Entry { id: LogId { index, ..last }, kind, body: step.encode() }], Box::new(drop));
    }
    in_catalog(&node);
    node.apply(&BeginRecovery { generation: 1, lost_nodes: [].into(), groups: [(GROUP, [NodeId(1)].into())].into() });
    node.follow_catalog(&world).await;
    world.env.sleep(Duration::from_secs(3)).await;

    let has_moved = is_moved(&world.storage.read(read_of(SECOND, Counter::ZERO)).await);
    assert!(has_moved || world.texts(SECOND).await == ["kept"]);
    if node.view.load().map.split_of(GROUP).is_some() {
        let verdict = run_split(&world).await;
        assert!(verdict != SplitVerdict::Pending && (verdict == SplitVerdict::Finished) == has_moved, "{verdict:?}");
    }
    world.crash().await;
    has_moved
}

#[tokio::test(start_paused = true)]
async fn a_recovery_follows_the_verdict_of_the_catalog_or_else_that_of_the_survivor() {
    for steps in 0..=2 {
        assert!(moves_in_recovery(steps, Node::commit).await);
        assert!(!moves_in_recovery(steps, Node::cancel).await);
        assert_eq!(moves_in_recovery(steps, |_| {}).await, steps == 2);
    }
}
