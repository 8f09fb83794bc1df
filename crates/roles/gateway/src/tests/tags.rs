//! Tags of streams and consumers, and account limits.

use super::leader::{Harness, call, create_stream};
use super::world::named;
use anabranch_cluster::NodeError;
use anabranch_service::{
    AccountLimits, AddTagsToStream, ApiError, ConsumerSelector, CreateStream, DeregisterStreamConsumer, ErrorCode,
    Kinesis, ListTagsForResource, ListTagsForStream, RegisterStreamConsumer, RemoveTagsFromStream, ResourceArn,
    StreamSelector, TagResource, UntagResource, messages,
};
use anabranch_types::{AccountId, ConsumerArn, ConsumerName, StreamArn, StreamName, TagKey, TagValue, Tags};
use std::collections::BTreeSet;

fn tags(tags: &[(&str, &str)]) -> Tags {
    let tag = |(key, value): &(&str, &str)| (key_of(key), TagValue::new(value).expect("valid"));
    tags.iter().map(tag).collect()
}

fn key_of(key: &str) -> TagKey {
    TagKey::new(key).expect("valid")
}

fn many(count: usize) -> Tags {
    (0..count).map(|number| (key_of(&format!("key-{number:02}")), TagValue::new("v").expect("valid"))).collect()
}

fn name(name: &str) -> StreamName {
    StreamName::new(name).expect("valid")
}

fn arn(name: &str) -> ResourceArn {
    let text = format!("arn:aws:kinesis:eu-west-1:000000000000:stream/{name}");
    ResourceArn::Stream(StreamArn::parse(&text).expect("an arn"))
}

impl Harness {
    async fn add(&self, request: u128, stream: &str, tags: Tags) -> Result<(), ApiError> {
        self.gateway.add_tags_to_stream(&call(request), AddTagsToStream { stream: named(stream), tags }).await
    }

    async fn remove(&self, request: u128, stream: &str, keys: &[&str]) -> Result<(), ApiError> {
        let keys = keys.iter().map(|key| key_of(key)).collect();
        self.gateway.remove_tags_from_stream(&call(request), RemoveTagsFromStream { stream: named(stream), keys }).await
    }

    /// The stream's tags as one page, or as pages of `limit`.
    async fn pages(&self, stream: &str, limit: Option<usize>) -> Result<Vec<Tags>, ApiError> {
        let (mut pages, mut after) = (Vec::new(), None);
        loop {
            let request = ListTagsForStream { stream: named(stream), after, limit };
            let page = self.gateway.list_tags_for_stream(&call(0), request).await?;
            after = page.tags.last().map(|(key, _)| key.clone());
            pages.push(page.tags.into_iter().collect());
            if !page.has_more_tags {
                return Ok(pages);
            }
        }
    }

    async fn tags(&self, stream: &str) -> Tags {
        joined(self.pages(stream, None).await.expect("a stream"))
    }

    /// Registers a consumer of `orders`.
    async fn register(&self, request: u128, tags: Tags) -> Result<ConsumerArn, ApiError> {
        let stream = StreamArn::parse("arn:aws:kinesis:eu-west-1:000000000000:stream/orders").expect("an arn");
        let request_of = RegisterStreamConsumer { stream, name: ConsumerName::new("audit").expect("valid"), tags };
        self.gateway.register_stream_consumer(&call(request), request_of).await.map(|consumer| consumer.arn)
    }

    async fn tags_of_consumer(&self, arn: &ConsumerArn) -> Result<Tags, ApiError> {
        let resource = ResourceArn::Consumer(arn.clone());
        self.gateway.list_tags_for_resource(&call(0), ListTagsForResource { resource }).await
    }

    async fn tag_consumer(&self, request: u128, arn: &ConsumerArn, tags: Tags) -> Result<(), ApiError> {
        let resource = ResourceArn::Consumer(arn.clone());
        self.gateway.tag_resource(&call(request), TagResource { resource, tags }).await
    }

    async fn untag_consumer(&self, request: u128, arn: &ConsumerArn, key: &str) -> Result<(), ApiError> {
        let (resource, keys) = (ResourceArn::Consumer(arn.clone()), BTreeSet::from([key_of(key)]));
        self.gateway.untag_resource(&call(request), UntagResource { resource, keys }).await
    }
}

fn joined(pages: Vec<Tags>) -> Tags {
    pages.into_iter().flatten().collect()
}

