//! Every message round-trips, and no input panics.

use super::referral::{referral_in, referral_out};
use super::*;
use crate::error::NodeError;
use crate::roles::metadata::CreateStreamReply;
use crate::roles::reports::StreamLoad;
use crate::roles::storage::{
    Attempt, NewRetention, NewShards, PutItem, PutRecordIn, PutReply, PutRequest, ReadReply, ReadRequest, ReadStart,
    RecordResult, RoutedBy, SubscriptionRead,
};
use crate::{FeedId, FeedPage, FeedPoll, FeedReply, LeaderRead, MemberId};
use anabranch_catalog::{Closed, Ending, Parents, Shard};
use anabranch_limiter::{Bucket, Cut, HeaviestKey, LoadRate, ShardLoad};
use anabranch_types::{
    AccountId, ENCRYPTION_OVERHEAD_BYTES, GroupId, HashKey, HashKeyRange, MapVersion, NodeId, PartitionKey, RecordOut,
    RequestId, SequenceNumber, ShardEpoch, StreamName, Timestamp,
};
use bytes::Bytes;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use prost::Message;
use std::fmt::Debug;
use std::num::NonZeroU32;
use std::sync::Arc;

/// Encodes and decodes a message.
fn over_the_wire<M: Message + Default>(message: M) -> M {
    M::decode(Bytes::from(message.encode_to_vec())).unwrap()
}

/// Compares by debug output, because these types do not implement `PartialEq`.
fn same(one: impl Debug, other: impl Debug) {
    assert_eq!(format!("{one:?}"), format!("{other:?}"));
}

fn field_survives<T: Field + Clone + Debug>(value: T) {
    same(T::field_in(value.clone().field_out()).unwrap(), value);
}

fn reply_survives<T: Reply<Message: Message + Default> + Clone + Debug>(reply: Result<T, NodeError>) {
    same(T::reply_in(over_the_wire(T::reply_out(reply.clone()))).unwrap(), reply);
}

fn bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..200).prop_map(Bytes::from)
}

fn bucket() -> impl Strategy<Value = Bucket> {
    prop_oneof![
        Just(Bucket::WriteBytes),
        Just(Bucket::WriteRecords),
        Just(Bucket::ReadBytes),
        Just(Bucket::ReadCalls),
        Just(Bucket::DiskReads)
    ]
}

fn counter() -> impl Strategy<Value = Counter> {
    (0..=Counter::END.bits()).prop_map(|bits| Counter::from_bits(bits).unwrap())
}

fn timestamp() -> impl Strategy<Value = Timestamp> {
    any::<u64>().prop_map(Timestamp::from_millis)
}

fn shard_key() -> impl Strategy<Value = ShardKey> {
    (any::<u64>(), any::<u32>())
        .prop_map(|(stream, shard)| ShardKey { stream: StreamUid(stream), shard: ShardId(shard) })
}

fn error() -> impl Strategy<Value = NodeError> {
    prop_oneof![
        (any::<u32>(), option::of(any::<u64>()))
            .prop_map(|(group, leader)| NodeError::NotLeader { group: GroupId(group), leader: leader.map(NodeId) }),
        ".*".prop_map(|reason| NodeError::Unknown { reason }),
        ".*".prop_map(NodeError::unavailable),
        any::<u32>().prop_map(|group| NodeError::NoSuchShard { group: GroupId(group) }),
        (bucket(), any::<Duration>()).prop_map(|(bucket, retry_after)| NodeError::Throttled { bucket, retry_after }),
        any::<Duration>().prop_map(|retry_after| NodeError::SubscriptionInUse { retry_after }),
        Just(NodeError::SubscriptionTakenOver),
        ".*".prop_map(|reason| NodeError::Corrupt { reason }),
        (counter(), ".*").prop_map(|(next, reason)| NodeError::CorruptRecords { next, reason }),
    ]
}

