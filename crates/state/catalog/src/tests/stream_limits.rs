//! The limits of a stream's own.

use super::world::*;
use crate::*;
use anabranch_types::*;
use std::num::NonZeroU64;
use std::time::Duration;

pub(super) fn writing_mib(mib: u64) -> StreamLimits {
    let write_bytes_per_second = NonZeroU64::new(mib << 20).expect("above 0");
    StreamLimits::Custom { rates: ShardLimits { write_bytes_per_second, ..ShardLimits::default() } }
}

fn set(uid: StreamUid, limits: StreamLimits, request: u128) -> SetStreamLimits {
    SetStreamLimits { uid, limits, request: RequestId(request) }
}

#[test]
fn limits_are_stored_in_the_lowest_version_and_a_late_retry_changes_nothing() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    let key = [&[7][..], &uid.0.to_be_bytes()].concat();
    for (request, limits, version) in [(1, writing_mib(4), 3), (2, StreamLimits::Off, 3), (3, StreamLimits::Default, 2)]
    {
        world.apply(set(uid, limits, request)).expect("an active stream");
        world.apply(set(uid, writing_mib(4), 1)).expect("a retry");
        assert_eq!((world.stream(uid).stream.limits, world.stored[&key[..]][0]), (limits, version));
        assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
    }
}

#[test]
fn the_command_keeps_its_layout() {
    let rates = [4 << 20, 1_000, 2 << 20, 5, 2 << 20].map(u64::to_be_bytes).concat();
    let expected = [&[1, 91][..], &7_u64.to_be_bytes(), &[2], &rates[..], &9_u128.to_be_bytes()].concat();
    assert_eq!(set(StreamUid(7), writing_mib(4), 9).encode(), expected);
    assert_eq!(set(StreamUid(7), StreamLimits::Off, 9).encode()[10], 3);
}

#[test]
fn an_older_cluster_gets_no_limits_from_a_command_or_a_backup() {
    let mut source = World::bootstrapped();
    let uid = source.active("s", 1, START);
    let command = set(uid, writing_mib(4), 1);
    source.apply(command).expect("an active stream");

    let mut world = World::default();
    world.apply(Bootstrap { feature_level: 14, ..bootstrap(2) }).expect("the first bootstrap");
    assert_eq!(world.apply(command), Err(SetStreamLimitsError::FeatureLevel { cluster: 14, needed: 15 }));
    world.apply(BeginRestore { backup: "b".to_owned(), generation: 1, accounts: Image::default() }).expect("empty");
    let restore = RestoreStream { image: Image::of_stream(&source.stream(uid)), retention_min: Duration::ZERO };
    let reason = "stream s needs feature level 15: upgrade all nodes, then run `anabranch upgrade finish`".to_owned();
    assert_eq!(world.apply(restore), Err(RestoreError::Invalid { reason }));
}
