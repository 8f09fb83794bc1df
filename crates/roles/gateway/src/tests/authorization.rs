//! Identity policies, resource policies, and their combination.

use super::leader::{Harness, call, create_stream};
use super::world::{START, World, context, named};
use crate::{AllowAll, AuthorizedGateway, Identities, Identity};
use anabranch_catalog::{DeregisterConsumer, RegisterConsumer, RegisterTaggedConsumer, SetPolicy};
use anabranch_policy::Policy;
use anabranch_service::*;
use anabranch_types::{
    AttachmentKind, ConsumerArn, ConsumerName, PartitionKey, RequestId, StreamArn, StreamLimits, StreamName, StreamUid,
    TagKey, TagValue, Tags,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const STREAM: &str = "arn:aws:kinesis:eu-west-1:000000000000:stream/orders";

/// The known users, each with an optional identity policy.
struct Users(BTreeMap<&'static str, Option<&'static str>>);

impl Identities for Users {
    fn identify(&self, principal: &Principal) -> Option<Identity> {
        let policy = self.0.get(&*principal.access_key)?;
        let policies = policy.map(|text| Arc::from([Policy::parse_identity(text).expect(text)]));
        Some(Identity { user: Arc::clone(&principal.access_key), policies })
    }
}

const PRODUCER: &str = r#"{"Statement": [
    {"Effect": "Allow", "Action": ["kinesis:Put*", "kinesis:CreateStream"], "Resource": "arn:aws:kinesis:*:*:stream/orders"},
    {"Effect": "Deny", "Action": "kinesis:PutRecords", "Resource": "*", "Condition": {"Bool": {"aws:SecureTransport": "false"}}}
]}"#;

fn users() -> Arc<Users> {
    let nothing = r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}"#;
    Arc::new(Users(BTreeMap::from([("root", None), ("producer", Some(PRODUCER)), ("guest", Some(nothing))])))
}

fn by(user: &str, request: u128) -> RequestContext {
    RequestContext { principal: Principal::of_access_key(user), ..call(request) }
}

fn put(stream: &str) -> PutRecord {
    let partition_key = PartitionKey::new("key".to_owned()).expect("short");
    let entry = PutEntry { partition_key, explicit_hash_key: None, data: Bytes::new() };
    PutRecord { stream: named(stream), entry, above: None }
}

fn rejected<T>(answer: Result<T, ApiError>) -> (ErrorCode, String) {
    match answer {
        Ok(_) => panic!("it was served"),
        Err(error) => (error.code, error.message.into_owned()),
    }
}

/// A policy on `orders` for one user.
fn resource_policy(effect: &str, user: &str, action: &str) -> PutResourcePolicy {
    let policy = format!(
        r#"{{"Version": "2012-10-17", "Statement": {{"Effect": "{effect}", "Principal": {{"AWS": "arn:aws:iam::000000000000:user/{user}"}}, "Action": "kinesis:{action}", "Resource": "{STREAM}"}}}}"#
    );
    PutResourcePolicy { resource: ResourceArn::parse(STREAM).expect("an arn"), policy }
}

#[tokio::test(start_paused = true)]
async fn a_user_may_do_only_what_its_policies_allow_and_denials_name_the_reason() {
    let Harness { gateway, .. } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, users());
    guard.create_stream(&by("producer", 1), create_stream("orders")).await.expect("allowed");
    let not_allowed = |user: &str, action: &str, resource: &str| {
        let text = format!(
            "User: arn:aws:iam::000000000000:user/{user} is not authorized to perform: kinesis:{action} on resource: {resource} \
             because no identity-based policy allows the kinesis:{action} action"
        );
        (ErrorCode::AccessDenied, text)
    };
    let answer = guard.create_stream(&by("producer", 2), create_stream("other")).await;
    assert_eq!(rejected(answer), not_allowed("producer", "CreateStream", &STREAM.replace("orders", "other")));
    let summary = DescribeStreamSummary { stream: named("orders") };
    let answer = guard.describe_stream_summary(&by("producer", 3), summary.clone()).await;
    assert_eq!(rejected(answer), not_allowed("producer", "DescribeStreamSummary", STREAM));
    let answer = guard.describe_stream_summary(&by("guest", 4), DescribeStreamSummary { stream: named("none") }).await;
    let absent = STREAM.replace("orders", "none");
    assert_eq!(
        rejected(answer),
        not_allowed("guest", "DescribeStreamSummary", &absent),
        "a denial does not reveal whether the stream exists"
    );
    assert_eq!(rejected(guard.describe_limits(&by("guest", 5)).await), not_allowed("guest", "DescribeLimits", "*"));
    guard.describe_stream_summary(&by("root", 6), summary).await.expect("it has no policies");
    guard.describe_limits(&by("root", 7)).await.expect("it has no policies");
    assert_eq!(rejected(guard.describe_limits(&by("unlisted", 8)).await).0, ErrorCode::UnrecognizedClient);
}

