//! The leader's side of a feed.

use crate::world::{FIRST, GROUP, SECOND, START, STREAM, World, read_of, stored, texts};
use anabranch_cluster::{
    FeedId, FeedPage, FeedPoll, FeedReply, LEADER_CHECK_INTERVAL, LeaderRead, MemberId, NodeError, ReadRequest,
    ShardKey, StorageNode, SubscriptionRead,
};
use anabranch_limiter::ShardLimits;
use anabranch_types::{Counter, MapVersion, NodeId, RequestId};
use futures::future::join;
use std::time::Duration;

const FEED: FeedId = FeedId(9);

fn following(shard: ShardKey, from: Counter) -> ReadRequest {
    ReadRequest { wait_max: Duration::from_millis(1), ..read_of(shard, from) }
}

fn subscribed(consumer: u64, id: u128) -> ReadRequest {
    let consumer = MapVersion(consumer);
    let subscription = Some(SubscriptionRead { consumer, subscription: RequestId(id), begun: START, begins: false });
    ReadRequest { subscription, ..following(FIRST, Counter::ZERO) }
}

fn round(round: u64) -> FeedPoll {
    FeedPoll { feed: FEED, round, joined: Vec::new(), left: Vec::new(), waits: round > 0, follower: None }
}

async fn poll(world: &World, poll: FeedPoll) -> FeedReply {
    world.storage.feed(GROUP, poll).await.unwrap().unwrap()
}

/// The members are numbered from 0.
async fn open(world: &World, reads: &[ReadRequest]) -> FeedReply {
    poll(world, FeedPoll { joined: (0..).map(MemberId).zip(reads.iter().copied()).collect(), ..round(0) }).await
}

/// Each page's members and records.
fn pages(reply: &FeedReply) -> Vec<String> {
    let describe = |page: &FeedPage| {
        let members: Vec<_> = page.members.iter().map(|id| id.0).collect();
        format!("{members:?} {}", texts(&page.read.clone().served().unwrap()).concat())
    };
    reply.pages.iter().map(describe).collect()
}

#[tokio::test(start_paused = true)]
async fn members_get_the_records_that_raced_with_their_joins_and_then_share_a_page() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let at = stored(&world.put(1, FIRST, &["a", "b"]).await);
    let reads = [(FIRST, at[0]), (FIRST, at[1]), (FIRST, at[1].next()), (SECOND, at[0])];
    assert_eq!(pages(&open(&world, &reads.map(|(shard, from)| following(shard, from))).await), ["[0] ab", "[1] b"]);

    let (reply, _) = join(poll(&world, round(1)), world.put(2, FIRST, &["c"])).await;
    assert_eq!(pages(&reply), ["[0, 1, 2] c"]);

    world.put(3, SECOND, &["d"]).await;
    world.put(4, FIRST, &["e"]).await;
    let mut last = pages(&poll(&world, FeedPoll { left: vec![MemberId(1)], ..round(2) }).await);
    last.sort();
    assert_eq!(last, ["[0, 2] e", "[3] d"]);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_poll_ends_the_feed() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    open(&world, &[following(FIRST, Counter::ZERO)]).await;
    world.put(1, FIRST, &["lost"]).await;
    poll(&world, round(1)).await;
    for number in [1, 2] {
        assert!(world.storage.feed(GROUP, round(number)).await.unwrap().is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_poll_waits_for_a_wake_or_for_the_check_that_finds_a_takeover() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let begun = world.env.clock.monotonic();
    open(&world, &[subscribed(7, 1), subscribed(8, 1)]).await;
    let (woken, _) = join(poll(&world, round(1)), world.storage.wake_feed(GROUP, FEED)).await;
    assert_eq!(woken.tip, None);

    world.storage.read(subscribed(7, 2)).await.unwrap();
    let (checked, other) = join(poll(&world, round(2)), world.put(1, SECOND, &["unread"])).await;
    assert!(world.env.clock.monotonic() >= begun + LEADER_CHECK_INTERVAL);
    assert_eq!(checked.dismissed, [MemberId(0)]);
    assert!(checked.tip > Some(stored(&other)[0]));
}

#[tokio::test(start_paused = true)]
async fn each_member_is_charged_to_its_own_limit() {
    let dir = tempfile::tempdir().unwrap();
    let rate = 1_000.try_into().unwrap();
    let limits =
        ShardLimits { read_bytes_per_second: rate, consumer_read_bytes_per_second: rate, ..Default::default() };
    let world = World::limited(dir.path(), Some(limits)).await;
    let follow = following(FIRST, Counter::ZERO);
    open(&world, &[subscribed(7, 1), subscribed(8, 1), follow, follow]).await;

    world.put(1, FIRST, &[&"x".repeat(5_000)]).await;
    let reply = poll(&world, round(1)).await;
    assert_eq!(reply.pages[0].members, [0, 1, 2].map(MemberId));
    assert_eq!(reply.dismissed, [MemberId(3)], "Follow calls have one limit");

    world.put(2, FIRST, &["y"]).await;
    let reply = poll(&world, round(2)).await;
    assert_eq!((reply.pages.len(), reply.dismissed.len()), (0, 3));
    assert!(matches!(world.storage.read(subscribed(8, 1)).await, Err(NodeError::Throttled { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_member_is_dismissed_when_it_falls_behind_or_its_shard_ends() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let follow = following(FIRST, Counter::ZERO);
    open(&world, &[follow, ReadRequest { records_max: 1, ..follow }, following(SECOND, Counter::ZERO)]).await;
    world.put(1, FIRST, &["a", "b"]).await;
    let reply = poll(&world, round(1)).await;
    assert_eq!(pages(&reply), ["[0] ab", "[1] a"]);
    assert_eq!(reply.dismissed, [MemberId(1)]);

    world.storage.seal(GROUP, STREAM, [FIRST.shard].into()).await.unwrap();
    assert_eq!(poll(&world, round(2)).await.dismissed, [MemberId(0)]);
    world.storage.drop_stream(GROUP, STREAM).await.unwrap();
    assert_eq!(poll(&world, round(3)).await.dismissed, [MemberId(2)]);
}

#[tokio::test(start_paused = true)]
async fn a_full_reply_leaves_the_other_shards_to_the_next_poll() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::fresh(dir.path()).await;
    let large = "x".repeat(600_000);
    world.put(1, FIRST, &[&large, &large]).await;
    world.put(2, SECOND, &[&large]).await;
    let reply = open(&world, &[FIRST, SECOND].map(|shard| following(shard, Counter::ZERO))).await;
    assert_eq!((reply.pages.len(), reply.has_more), (1, true));

    let reply = poll(&world, FeedPoll { follower: Some(NodeId(2)), ..round(1) }).await;
    assert!(
        matches!(&reply.pages[..], [FeedPage { members, read: LeaderRead::Referred(_) }] if members == &[MemberId(1)])
    );
}