#[tokio::test(start_paused = true)]
async fn tags_are_added_replaced_listed_and_removed() {
    let harness = Harness::new();
    harness.create("orders").await;
    assert_eq!(harness.tags("orders").await, Tags::new());
    harness.add(1, "orders", tags(&[("team", "a"), ("cost", "7")])).await.expect("tagged");
    harness.add(2, "orders", tags(&[("team", "b")])).await.expect("tagged");
    assert_eq!(harness.tags("orders").await, tags(&[("cost", "7"), ("team", "b")]));
    harness.remove(3, "orders", &["cost", "absent"]).await.expect("untagged");
    assert_eq!(harness.tags("orders").await, tags(&[("team", "b")]));
}

#[tokio::test(start_paused = true)]
async fn tags_come_in_pages_by_key() {
    let harness = Harness::new();
    harness.create("orders").await;
    harness.add(1, "orders", many(50)).await.expect("tagged");
    let pages = harness.pages("orders", Some(20)).await.expect("a stream");
    assert_eq!(pages.iter().map(Tags::len).collect::<Vec<_>>(), [20, 20, 10]);
    assert_eq!(joined(pages), many(50));
    assert_eq!(harness.pages("orders", Some(25)).await.expect("a stream").len(), 2, "no empty page follows a full one");
    let after = Some(key_of("key-48a"));
    let request = ListTagsForStream { stream: named("orders"), after, limit: Some(50) };
    let page = harness.gateway.list_tags_for_stream(&call(0), request).await.expect("a stream");
    assert_eq!((page.tags.len(), page.has_more_tags), (1, false), "after a key that the stream does not have");
}

#[tokio::test(start_paused = true)]
async fn resources_and_streams_have_the_same_tags() {
    let harness = Harness::new();
    harness.create("orders").await;
    let list = async || {
        harness.gateway.list_tags_for_resource(&call(0), ListTagsForResource { resource: arn("orders") }).await
    };
    let request = TagResource { resource: arn("orders"), tags: tags(&[("a", "1"), ("b", "2")]) };
    harness.gateway.tag_resource(&call(1), request).await.expect("tagged");
    assert_eq!(list().await, Ok(tags(&[("a", "1"), ("b", "2")])));
    assert_eq!(harness.tags("orders").await, tags(&[("a", "1"), ("b", "2")]));
    let request = UntagResource { resource: arn("orders"), keys: BTreeSet::from([key_of("a")]) };
    harness.gateway.untag_resource(&call(2), request).await.expect("untagged");
    assert_eq!(list().await, Ok(tags(&[("b", "2")])));
}

#[tokio::test(start_paused = true)]
async fn consumers_have_tags_of_their_own() {
    let harness = Harness::new();
    harness.create("orders").await;
    let arn = harness.register(1, tags(&[("team", "a"), ("cost", "7")])).await.expect("a new name");
    assert_eq!(harness.leader.proposals(), 1, "the consumer and its tags are one command");
    harness.tag_consumer(2, &arn, tags(&[("team", "b")])).await.expect("tagged");
    harness.untag_consumer(3, &arn, "cost").await.expect("untagged");
    harness.untag_consumer(4, &arn, "nobody").await.expect("nothing to do");
    assert_eq!(harness.tags_of_consumer(&arn).await, Ok(tags(&[("team", "b")])));
    assert_eq!(harness.tags("orders").await, Tags::new());

    let consumer = ConsumerSelector { arn: Some(arn.clone()), stream: None, name: None };
    harness
        .gateway
        .deregister_stream_consumer(&call(5), DeregisterStreamConsumer { consumer })
        .await
        .expect("registered");
    let gone = messages::consumer_arn_not_found(&arn);
    assert_eq!(harness.tags_of_consumer(&arn).await, Err(gone.clone()));
    assert_eq!(harness.untag_consumer(6, &arn, "team").await, Err(gone));
    let again = harness.register(7, Tags::new()).await.expect("the name is free");
    assert_eq!(harness.tags_of_consumer(&again).await, Ok(Tags::new()));

    harness.leader.delete("orders", false);
    let in_use = messages::stream_not_active(&name("orders"), AccountId::DEFAULT, "DELETING");
    assert_eq!(harness.tag_consumer(8, &again, tags(&[("a", "1")])).await, Err(in_use));
}