#[tokio::test(start_paused = true)]
async fn tags_of_a_new_stream_need_a_permission_of_their_own() {
    let Harness { gateway, .. } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, users());
    let tag = (TagKey::new("team").expect("valid"), TagValue::new("a").expect("valid"));
    let request = CreateStream { tags: Tags::from([tag]), ..create_stream("orders") };
    let (code, text) = rejected(guard.create_stream(&by("producer", 1), request).await);
    assert!(code == ErrorCode::AccessDenied && text.contains("kinesis:AddTagsToStream"), "{text}");
    guard.create_stream(&by("producer", 2), create_stream("orders")).await.expect("there is none of the name");
}

#[tokio::test(start_paused = true)]
async fn a_resource_policy_can_allow_and_deny() {
    let Harness { gateway, .. } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, users());
    guard.create_stream(&by("root", 1), create_stream("orders")).await.expect("a new stream");
    let summary = |user| {
        let request = DescribeStreamSummary { stream: named("orders") };
        let (guard, context) = (&guard, by(user, 2));
        async move { guard.describe_stream_summary(&context, request).await }
    };
    rejected(summary("guest").await);
    let letting_in = resource_policy("Allow", "guest", "DescribeStreamSummary");
    assert_eq!(
        rejected(guard.put_resource_policy(&by("guest", 3), letting_in.clone()).await).0,
        ErrorCode::AccessDenied
    );
    guard.put_resource_policy(&by("root", 4), letting_in).await.expect("a policy");
    summary("guest").await.expect("the stream lets it in");

    let keeping_out = resource_policy("Deny", "root", "DescribeStreamSummary");
    guard.put_resource_policy(&by("root", 5), keeping_out).await.expect("a policy");
    let text = format!(
        "User: arn:aws:iam::000000000000:user/root is not authorized to perform: kinesis:DescribeStreamSummary on resource: \
         {STREAM} with an explicit deny in a resource-based policy"
    );
    assert_eq!(rejected(summary("root").await), (ErrorCode::AccessDenied, text));
    rejected(summary("guest").await);
    let resource = ResourceArn::parse(STREAM).expect("an arn");
    guard
        .delete_resource_policy(&by("root", 6), DeleteResourcePolicy { resource })
        .await
        .expect("the owner is not locked out");
    summary("root").await.expect("as before");
}

#[tokio::test(start_paused = true)]
async fn reads_are_authorized_by_the_iterators_stream_and_puts_by_their_connection() {
    let mut world = World::new();
    world.active("orders", 1);
    let gateway = world.gateway;
    let guard = AuthorizedGateway::new(gateway, Arc::new(AllowAll));
    let reader = RequestContext { principal: Principal::of_access_key("reader"), ..context() };
    let start = IteratorStart::TrimHorizon;
    let request = GetShardIterator { stream: named("orders"), shard: "shardId-000000000000".to_owned(), start };
    let iterator = guard.get_shard_iterator(&reader, request).await.expect("everybody may");
    let read = GetRecords { iterator, limit: None, stream_arn: None, bytes_max: None };
    guard.get_records(&reader, read.clone()).await.expect("everybody may");
    guard.put_resource_policy(&context(), resource_policy("Deny", "reader", "GetRecords")).await.expect("a policy");
    let (code, text) = rejected(guard.get_records(&reader, read.clone()).await);
    assert!(code == ErrorCode::AccessDenied && text.contains("on resource: arn:aws:kinesis:eu-west-1:"), "{text}");
    guard.get_records(&context(), read).await.expect("others may");

    let mut world = World::new();
    world.active("orders", 1);
    let guard = AuthorizedGateway::new(world.gateway, users());
    guard.put_record(&by("producer", 1), put("orders")).await.expect("PutRecord needs no TLS");
    let entries = vec![put("orders").entry];
    let request = PutRecords { stream: named("orders"), entries };
    let (_, text) = rejected(guard.put_records(&by("producer", 2), request.clone()).await);
    assert!(text.ends_with("with an explicit deny in an identity-based policy"), "{text}");
    let mut encrypted = by("producer", 3);
    encrypted.principal.origin.is_tls = true;
    guard.put_records(&encrypted, request).await.expect("by TLS");
}

