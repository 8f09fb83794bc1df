//! Caps, protection and short retentions.

use super::world::*;
use crate::*;
use anabranch_types::*;
use std::num::NonZeroU64;
use std::time::Duration;

const CAP: StreamCap = StreamCap::Custom { bytes: NonZeroU64::MIN };

fn protection(uid: StreamUid, is_protected: bool, request: u128) -> SetStreamProtection {
    SetStreamProtection { uid, is_protected, request: RequestId(request) }
}

fn one_hour(uid: StreamUid) -> SetRetention {
    SetRetention {
        uid,
        retention: Duration::from_secs(3600),
        direction: RetentionDirection::Decrease,
        request: RequestId(9),
    }
}

fn restore(world: &mut World, stream: &StreamMap) -> Result<Recorded, RestoreError> {
    world.apply(BeginRestore { backup: "b".to_owned(), generation: 1, accounts: Image::default() }).expect("empty");
    world.apply(RestoreStream { image: Image::of_stream(stream), retention_min: Duration::ZERO })
}

#[test]
fn no_command_deletes_or_shortens_a_protected_stream_even_after_a_late_retry() {
    let mut world = World::bootstrapped();
    let uid = world.active("s", 1, START);
    for (is_protected, request) in [(false, 1), (true, 2), (false, 1)] {
        world.apply(protection(uid, is_protected, request)).expect("an active stream");
    }
    let Stream { account, name, .. } = world.stream(uid).stream.clone();
    assert_eq!(world.apply(BeginDeleteStream { account, name }), Err(BeginDeleteStreamError::Protected));
    assert_eq!(world.apply(BeginDeleteStreamByUid { uid }), Err(BeginDeleteStreamByUidError::Protected { uid }));
    assert_eq!(world.apply(one_hour(uid)), Err(SetRetentionError::Protected { uid }));
    world.apply(protection(uid, false, 3)).expect("an active stream");
    world.apply(BeginDeleteStreamByUid { uid }).expect("not protected");
    world.apply(protection(uid, true, 4)).expect_err("too late");
}

#[test]
fn each_setting_is_stored_and_restored_but_never_below_its_level() {
    let changes: [fn(&mut World, StreamUid) -> bool; 3] = [
        |world, uid| world.apply(SetStreamCap { uid, cap: CAP, request: RequestId(1) }).is_ok(),
        |world, uid| world.apply(protection(uid, true, 1)).is_ok(),
        |world, uid| world.apply(one_hour(uid)).is_ok(),
    ];
    for change in changes {
        let mut source = World::bootstrapped();
        let uid = source.active("s", 1, START);
        assert!(change(&mut source, uid));
        assert_eq!(Catalog::load(source.stored.clone().into_iter()).as_ref(), Ok(&source.catalog));

        let mut target = World::bootstrapped();
        restore(&mut target, &source.stream(uid)).expect("the same level");
        let settings = |stream: &Stream| (stream.cap, stream.is_protected, stream.retention);
        assert_eq!(settings(&target.stream(uid).stream), settings(&source.stream(uid).stream));
        for stage in [RestoreStage::Cancelling, RestoreStage::Cancelled] {
            target.apply(CancelRestore { generation: 1, stage }).expect("a pending restore");
        }
        target.apply(BeginDeleteStreamByUid { uid }).expect("an unpublished copy has no protection");

        let older = || {
            let mut world = World::default();
            world.apply(Bootstrap { feature_level: 19, ..bootstrap(2) }).expect("the first bootstrap");
            world
        };
        let error = restore(&mut older(), &source.stream(uid)).expect_err("too old");
        assert!(error.to_string().contains("needs feature level 20"), "{error}");
        let mut world = older();
        let uid = world.active("s", 1, START);
        assert!(!change(&mut world, uid));
    }
}

#[test]
fn the_commands_keep_their_layout() {
    let uid = StreamUid(7);
    let layout = |kind, value: &[u8]| [&[1, kind][..], &7_u64.to_be_bytes(), value, &9_u128.to_be_bytes()].concat();
    assert_eq!(
        SetStreamCap { uid, cap: CAP, request: RequestId(9) }.encode(),
        layout(120, &[2, 0, 0, 0, 0, 0, 0, 0, 1])
    );
    assert_eq!(protection(uid, true, 9).encode(), layout(121, &[1]));
}
