//! Queues and channels.

use super::world::*;
use crate::*;
use anabranch_types::*;
use std::num::NonZeroU32;
use std::time::Duration;

/// The call `number` creates the queue with that id.
pub(super) fn queue(uid: StreamUid, name: &str, number: u128) -> CreateAttachment {
    let (position, visibility_timeout) = (QueuePosition::Latest, Duration::from_secs(30));
    let settings = QueueSettings { position, start: START, visibility_timeout, max_receive_count: NonZeroU32::new(6) };
    CreateAttachment {
        uid,
        id: AttachmentId(number),
        name: ConsumerName::new(name).expect("valid"),
        now: START,
        tags: Tags::new(),
        settings: AttachmentSettings::Queue { settings, secret: TokenSecret::new([9; 32]) },
        starts: [(ShardId(0), Counter::from_bits(5).expect("valid"))].into(),
        limit: 2,
        request: RequestId(number),
    }
}

fn with_queue() -> (World, StreamUid) {
    let mut world = World::bootstrapped();
    let command = CreateOnDemandStream { stream: create("s", 4, START), warm_mibps: 0, stream_limit: 1 };
    let uid = world.apply(command).expect("a new stream").uid;
    world.apply(ActivateStream { uid }).expect("a created stream");
    world.apply(queue(uid, "q", 1)).expect("an on-demand stream");
    let consumer = Some(found(&world).expect("created").version);
    world.apply(SetPolicy { uid, consumer, text: "{}".to_owned(), request: RequestId(100) }).expect("a queue");
    (world, uid)
}

fn found(world: &World) -> Option<Attachment> {
    world.catalog.published_map().attachment(AttachmentId(1)).map(|(_, attachment)| Attachment::clone(attachment))
}

#[test]
fn a_late_retry_undoes_neither_an_update_nor_a_deletion() {
    let (mut world, uid) = with_queue();
    let id = AttachmentId(1);
    for seconds in [2, 3, 2] {
        let visibility_timeout = Some(Duration::from_secs(seconds));
        let change = AttachmentChange::Queue { visibility_timeout, max_receive_count: None };
        world.apply(UpdateAttachment { uid, id, change, request: RequestId(seconds.into()) }).expect("a queue");
    }
    let settings = *found(&world).expect("created").queue().expect("a queue");
    assert_eq!((settings.visibility_timeout.as_secs(), settings.max_receive_count), (3, NonZeroU32::new(6)));
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));

    world.apply(DeleteAttachment { uid, id }).expect("a queue");
    world.apply(queue(uid, "q", 1)).expect("a retry");
    assert!(found(&world).is_none() && world.stream(uid).policy_rows().is_empty());
    world.apply(queue(uid, "q", 4)).expect("a free name");
    world.apply(DeleteAttachment { uid, id }).expect("a retry");
    assert_eq!(world.stream(uid).attachment_count(AttachmentKind::Queue), 1);

    world.delete("s");
    assert_eq!(Catalog::load(world.stored.clone().into_iter()).as_ref(), Ok(&world.catalog));
}

#[test]
fn a_queue_prevents_the_start_of_a_deletion_but_not_its_end() {
    let (mut world, uid) = with_queue();
    let name = ConsumerName::new("q").expect("valid");
    assert_eq!(world.apply(BeginDeleteStreamByUid { uid }), Err(BeginDeleteStreamByUidError::Attached { name }));
    world.apply(BeginDeleteStream { account: ACCOUNT, name: stream_name("s") }).expect("exists");
    world.apply(BeginDeleteStreamByUid { uid }).expect("its deletion began");
}

#[test]
fn queues_and_consumers_share_one_limit() {
    let (mut world, uid) = with_queue();
    let register = |name, request| {
        let name = ConsumerName::new(name).expect("valid");
        RegisterConsumer { uid, name, now: START, consumer_limit: 2, request: RequestId(request) }
    };
    world.apply(register("q", 2)).expect("consumers have their own names");
    assert_eq!(world.apply(register("c", 3)), Err(RegisterConsumerError::Limit { current: 2, limit: 2 }));
    assert_eq!(world.apply(queue(uid, "r", 4)), Err(AttachmentError::Limit { current: 2, limit: 2 }));
    assert_eq!(world.stream(uid).policy_rows().len(), 1, "the queue keeps its policy");
}

#[test]
fn a_backup_has_no_secret_and_its_queue_appears_when_the_restore_finishes() {
    let (source, uid) = with_queue();
    let image = Image::of_stream(&source.stream(uid));
    assert!(!image.encode().windows(32).any(|bytes| bytes == [9; 32]));
    let begin = BeginRestore { backup: "b".to_owned(), generation: 1, accounts: Image::default() };
    let adopt = AdoptStream { image: image.with_secrets(|| TokenSecret::new([9; 32])), retention_min: Duration::ZERO };

    let mut world = World::bootstrapped();
    world.apply(begin.clone()).expect("empty");
    world.apply(adopt.clone()).expect("a valid image");
    assert_eq!(found(&world), None);
    world.apply(FinishRestore { backup: "b".to_owned() }).expect("begun");
    assert_eq!(found(&world), found(&source));

    let mut old = World::default();
    old.apply(Bootstrap { feature_level: 15, ..bootstrap(2) }).expect("the first bootstrap");
    assert_eq!(old.apply(queue(uid, "q", 1)), Err(AttachmentError::FeatureLevel { cluster: 15, needed: 16 }));
    old.apply(begin).expect("empty");
    let reason = "stream s needs feature level 16: upgrade all nodes, then run `anabranch upgrade finish`".to_owned();
    assert_eq!(old.apply(adopt), Err(RestoreError::Invalid { reason }));
}