#[tokio::test(start_paused = true)]
async fn consumers_are_authorized_by_their_own_policy() {
    let Harness { gateway, .. } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, users());
    guard.create_stream(&by("root", 1), create_stream("orders")).await.expect("a new stream");
    let stream = StreamArn::parse(STREAM).expect("an arn");
    let name = ConsumerName::new("audit").expect("valid");
    let request = RegisterStreamConsumer { stream: stream.clone(), name: name.clone(), tags: Tags::new() };
    let arn = guard.register_stream_consumer(&by("root", 2), request).await.expect("a new name").arn;
    let by_name = ConsumerSelector { arn: None, stream: Some(stream), name: Some(name) };
    let by_arn = ConsumerSelector { arn: Some(arn.clone()), stream: None, name: None };
    let text = resource_policy("Allow", "guest", "DescribeStreamConsumer").policy.replace(STREAM, &arn.to_string());
    let describe = |consumer| {
        let (guard, context) = (&guard, by("guest", 3));
        async move { guard.describe_stream_consumer(&context, DescribeStreamConsumer { consumer }).await }
    };
    rejected(describe(by_arn.clone()).await);
    let policy = PutResourcePolicy { resource: ResourceArn::Consumer(arn), policy: text };
    guard.put_resource_policy(&by("root", 4), policy).await.expect("a policy");
    describe(by_arn).await.expect("it may");
    describe(by_name).await.expect("it may");
    let absent = StreamName::new("none").expect("valid");
    let request = DeleteStream { stream: StreamSelector::by_name(absent), enforce_consumer_deletion: true };
    assert_eq!(rejected(guard.delete_stream(&by("guest", 5), request).await).0, ErrorCode::AccessDenied);
}

/// An ARN with the account of unrelated credentials.
fn written_elsewhere() -> StreamArn {
    StreamArn::parse(&STREAM.replace("000000000000", "123456789012")).expect("an arn")
}

#[tokio::test(start_paused = true)]
async fn an_anonymous_caller_may_name_a_stream_by_an_arn_of_any_account() {
    let mut world = World::new();
    world.active("orders", 1);
    let guard = AuthorizedGateway::new(world.gateway, Arc::new(AllowAll));
    let stream = StreamSelector { name: None, arn: Some(written_elsewhere()) };
    let summary = DescribeStreamSummary { stream: stream.clone() };
    let mut caller = context();
    let answer = guard.describe_stream_summary(&caller, summary.clone()).await;
    assert_eq!(rejected(answer).0, ErrorCode::ResourceNotFound, "a signed request must name the right account");
    caller.principal.auth_method = AuthMethod::Anonymous;
    let told = guard.describe_stream_summary(&caller, summary).await.expect("it is there");
    assert_eq!(told.arn.to_string(), STREAM);
    let start = IteratorStart::TrimHorizon;
    let request = GetShardIterator { stream, shard: "shardId-000000000000".to_owned(), start };
    let iterator = guard.get_shard_iterator(&caller, request).await.expect("it is there");
    let stream_arn = Some(written_elsewhere());
    let read = GetRecords { iterator, limit: None, stream_arn, bytes_max: None };
    guard.get_records(&caller, read).await.expect("the iterator is of this stream");
}