fn record_result() -> impl Strategy<Value = RecordResult> {
    prop_oneof![
        (counter(), timestamp()).prop_map(|(counter, arrival)| RecordResult::Stored { counter, arrival }),
        (bucket(), any::<Duration>()).prop_map(|(bucket, retry_after)| RecordResult::Throttled { bucket, retry_after }),
        (counter(), timestamp(), any::<bool>()).prop_map(|(counter, arrival, is_encrypted)| RecordResult::Repeated {
            counter,
            arrival,
            is_encrypted
        }),
        Just(RecordResult::Settled),
        Just(RecordResult::Closed),
        Just(RecordResult::Misrouted),
        Just(RecordResult::TooOld),
    ]
}

fn put_request() -> impl Strategy<Value = PutRequest> {
    let plain = (".{1,256}", bytes()).prop_map(|(key, data)| (Some(PartitionKey::new(key).unwrap()), data));
    let encrypted = vec(any::<u8>(), ENCRYPTION_OVERHEAD_BYTES..ENCRYPTION_OVERHEAD_BYTES + 20)
        .prop_map(|record| (None, Bytes::from(record)));
    let record = (any::<u128>(), prop_oneof![plain, encrypted])
        .prop_map(|(hash_key, (partition_key, data))| PutRecordIn { hash_key: HashKey(hash_key), partition_key, data });
    let id = (0..2u128, any::<u64>(), 0..2u64).prop_map(|(writer, number, settled_below)| anabranch_types::RecordId {
        writer: anabranch_types::WriterId(writer),
        number,
        settled_below,
    });
    let item = (shard_key(), vec((record, id), 1..4)).prop_map(|(shard, records)| {
        let (records, ids): (Vec<_>, _) = records.into_iter().unzip();
        PutItem { shard, records: records.into_iter().collect(), ids }
    });
    let items = (vec(item, 0..4), 0..3).prop_map(|(mut items, kind)| {
        for item in &mut items {
            match kind {
                0 => item.ids.clear(),
                1 => item.records = crate::PutChunks::default(),
                _ => {}
            }
        }
        items
    });
    (any::<u32>(), any::<u128>(), timestamp(), items, any::<Option<(u64, u64)>>()).prop_map(
        |(group, request_id, issued, items, by)| PutRequest {
            group: GroupId(group),
            request_id: RequestId(request_id),
            issued,
            items,
            routed_by: by.map(|(version, distribution)| RoutedBy { version: MapVersion(version), distribution }),
        },
    )
}

fn read_grant() -> impl Strategy<Value = crate::ReadGrant> {
    let fields = (option::of(counter()), counter(), timestamp(), timestamp(), any::<(u32, bool, bool)>());
    fields.prop_map(|(newest, published, visible_from, now, (shard_no, is_sealed, is_metered))| crate::ReadGrant {
        shard_no,
        newest,
        published,
        is_sealed,
        visible_from,
        now,
        is_metered,
    })
}

fn read_reply() -> impl Strategy<Value = ReadReply> {
    let key = proptest::option::of(".*".prop_map(Bytes::from));
    let record = (counter(), timestamp(), key, bytes()).prop_map(|(counter, arrival, partition_key, data)| RecordOut {
        counter,
        arrival,
        partition_key,
        data,
    });
    (vec(record, 0..5).prop_map(FromIterator::from_iter), counter(), any::<u64>(), any::<bool>()).prop_map(
        |(records, next, millis_behind_latest, ended)| ReadReply {
            records,
            next,
            millis_behind_latest,
            ended,
            trimmed: None,
        },
    )
}

fn name() -> impl Strategy<Value = StreamName> {
    "[a-zA-Z0-9_.-]{1,128}".prop_map(|name| StreamName::new(&name).unwrap())
}

fn account() -> impl Strategy<Value = AccountId> {
    "[0-9]{12}".prop_map(|digits| AccountId::parse(&digits).unwrap())
}