#[tokio::test(start_paused = true)]
async fn consumer_tags_follow_the_rules_of_stream_tags() {
    let harness = Harness::new();
    harness.create("orders").await;
    let too_many = messages::too_many_tags(&name("orders"), AccountId::DEFAULT, 50);
    for (rejected, error) in [
        (tags(&[("bad!", "1")]), messages::invalid_tag_characters()),
        (tags(&[("aws:x", "1")]), messages::reserved_tag_key()),
        (many(51), too_many.clone()),
    ] {
        assert_eq!(harness.register(1, rejected).await, Err(error));
    }
    assert_eq!(harness.leader.proposals(), 0, "none of them is a matter for the catalog");
    let arn = harness.register(1, many(49)).await.expect("a new name");
    let rejected = messages::invalid_tag_characters();
    assert_eq!(harness.tag_consumer(2, &arn, tags(&[("good", "1"), ("bad!", "2")])).await, Err(rejected));
    assert_eq!(harness.tag_consumer(3, &arn, tags(&[("one", "1"), ("two", "2")])).await, Err(too_many));
    assert_eq!(harness.tags_of_consumer(&arn).await, Ok(many(49)));
}

#[tokio::test(start_paused = true)]
async fn other_resources_are_not_found() {
    let harness = Harness::new();
    let account = AccountId::DEFAULT;
    let not_found = messages::stream_not_found(&name("orders"), account);
    assert_eq!(harness.add(1, "orders", tags(&[("a", "1")])).await, Err(not_found.clone()));
    assert_eq!(harness.remove(1, "orders", &["a"]).await, Err(not_found.clone()));
    assert_eq!(harness.pages("orders", None).await, Err(not_found.clone()));
    let list =
        async |resource| harness.gateway.list_tags_for_resource(&call(0), ListTagsForResource { resource }).await;
    assert_eq!(list(arn("orders")).await, Err(not_found));

    harness.create("orders").await;
    let consumer = "arn:aws:kinesis:eu-west-1:000000000000:stream/orders/consumer/billing:1742000000";
    let resource = ResourceArn::parse(consumer).expect("an arn");
    let absent = messages::consumer_arn_not_found(&ConsumerArn::parse(consumer).expect("an arn"));
    assert_eq!(list(resource.clone()).await, Err(absent.clone()));
    let request = TagResource { resource: resource.clone(), tags: tags(&[("a", "1")]) };
    assert_eq!(harness.gateway.tag_resource(&call(1), request).await, Err(absent.clone()));
    let request = UntagResource { resource, keys: BTreeSet::from([key_of("a")]) };
    assert_eq!(harness.gateway.untag_resource(&call(1), request).await, Err(absent));

    let other = StreamArn::parse("arn:aws:kinesis:eu-west-1:000000000042:stream/orders").expect("an arn");
    let not_ours = messages::stream_not_found(&name("orders"), other.account);
    let queue = "arn:aws:kinesis:eu-west-1:000000000000:queue/billing".to_owned();
    let no_queue = messages::resource_not_found(&queue, account);
    assert_eq!(list(ResourceArn::Other(queue)).await, Err(no_queue));
    assert_eq!(list(ResourceArn::Stream(other.clone())).await, Err(not_ours.clone()));
    let request =
        AddTagsToStream { stream: StreamSelector { name: None, arn: Some(other) }, tags: tags(&[("a", "1")]) };
    assert_eq!(harness.gateway.add_tags_to_stream(&call(2), request).await, Err(not_ours));
    assert_eq!(harness.tags("orders").await, Tags::new());
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_being_deleted_keeps_its_tags() {
    let harness = Harness::new();
    harness.create("orders").await;
    harness.add(1, "orders", tags(&[("a", "1")])).await.expect("tagged");
    harness.leader.delete("orders", false);
    let in_use = messages::stream_not_active(&name("orders"), AccountId::DEFAULT, "DELETING");
    assert_eq!(harness.add(2, "orders", tags(&[("b", "2")])).await, Err(in_use.clone()));
    assert_eq!(harness.remove(3, "orders", &["a"]).await, Err(in_use));
    assert_eq!(harness.tags("orders").await, tags(&[("a", "1")]));
}

#[tokio::test(start_paused = true)]
async fn one_invalid_tag_rejects_the_whole_call() {
    let harness = Harness::new();
    harness.create("orders").await;
    harness.add(1, "orders", many(49)).await.expect("tagged");
    let proposals = harness.leader.proposals();
    let rejected = messages::invalid_tag_characters();
    assert_eq!(harness.add(2, "orders", tags(&[("good", "1"), ("bad!", "2")])).await, Err(rejected));
    let rejected = messages::illegal_tag_characters(&name("orders"), AccountId::DEFAULT);
    assert_eq!(harness.add(3, "orders", tags(&[("good", "50%")])).await, Err(rejected));
    let rejected = messages::reserved_tag_key();
    assert_eq!(harness.add(4, "orders", tags(&[("aws:good", "1")])).await, Err(rejected));
    let rejected = messages::too_many_tags(&name("orders"), AccountId::DEFAULT, 50);
    assert_eq!(harness.add(5, "orders", many(51)).await, Err(rejected.clone()));
    let illegal = messages::illegal_tag_key_characters(&name("orders"), AccountId::DEFAULT);
    assert_eq!(harness.remove(5, "orders", &["key-01", "50%"]).await, Err(illegal));
    assert_eq!(harness.leader.proposals(), proposals, "none of them is a matter for the catalog");
    assert_eq!(harness.add(6, "orders", tags(&[("one", "1"), ("two", "2")])).await, Err(rejected));
    assert_eq!(harness.tags("orders").await, many(49));
    harness.add(7, "orders", tags(&[("one", "1")])).await.expect("the fiftieth");
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_created_with_its_tags() {
    let harness = Harness::new();
    let request = CreateStream { tags: tags(&[("team", "a")]), ..create_stream("orders") };
    harness.gateway.create_stream(&call(1), request.clone()).await.expect("a new stream");
    assert_eq!(harness.tags("orders").await, tags(&[("team", "a")]));
    let again = harness.gateway.create_stream(&call(2), request).await;
    assert_eq!(again, Err(messages::stream_exists(&name("orders"), AccountId::DEFAULT)));
    harness.create("plain").await;
    assert_eq!(harness.leader.proposals(), 1, "a stream without tags costs no second command");
}

#[tokio::test(start_paused = true)]
async fn a_stream_with_invalid_tags_is_not_created() {
    let harness = Harness::new();
    for rejected in [tags(&[("bad!", "1")]), tags(&[("aws:x", "1")]), tags(&[("a", "%")]), many(51)] {
        let request = CreateStream { tags: rejected, ..create_stream("orders") };
        let error = harness.gateway.create_stream(&call(1), request).await.expect_err("rejected");
        assert_eq!(error.code, ErrorCode::InvalidArgument);
    }
    assert!(harness.pages("orders", None).await.is_err(), "there is no stream");
}

#[tokio::test(start_paused = true)]
async fn a_creation_with_settings_is_one_command_in_both_modes() {
    for mode in anabranch_types::StreamMode::ALL {
        let harness = Harness::new();
        let request =
            CreateStream { mode, max_record_kib: 2_048, tags: tags(&[("team", "a")]), ..create_stream("orders") };
        harness.leader.fail(NodeError::unavailable("no leader"));
        harness.gateway.create_stream(&call(1), request.clone()).await.expect_err("not proposed");
        assert!(harness.pages("orders", None).await.is_err(), "there is no stream");

        harness.gateway.create_stream(&call(2), request).await.expect("a new stream");
        assert_eq!(harness.leader.proposals(), 2, "one for each call");
        assert_eq!(harness.tags("orders").await, tags(&[("team", "a")]));
        let map = harness.gateway.view.load().map.streams().next().cloned().expect("a stream");
        assert_eq!((map.mode(), map.stream.max_record_bytes), (mode, 2 << 20));
    }
}

#[tokio::test(start_paused = true)]
async fn tagging_finds_a_stream_re_created_through_another_node() {
    let harness = Harness::new();
    harness.create("orders").await;
    harness.add(1, "orders", tags(&[("old", "1")])).await.expect("tagged");
    harness.leader.lag();
    harness.leader.delete("orders", true);
    harness.leader.create(2_000, "orders");
    assert_eq!(harness.tags("orders").await, tags(&[("old", "1")]), "this node has not seen it yet");
    harness.add(2, "orders", tags(&[("new", "1")])).await.expect("tagged");
    harness.remove(3, "orders", &["absent"]).await.expect("untagged");
    assert_eq!(harness.tags("orders").await, tags(&[("new", "1")]));
}

#[tokio::test(start_paused = true)]
async fn limits_count_the_open_shards_of_the_account() {
    let harness = Harness::new();
    let limits = async || harness.gateway.describe_limits(&call(0)).await.expect("limits");
    let none = AccountLimits {
        open_shards: 0,
        shard_limit: 20_000,
        on_demand_streams: 0,
        on_demand_stream_limit: 50,
        channels: 0,
    };
    assert_eq!(limits().await, none);
    harness.create("orders").await;
    harness.create("parcels").await;
    assert_eq!(limits().await, AccountLimits { open_shards: 2, ..none });
    let other = AccountId::parse("000000000042").expect("twelve digits");
    let of_other = anabranch_service::RequestContext { account: other, ..call(0) };
    assert_eq!(harness.gateway.describe_limits(&of_other).await, Ok(none));
    harness.leader.delete("orders", true);
    assert_eq!(limits().await, AccountLimits { open_shards: 1, ..none });
}