#[tokio::test(start_paused = true)]
async fn a_policy_applies_to_an_anonymous_caller_whatever_account_the_arn_has() {
    let Harness { gateway, .. } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, Arc::new(AllowAll));
    let anybody = |request| {
        let mut caller = by("anybody", request);
        caller.principal.auth_method = AuthMethod::Anonymous;
        caller
    };
    guard.create_stream(&anybody(1), create_stream("orders")).await.expect("a new stream");
    let name = ConsumerName::new("audit").expect("valid");
    let request = RegisterStreamConsumer { stream: written_elsewhere(), name, tags: Tags::new() };
    let arn = guard.register_stream_consumer(&anybody(2), request).await.expect("a new name").arn;
    assert!(arn.to_string().starts_with(STREAM), "{arn}");
    let policy = resource_policy("Deny", "anybody", "DescribeStreamConsumer").policy.replace(STREAM, &arn.to_string());
    let keeping_out = PutResourcePolicy { resource: ResourceArn::Consumer(arn.clone()), policy };
    guard.put_resource_policy(&anybody(3), keeping_out).await.expect("a policy");
    let arn = ConsumerArn { stream: written_elsewhere(), ..arn };
    let request = DescribeStreamConsumer { consumer: ConsumerSelector { arn: Some(arn), stream: None, name: None } };
    assert_eq!(rejected(guard.describe_stream_consumer(&anybody(4), request).await).0, ErrorCode::AccessDenied);
}

#[tokio::test(start_paused = true)]
async fn consumer_tags_need_a_permission_and_are_visible_to_conditions() {
    const CLERK: &str = r#"{"Statement": [
        {"Effect": "Allow", "Action": "kinesis:RegisterStreamConsumer", "Resource": "*"},
        {"Effect": "Allow", "Action": "kinesis:TagResource", "Resource": "arn:aws:kinesis:*:*:stream/orders/consumer/own-*"},
        {"Effect": "Allow", "Action": "kinesis:UntagResource", "Resource": "*",
         "Condition": {"StringEquals": {"aws:ResourceTag/team": "a"}}}
    ]}"#;
    let Harness { gateway, .. } = Harness::new();
    let guard =
        AuthorizedGateway::new(gateway, Arc::new(Users(BTreeMap::from([("root", None), ("clerk", Some(CLERK))]))));
    guard.create_stream(&by("root", 1), create_stream("orders")).await.expect("a new stream");
    let tag = |team: &str| Tags::from([(TagKey::new("team").expect("valid"), TagValue::new(team).expect("valid"))]);
    let register = |request, name: &str, tags| {
        let stream = StreamArn::parse(STREAM).expect("an arn");
        let asked = RegisterStreamConsumer { stream, name: ConsumerName::new(name).expect("valid"), tags };
        let (guard, context) = (&guard, by("clerk", request));
        async move { guard.register_stream_consumer(&context, asked).await }
    };
    let (code, text) = rejected(register(2, "audit", tag("a")).await);
    assert!(code == ErrorCode::AccessDenied && text.contains("kinesis:TagResource"), "{text}");
    let plain = register(3, "audit", Tags::new()).await.expect("it needs no other permission").arn;
    let (own, other) = (register(4, "own-a", tag("a")).await, register(5, "own-b", tag("b")).await);
    let untag = |request, arn| {
        let keys = tag("").into_keys().collect();
        let (guard, context) = (&guard, by("clerk", request));
        let asked = UntagResource { resource: ResourceArn::Consumer(arn), keys };
        async move { guard.untag_resource(&context, asked).await }
    };
    rejected(untag(6, plain).await);
    rejected(untag(7, other.expect("allowed").arn).await);
    untag(8, own.expect("allowed").arn).await.expect("it has the tag");
}