fn shard() -> impl Strategy<Value = Shard> {
    let parents = prop_oneof![
        Just(Parents::None),
        any::<u32>().prop_map(|parent| Parents::Split { parent: ShardId(parent) }),
        (any::<u32>(), any::<u32>())
            .prop_map(|(parent, adjacent)| Parents::Merge { parent: ShardId(parent), adjacent: ShardId(adjacent) }),
    ];
    let range = (any::<u128>(), any::<u128>())
        .prop_map(|(one, other)| HashKeyRange::new(HashKey(one.min(other)), HashKey(one.max(other))).unwrap());
    let closed = (any::<u64>(), any::<u32>(), counter(), any::<u64>(), timestamp()).prop_map(
        |(created_s, shard, counter, arrival_s, at)| Closed {
            ending: SequenceNumber { epoch: ShardEpoch { created_s, shard: ShardId(shard) }, counter, arrival_s },
            at,
        },
    );
    (any::<u32>(), range, parents, any::<u32>(), any::<u64>(), timestamp(), option::of(closed)).prop_map(
        |(id, range, parents, group, created_s, opened, closed)| Shard {
            id: ShardId(id),
            range,
            parents,
            group: GroupId(group),
            created_s,
            opened,
            closed,
        },
    )
}

fn subscription() -> impl Strategy<Value = SubscriptionRead> {
    (any::<u64>(), any::<u128>(), timestamp(), any::<bool>()).prop_map(|(consumer, id, begun, begins)| {
        SubscriptionRead { consumer: MapVersion(consumer), subscription: RequestId(id), begun, begins }
    })
}

fn result<T: Debug>(reply: impl Strategy<Value = T>) -> impl Strategy<Value = Result<T, NodeError>> {
    prop_oneof![reply.prop_map(Ok), error().prop_map(Err)]
}

