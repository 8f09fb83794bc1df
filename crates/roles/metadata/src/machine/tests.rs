//! Installing another replica's snapshot, and rewriting a corrupt store.

use super::*;
use anabranch_catalog::{Bootstrap, Command, FEATURE_LEVEL, NodeAddresses, RegisterNode, TokenSecret};
use anabranch_consensus::Payload;
use anabranch_store::{
    MemoryProvider, MemoryStore, RocksProvider, SharedOptions, SharedResources, StateDirs, StoreOptions,
};
use anabranch_types::{ClusterId, Incarnation, NodeId, Timestamp};
use anabranch_walog::LogId;

fn machine() -> CatalogMachine {
    CatalogMachine::open(Arc::new(MemoryStore::new()), Some(Arc::new(MemoryProvider))).expect("opens")
}

fn bootstrap() -> Bootstrap {
    Bootstrap {
        cluster: ClusterId(42),
        node: NodeId(1),
        incarnation: Incarnation(7),
        addresses: NodeAddresses::new("peer:1", "client:1").expect("valid"),
        feature_level: FEATURE_LEVEL,
        data_groups: 3,
        token_secret: TokenSecret::new([5; 32]),
        now: Timestamp::from_millis(1_742_000_000_000),
    }
}

#[test]
fn the_view_shows_an_installed_snapshot() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let (mut from, mut onto) = (machine(), machine());
    let id = LogId { term: 1, index: 1 };
    from.apply(vec![Committed { id, payload: Payload::Command(bootstrap().encode()) }]).expect("applied");
    let view = onto.view();
    assert_eq!(view.load().map.groups().count(), 0);

    let copy = temporary.path().join("copy");
    let covered = from.begin_checkpoint(copy.clone())(&|| true).expect("copied");
    onto.install(&copy).expect("installed");
    assert_eq!((onto.applied(), covered.last), (covered, Some(id)));
    assert_eq!(view.load().map.groups().count(), from.view().load().map.groups().count());
    assert!(view.load().keys.is_some(), "tokens open on the new replica");
}

#[test]
fn a_flush_rewrites_a_corrupt_store_from_memory_unless_the_node_is_alone() {
    let temporary = tempfile::tempdir().expect("temporary directory");
    let open = || {
        let shared = Arc::new(SharedResources::new(&SharedOptions::default()).expect("shared resources"));
        let home = RocksProvider::new(StateDirs::new(temporary.path(), "00000"), StoreOptions::default(), shared);
        CatalogMachine::open(home.open().expect("opens"), Some(Arc::new(home))).expect("loads")
    };
    let apply_and_flush = |machine: &mut CatalogMachine, index: u64, payload: Payload| {
        machine.apply(vec![Committed { id: LogId { term: 1, index }, payload }]).expect("applied");
        machine.begin_flush()().expect("flushed");
    };
    let (mut machine, first) = (open(), temporary.path().join("00000"));
    apply_and_flush(&mut machine, 1, Payload::Command(bootstrap().encode()));
    let files = std::fs::read_dir(&first).expect("readable").map(|file| file.expect("readable").path());
    for table in files.filter(|path| path.extension().is_some_and(|extension| extension == "sst")) {
        let mut content = std::fs::read(&table).expect("readable");
        content[0] ^= 1;
        std::fs::write(&table, content).expect("written");
    }
    machine.store.scrub(Family::Meta, &[], &mut |_, _| ControlFlow::Continue(())).expect_err("it is corrupt");
    apply_and_flush(&mut machine, 2, Payload::Blank);
    assert!(first.exists() && machine.store.stats().corrupt);

    let addresses = NodeAddresses::new("peer:2", "client:2").expect("valid");
    let (incarnation, now) = (Incarnation(8), bootstrap().now);
    let join = RegisterNode { incarnation, addresses, feature_level: FEATURE_LEVEL, now };
    apply_and_flush(&mut machine, 3, Payload::Command(join.encode()));
    assert!(!first.exists() && machine.store().get().is_some_and(|store| !store.stats().corrupt));
    let expected = (machine.catalog.hash(), machine.applied());
    drop(machine);
    let reopened = open();
    assert_eq!((reopened.catalog.hash(), reopened.applied()), expected);
}