#[tokio::test(start_paused = true)]
async fn an_unknown_resource_refreshes_the_view_before_authorization() {
    let Harness { gateway, leader } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, users());
    leader.lag();
    leader.create(1, "orders");
    let text = resource_policy("Deny", "root", "DescribeStreamSummary").policy;
    let denied = SetPolicy { uid: StreamUid(1), consumer: None, text, request: RequestId(2) };
    leader.apply(&denied).expect("the first stream");
    let answer = guard.describe_stream_summary(&by("root", 3), DescribeStreamSummary { stream: named("orders") }).await;
    assert_eq!(rejected(answer).0, ErrorCode::AccessDenied);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_registered_again_through_another_node_is_authorized_by_its_new_tags() {
    const CLERK: &str = r#"{"Statement": [
        {"Effect": "Allow", "Action": "kinesis:*", "Resource": "*"},
        {"Effect": "Deny", "Action": "kinesis:DescribeStreamConsumer", "Resource": "*",
         "Condition": {"StringEquals": {"aws:ResourceTag/team": "a"}}}
    ]}"#;
    let Harness { gateway, leader } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, Arc::new(Users(BTreeMap::from([("clerk", Some(CLERK))]))));
    leader.create(1, "orders");
    let (uid, name) = (StreamUid(1), ConsumerName::new("audit").expect("valid"));
    let register = |request, now| {
        let request = RequestId(request);
        RegisterConsumer { uid, name: name.clone(), now, consumer_limit: 20, request }
    };
    let id = leader.apply(&register(2, START)).expect("a new name").version;
    leader.lag();
    let deregister = DeregisterConsumer { uid, name: name.clone(), id, request: RequestId(3) };
    leader.apply(&deregister).expect("it is registered");
    let tags = Tags::from([(TagKey::new("team").expect("valid"), TagValue::new("a").expect("valid"))]);
    let anew = RegisterTaggedConsumer { consumer: register(4, START.plus(Duration::from_secs(1))), tags };
    let created_s = leader.apply(&anew).expect("the name is free").created.as_secs();
    let arn = ConsumerArn { stream: StreamArn::parse(STREAM).expect("an arn"), name, created_s };
    let request = DescribeStreamConsumer { consumer: ConsumerSelector { arn: Some(arn), stream: None, name: None } };
    let answer = guard.describe_stream_consumer(&by("clerk", 5), request).await;
    assert_eq!(rejected(answer).0, ErrorCode::AccessDenied);
}

#[tokio::test(start_paused = true)]
async fn a_rebalance_needs_the_permission_to_update_the_shard_count() {
    let scaler = r#"{"Statement": {"Effect": "Allow", "Action": "kinesis:UpdateShardCount", "Resource": "*"}}"#;
    let users = Users(BTreeMap::from([("producer", Some(PRODUCER)), ("scaler", Some(scaler))]));
    let Harness { gateway, .. } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, Arc::new(users));
    guard.create_stream(&by("producer", 1), create_stream("orders")).await.expect("allowed");
    let request = RebalanceStream { stream: named("orders") };
    assert_eq!(rejected(guard.rebalance_stream(&by("producer", 2), request.clone()).await).0, ErrorCode::AccessDenied);
    guard.rebalance_stream(&by("scaler", 3), request).await.expect("allowed");
}

#[tokio::test(start_paused = true)]
async fn measuring_and_counting_need_the_permissions_to_list_shards_and_to_describe_the_queue() {
    let clerk = r#"{"Statement": {"Effect": "Allow", "Action": "kinesis:ListStreams", "Resource": "*"}}"#;
    let Harness { gateway, .. } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, Arc::new(Users(BTreeMap::from([("clerk", Some(clerk))]))));
    let measured = guard.measure_shard_load(&by("clerk", 1), MeasureShardLoad { stream: named("orders") }).await;
    let message = rejected(measured).1;
    assert!(message.contains("allows the kinesis:ListShards action"), "{message}");
    let arn = "arn:aws:kinesis:eu-west-1:000000000000:queue/0123456789abcdef0123456789abcdef";
    let queue = attachment_arn(AttachmentKind::Queue, arn).expect("an ARN");
    let message = rejected(guard.count_queue_records(&by("clerk", 2), CountQueueRecords { queue }).await).1;
    assert!(message.contains("allows the kinesis:DescribeQueue action"), "{message}");
}

#[tokio::test(start_paused = true)]
async fn only_an_operator_changes_the_limits_of_a_stream() {
    let owner = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
    let users = Users(BTreeMap::from([("root", None), ("owner", Some(owner))]));
    let Harness { gateway, .. } = Harness::new();
    let guard = AuthorizedGateway::new(gateway, Arc::new(users));
    guard.create_stream(&by("owner", 1), create_stream("orders")).await.expect("allowed");
    let request = UpdateStreamLimits { stream: named("orders"), limits: StreamLimits::Off };
    let denied = guard.update_stream_limits(&by("owner", 2), request.clone()).await;
    assert_eq!(rejected(denied).0, ErrorCode::AccessDenied);
    guard.update_stream_limits(&by("root", 3), request).await.expect("an operator");
    let request = DescribeStreamSummary { stream: named("orders") };
    let summary = guard.describe_stream_summary(&by("owner", 4), request).await.expect("allowed");
    assert_eq!(summary.limits, StreamLimits::Off);
}
