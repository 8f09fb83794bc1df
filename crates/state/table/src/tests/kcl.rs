use anabranch_types::{HashKeyRange, SequenceNumber, ShardEpoch, ShardId};
use proptest::collection::btree_set;
use proptest::option;
use proptest::prelude::*;

use super::{number, seeded, text};
use crate::Item;
use crate::kcl::{Lease, StreamIdentifier, TRIM_HORIZON};

const SHARD: &str = "shardId-000000000007";

fn lease(identifier: Option<&str>) -> Lease {
    Lease::new(identifier, SHARD, TRIM_HORIZON.to_owned())
}

#[test]
fn a_lease_of_several_streams_has_the_attributes_that_kcl_reads() {
    let expected = [
        ("leaseKey", text("1:orders:2:shardId-000000000007")),
        ("checkpoint", text("TRIM_HORIZON")),
        ("checkpointSubSequenceNumber", number(0)),
        ("leaseCounter", number(0)),
        ("ownerSwitchesSinceCheckpoint", number(0)),
        ("streamName", text("1:orders:2")),
        ("shardId", text(SHARD)),
    ];
    assert_eq!(lease(Some("1:orders:2")).to_item(), Item::from(expected.map(|(name, value)| (name.to_owned(), value))));
    assert!(!lease(None).to_item().contains_key("streamName"));
}

#[test]
fn a_key_names_a_shard_and_at_most_one_stream() {
    let named = lease(Some("1:orders:2"));
    assert_eq!(named.stream(), Some(StreamIdentifier { account: "1", name: "orders", epoch: "2" }));
    assert_eq!(named.shard(), Some(ShardId(7)));
    assert!(named.may_belong_to("orders") && !named.may_belong_to("clicks"));
    assert!(lease(None).may_belong_to("clicks"));
    assert!(!lease(Some("1:orders")).may_belong_to("orders"));
    assert_eq!(Lease::new(None, "worker-7", TRIM_HORIZON.to_owned()).shard(), None);
}

#[test]
fn an_item_without_a_checkpoint_is_no_lease() {
    assert_eq!(Lease::parse(&Item::from([("leaseKey".to_owned(), text("Leader"))])), None);
}

#[test]
fn a_checkpoint_or_a_hash_key_of_another_shard_does_not_fit() {
    let epoch = ShardEpoch { created_s: 1_000, shard: ShardId(7) };
    let fits = |lease: Lease| lease.fits(epoch, HashKeyRange::FULL);
    let at = |epoch| Lease::new(None, SHARD, SequenceNumber::starting(epoch).to_string());
    assert!(fits(lease(None)) && fits(at(epoch)));
    assert!(!fits(at(ShardEpoch { created_s: 1_001, ..epoch })));
    assert!(!fits(Lease { starting_hash_key: Some("1".to_owned()), ..lease(None) }));
    assert!(!fits(Lease { ending_hash_key: Some("1".to_owned()), ..lease(None) }));
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn a_lease_reads_back_as_it_is_written(
        key in "[a-c0-9:-]{0,12}",
        checkpoint in "[A-Z0-9]{0,8}",
        numbers in any::<[Option<u64>; 2]>(),
        texts in proptest::collection::vec(option::of("[a-z0-9]{0,4}"), 4),
        parents in btree_set("[a-z]{1,3}", 0..3),
        children in btree_set("[a-z]{1,3}", 0..3),
    ) {
        let [sub_sequence_number, counter] = numbers;
        let [owner, starting_hash_key, ending_hash_key, entity_type]: [Option<String>; 4] = texts.try_into().unwrap();
        let lease = Lease {
            key, checkpoint, sub_sequence_number, counter, owner, starting_hash_key, ending_hash_key, parents, children,
            entity_type,
        };
        prop_assert_eq!(Lease::parse(&lease.to_item()), Some(lease));
    }
}