fn load() -> impl Strategy<Value = ShardLoad> {
    let rate = || {
        any::<[u64; 2]>()
            .prop_map(|[bytes_per_second, records_per_second]| LoadRate { bytes_per_second, records_per_second })
    };
    let key = || option::of((any::<u128>(), 0u32..=1_000));
    (any::<[Duration; 2]>(), rate(), rate(), any::<u64>(), key(), key()).prop_map(
        |([measured_for, quiet_for], short, long, refused_per_second, cut, heaviest)| ShardLoad {
            measured_for,
            short,
            long,
            refused_per_second,
            quiet_for,
            cut: cut.map(|(at, below_per_mille)| Cut { at: HashKey(at), below_per_mille }),
            heaviest: heaviest.map(|(key, per_mille)| HeaviestKey { key: HashKey(key), per_mille }),
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn loads_survive_the_wire(
        (group, streams) in (any::<u32>(), vec(any::<u64>(), 0..4)),
        reply in result(vec((any::<u64>(), any::<Duration>(), vec((any::<u32>(), load()), 0..3)), 0..3)),
    ) {
        let (group, streams) = (GroupId(group), streams.into_iter().map(StreamUid).collect::<Arc<[_]>>());
        field_survives(group);
        field_survives(streams);
        let load = |(stream, watched_for, shards): (u64, Duration, Vec<(u32, ShardLoad)>)| StreamLoad {
            stream: StreamUid(stream),
            watched_for,
            shards: shards.into_iter().map(|(shard, load)| (ShardId(shard), load)).collect(),
        };
        let reply = reply.map(|loads| loads.into_iter().map(load).collect::<Vec<_>>());
        reply_survives(reply);
    }

    #[test]
    fn puts_survive_the_wire(request in put_request(), again in any::<bool>()) {
        let attempt = if again { Attempt::Retry } else { Attempt::First };
        same(put_in(over_the_wire(put_out(&request, attempt))).unwrap(), (&request, attempt));
    }

    #[test]
    fn put_replies_survive_the_wire(
        reply in result(vec(vec(record_result(), 0..4), 0..4).prop_map(|results| PutReply { results })),
    ) {
        for is_packed in [false, true] {
            same(put_reply_in(over_the_wire(put_reply_out(reply.clone(), is_packed))).unwrap(), &reply);
        }
    }

    #[test]
    fn reads_survive_the_wire(
        (group, shard, from) in (any::<u32>(), shard_key(), counter()),
        (records_max, bytes_max, wait_max) in (any::<u32>(), any::<u64>(), any::<Duration>()),
        (subscription, again) in (option::of(subscription()), any::<bool>()),
        (grant, awaited) in (read_grant(), option::of(counter())),
    ) {
        let (group, records_max) = (GroupId(group), records_max as usize);
        let attempt = if again { Attempt::Retry } else { Attempt::First };
        let replica = anabranch_types::ReplicaId(7);
        let confirmation = again.then_some(anabranch_consensus::Confirmation { replica, term: bytes_max });
        let request =
            ReadRequest { group, shard, from, records_max, bytes_max, wait_max, subscription, attempt, confirmation };
        same(read_in(over_the_wire(read_out(request))).unwrap(), request);
        let granted = crate::GrantedRead { request, grant, awaited, is_for_feed: again };
        same(granted_read_in(over_the_wire(granted_read_out(granted))).unwrap(), granted);

        let joined = vec![(MemberId(3), request)];
        let follower = again.then_some(NodeId(5));
        let poll = FeedPoll { feed: FeedId(bytes_max), round: 2, joined, left: vec![MemberId(4)], waits: again, follower };
        same(FeedPoll::field_in(poll.clone().field_out().map(over_the_wire)).unwrap(), poll);
    }

    #[test]
    fn feed_replies_survive_the_wire(
        reads in result(option::of(vec(read_reply(), 0..3))),
        ids in vec(any::<u64>().prop_map(MemberId), 1..4),
        (round, tip, has_more) in (any::<u64>(), option::of(counter()), any::<bool>()),
    ) {
        let page = |read| FeedPage { members: ids.clone(), read: LeaderRead::Served(read) };
        let reply_of = |reads: Vec<_>| {
            let pages = reads.into_iter().map(page).collect();
            FeedReply { round, pages, dismissed: ids[1..].to_vec(), tip, has_more }
        };
        let reply = reads.map(|reads| reads.map(reply_of));
        same(Option::<FeedReply>::reply_in(over_the_wire(Reply::reply_out(reply.clone()))).unwrap(), reply);
    }

    #[test]
    fn read_replies_survive_the_wire(reply in result(read_reply())) {
        let message = read_reply_out(reply.clone());
        same(read_reply_in(over_the_wire(message)).unwrap(), reply);
    }

    #[test]
    fn referrals_survive_the_wire(
        (grant, awaited) in (read_grant(), option::of(counter())),
        outline in option::of((counter(), counter(), counter(), any::<(usize, u64, u64, bool)>())),
    ) {
        let outline = outline.map(|(first, last, next, (count, bytes, millis_behind_latest, ended))| {
            crate::ReadOutline { first, last, count, bytes, next, millis_behind_latest, ended }
        });
        let referral = crate::Referral { grant, awaited, outline };
        same(referral_in(over_the_wire(referral_out(referral))).unwrap(), referral);
    }

    #[test]
    fn read_grants_survive_the_wire(reply in result(option::of(read_grant()))) {
        reply_survives(reply);
    }

    #[test]
    fn digests_survive_the_wire(digests: Vec<(u64, u64)>) {
        let digests = digests.into_iter().map(|(applied, hash)| crate::StateHash { applied, hash });
        reply_survives(Ok(digests.collect::<Vec<_>>()));
    }

    #[test]
    fn locating_survives_the_wire(
        (group, shard, at) in (any::<u32>(), shard_key(), option::of(timestamp())),
        reply in result(counter()),
        (next, unread_from) in (counter(), timestamp()),
    ) {
        let start = at.map_or(ReadStart::Latest, ReadStart::AtTimestamp);
        let group = GroupId(group);
        field_survives(group);
        field_survives(shard);
        field_survives(start);
        field_survives(ReadStart::Resume { next, unread_from });
        reply_survives(reply);
    }

    #[test]
    fn the_record_that_a_trim_finds_travels_as_a_packed_pair(found in option::of((counter(), timestamp()))) {
        let mark = found.map(|(counter, arrival)| anabranch_types::RecordMark { counter, arrival });
        same(Reply::reply_out(Ok(mark)), Bytes::reply_out(Ok(crate::pack(&found, &[]))));
        reply_survives(Ok(mark));
    }

    #[test]
    fn new_shards_survive_the_wire(
        (group, stream, retention, change) in (any::<u32>(), any::<u64>(), any::<Duration>(), any::<u64>()),
        (account, name, shards) in (account(), name(), vec(shard(), 0..4)),
        reply in result(Just(())),
    ) {
        let new = NewShards { stream: StreamUid(stream), account, name, retention, shards, retention_change: MapVersion(change) };
        let group = GroupId(group);
        let change_request = NewRetention { stream: StreamUid(stream), retention, change: MapVersion(change) };
        same(set_retention_in(over_the_wire(set_retention_out(group, change_request))).unwrap(), (group, change_request));
        same(create_shards_in(over_the_wire(create_shards_out(group, &new))).unwrap(), (group, new));
        reply_survives(reply);
    }

    #[test]
    fn sealing_survives_the_wire(
        (group, stream, shards) in (any::<u32>(), any::<u64>(), vec(any::<u32>(), 0..4)),
        endings in result(vec((any::<u64>(), any::<u32>(), timestamp()), 0..4)),
    ) {
        let (group, stream) = (GroupId(group), StreamUid(stream));
        let shards: Arc<[ShardId]> = shards.into_iter().map(ShardId).collect();
        field_survives(group);
        field_survives(stream);
        field_survives(shards);
        let ending = |(created_s, shard, closed)| {
            Ending { epoch: ShardEpoch { created_s, shard: ShardId(shard) }, closed }
        };
        let reply = endings.map(|endings| endings.into_iter().map(ending).collect::<Vec<_>>());
        reply_survives(reply);
    }

    #[test]
    fn streams_survive_the_wire(
        (id, account, name, shards) in (any::<u128>(), account(), name(), 1..u32::MAX),
        (current, limit) in any::<(u64, u64)>(),
        outcome in result(any::<bool>()),
    ) {
        let (id, shards) = (RequestId(id), NonZeroU32::new(shards).unwrap());
        field_survives(id);
        field_survives(account);
        field_survives(name);
        field_survives(shards);
        for reply in [CreateStreamReply::Created, CreateStreamReply::Exists, CreateStreamReply::ShardLimit { current, limit }] {
            reply_survives(Ok(reply));
        }
        reply_survives(outcome.map(|_| CreateStreamReply::Exists));
    }

    #[test]
    fn bytes_of_any_kind_never_panic(input in vec(any::<u8>(), 0..300)) {
        let input = Bytes::from(input);
        let _ = proto::PutRequest::decode(input.clone()).map(put_in);
        let _ = proto::PutReply::decode(input.clone()).map(put_reply_in);
        let _ = proto::ReadRequest::decode(input.clone()).map(read_in);
        let _ = proto::ReadReply::decode(input.clone()).map(read_reply_in);
        let _ = proto::LocateRequest::decode(input.clone())
            .map(|request| (ShardKey::field_in(request.shard), ReadStart::field_in(request.start)));
        let _ = proto::LocateReply::decode(input.clone()).map(Counter::reply_in);
        let _ = proto::CreateShardsRequest::decode(input.clone()).map(create_shards_in);
        let _ = proto::DoneReply::decode(input.clone()).map(<()>::reply_in);
        let _ = proto::SealRequest::decode(input.clone()).map(|request| Arc::<[ShardId]>::field_in(request.shards));
        let _ = proto::SealReply::decode(input.clone()).map(Vec::<Ending>::reply_in);
        let _ = proto::LoadsRequest::decode(input.clone()).map(|request| Arc::<[StreamUid]>::field_in(request.streams));
        let _ = proto::LoadsReply::decode(input.clone()).map(Vec::<StreamLoad>::reply_in);
        let _ = proto::CreateStreamRequest::decode(input.clone()).map(|request| {
            let _ = (RequestId::field_in(request.request_id), NonZeroU32::field_in(request.shards));
            (AccountId::field_in(request.account), StreamName::field_in(request.name))
        });
        let _ = proto::CreateStreamReply::decode(input).map(CreateStreamReply::reply_in);
    }
}

fn good_put() -> proto::PutRequest {
    let record =
        proto::PutRecord { hash_key: Some(uint128(1)), partition_key: Some("key".to_owned()), data: Bytes::new() };
    let item =
        proto::PutItem { shard: Some(proto::ShardKey { stream: 1, shard: 0 }), records: vec![record], ids: Vec::new() };
    proto::PutRequest {
        group: 1,
        request_id: Some(uint128(2)),
        issued_ms: 3,
        attempt: proto::Attempt::First.into(),
        items: vec![item],
        packed_items: Vec::new(),
        bundle: Bytes::new(),
        routed_by: None,
    }
}

#[test]
fn the_results_of_a_packed_put_travel_as_runs() {
    let stored = |position| RecordResult::Stored { counter: Counter::new(0, 7, position), arrival: Timestamp::EPOCH };
    let throttled = RecordResult::Throttled { bucket: Bucket::WriteBytes, retry_after: Duration::from_millis(3) };
    let results: Vec<_> = (0..500).chain([600]).map(stored).chain([throttled; 99]).collect();
    for (is_packed, expected) in [(true, 3), (false, 600)] {
        let mut sent = put_reply_out(Ok(PutReply { results: vec![results.clone()] }), is_packed);
        assert_eq!(put_reply_in(sent.clone()).unwrap().unwrap().results[0], results);
        let Some(proto::put_reply::Outcome::Fates(fates)) = &mut sent.outcome else { panic!("{sent:?}") };
        assert_eq!(fates.items[0].fates.len(), expected);
        fates.items[0].fates[0].more = u32::MAX;
        assert_eq!(put_reply_in(sent).unwrap_err().to_string(), "fates is invalid: more than 65536");
    }
}

#[test]
fn a_packed_put_with_a_corrupt_chunk_is_rejected() {
    let mut put = put_out(&put_in(good_put()).unwrap().0, Attempt::First);
    let mut chunks = put.packed_items[0].chunks.to_vec();
    chunks[14] ^= 1;
    put.packed_items[0].chunks = chunks.into();
    assert_eq!(put_in(put).unwrap_err().to_string(), "chunks is invalid: malformed chunk at byte 0");
}

#[test]
fn a_bundle_travels_instead_of_its_chunks_and_is_checked() {
    let mut put = good_put();
    put.items[0].records[0].data = vec![7; 1_000].into();
    put.items = vec![put.items[0].clone(); 3];
    let (mut request, attempt) = put_in(put).unwrap();
    crate::Bundle::compress(&mut Vec::from_iter(request.items.iter_mut().map(|item| &mut item.records)));
    let sent = put_out(&request, attempt);
    assert!(prost::Message::encoded_len(&sent) < 500);

    let (received, _) = put_in(over_the_wire(sent.clone())).unwrap();
    assert_eq!(received.bundle().unwrap().frame(), &sent.bundle);
    let records = |put: &PutRequest| Vec::from_iter(put.items.iter().map(|item| item.records.bytes().clone()));
    assert_eq!(records(&received), records(&request));

    let rejection = |change: fn(&mut proto::PutRequest)| {
        let mut put = sent.clone();
        change(&mut put);
        put_in(put).unwrap_err().to_string()
    };
    let invalid = "bundle is invalid: malformed frame at byte 0";
    assert_eq!(rejection(|put| put.bundle.truncate(9)), invalid);
    assert_eq!(rejection(|put| put.packed_items[0].bundled_bytes -= 1), invalid);
    assert_eq!(rejection(|put| put.packed_items[0].bundled_bytes = u32::MAX), invalid);
    assert!(rejection(|put| put.bundle.clear()).starts_with("chunks is invalid"));
}

#[test]
fn a_bad_put_is_rejected_with_its_field() {
    assert!(put_in(good_put()).is_ok());
    let rejection = |change: fn(&mut proto::PutRequest)| {
        let mut put = good_put();
        change(&mut put);
        put_in(put).unwrap_err().to_string()
    };
    assert_eq!(rejection(|put| put.request_id = None), "request id is missing");
    assert_eq!(rejection(|put| put.attempt = 0), "attempt is invalid: unknown attempt 0");
    assert_eq!(rejection(|put| put.attempt = 77), "attempt is invalid: unknown attempt 77");
    assert_eq!(rejection(|put| put.items[0].shard = None), "shard is missing");
    assert_eq!(rejection(|put| put.items[0].records.clear()), "records is missing");
    assert_eq!(rejection(|put| put.items[0].records[0].hash_key = None), "hash key is missing");
    // Only an encrypted record has no key, and this one is too short to be encrypted.
    assert_eq!(rejection(|put| put.items[0].records[0].partition_key = None), "partition key is missing");
    let long = rejection(|put| put.items[0].records[0].partition_key = Some("x".repeat(257)));
    assert_eq!(long, "partition key is invalid: a partition key must have 1 to 256 characters, not 257");
}

#[test]
fn bad_replies_are_rejected_with_their_field() {
    let reason = |error: CodecError| error.to_string();
    assert_eq!(put_reply_in(proto::PutReply::default()).map_err(reason).unwrap_err(), "outcome is missing");
    let counter = proto::LocateReply { outcome: Some(proto::locate_reply::Outcome::Counter(u64::MAX)) };
    assert!(Counter::reply_in(counter).map_err(reason).unwrap_err().starts_with("counter is invalid"));
    let span = proto::Span { seconds: u64::MAX, nanos: 1_000_000_000 };
    assert!(span_in(Some(span), "retry after").map_err(reason).unwrap_err().starts_with("retry after is invalid"));
    let records = proto::Records { chunks: vec![Bytes::from_static(b"short")], ..Default::default() };
    let reply = proto::ReadReply { outcome: Some(proto::read_reply::Outcome::Records(records)) };
    assert!(read_reply_in(reply).map_err(reason).unwrap_err().starts_with("chunks is invalid"));
}

#[test]
fn a_share_above_1000_per_mille_is_rejected() {
    let span = || Some(proto::Span::default());
    let heaviest = Some(proto::HeaviestKey { key: Some(uint128(1)), per_mille: 1_001 });
    let (short, long) = (Some(proto::LoadRate::default()), Some(proto::LoadRate::default()));
    let shard =
        proto::ShardLoad { measured_for: span(), quiet_for: span(), short, long, heaviest, ..Default::default() };
    let streams = vec![proto::StreamLoad { stream: 1, watched_for: span(), shards: vec![shard] }];
    let outcome = proto::loads_reply::Outcome::Loads(proto::StreamLoads { streams });
    let failed = Vec::<StreamLoad>::reply_in(proto::LoadsReply { outcome: Some(outcome) }).unwrap_err();
    assert_eq!(failed.to_string(), "part is invalid: must be at most 1000 per mille, got 1001");
}

#[test]
fn a_subscription_read_without_an_id_is_rejected() {
    let shard = Some(proto::ShardKey { stream: 1, shard: 0 });
    let read =
        proto::ReadRequest { shard, subscription: Some(proto::SubscriptionRead::default()), ..Default::default() };
    assert_eq!(read_in(read).unwrap_err().to_string(), "subscription is missing");
}

#[test]
fn a_range_that_ends_before_it_starts_is_rejected() {
    let shard = proto::Shard { range_start: Some(uint128(2)), range_end: Some(uint128(1)), ..Default::default() };
    let new = proto::CreateShardsRequest {
        account: "000000000000".to_owned(),
        name: "stream".to_owned(),
        retention: Some(proto::Span { seconds: 1, nanos: 0 }),
        shards: vec![shard],
        ..Default::default()
    };
    assert!(create_shards_in(new).unwrap_err().to_string().starts_with("range is invalid"));
}

#[test]
fn the_unused_objects_of_a_tier_reply_are_optional_in_both_directions() {
    use crate::{TierReply, pack, unpack};
    let without = TierReply { bytes: 7, ..TierReply::default() };
    let with = TierReply { unused: vec!["a range".to_owned()], ..without.clone() };
    let sent = TierReply::reply_out(Ok(with.clone()));
    assert_eq!(TierReply::reply_in(sent.clone()).unwrap().unwrap(), with);

    let read_by_older = unpack::<TierReply>(&Bytes::reply_in(sent).unwrap().unwrap()).unwrap().0;
    let sent_by_older = Bytes::reply_out(Ok(pack(&without, &[])));
    assert_eq!([read_by_older, TierReply::reply_in(sent_by_older).unwrap().unwrap()], [without.clone(), without]);
}
