//! Putting, getting and deleting resource policies.

use super::leader::{Harness, call};
use super::world::named;
use anabranch_service::*;
use anabranch_types::{AccountId, ConsumerName, Tags};

const STREAM: &str = "arn:aws:kinesis:eu-west-1:000000000000:stream/orders";

fn arn(text: &str) -> ResourceArn {
    ResourceArn::parse(text).expect("an arn")
}

/// A policy that allows an account one action on a resource.
pub fn policy(resource: &str, action: &str) -> String {
    format!(
        r#"{{"Version": "2012-10-17", "Statement": [{{"Effect": "Allow", "Principal": {{"AWS": "000000000042"}}, "Action": "{action}", "Resource": "{resource}"}}]}}"#
    )
}

impl Harness {
    async fn put(&self, request: u128, resource: &str, policy: &str) -> Result<(), ApiError> {
        let policy = PutResourcePolicy { resource: arn(resource), policy: policy.to_owned() };
        self.gateway.put_resource_policy(&call(request), policy).await
    }

    async fn policy(&self, resource: &str) -> Result<String, ApiError> {
        self.gateway.get_resource_policy(&call(0), GetResourcePolicy { resource: arn(resource) }).await
    }

    async fn delete_policy(&self, request: u128, resource: &str) -> Result<(), ApiError> {
        self.gateway.delete_resource_policy(&call(request), DeleteResourcePolicy { resource: arn(resource) }).await
    }

    async fn consumer(&self) -> String {
        let summary = DescribeStreamSummary { stream: named("orders") };
        let stream = self.gateway.describe_stream_summary(&call(0), summary).await.expect("a stream").arn;
        let request =
            RegisterStreamConsumer { stream, name: ConsumerName::new("audit").expect("valid"), tags: Tags::new() };
        self.gateway.register_stream_consumer(&call(900), request).await.expect("a new name").arn.to_string()
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_is_returned_verbatim_until_it_is_deleted() {
    let harness = Harness::new();
    harness.create("orders").await;
    let consumer = harness.consumer().await;
    let (own, other) = (policy(STREAM, "kinesis:PutRecord"), policy(&consumer, "kinesis:SubscribeToShard"));
    for resource in [STREAM, &consumer] {
        assert_eq!(harness.policy(resource).await.as_deref(), Ok("{}"));
        let absent = messages::no_resource_policy(resource);
        assert_eq!(harness.delete_policy(1, resource).await, Err(absent));
    }
    harness.put(2, STREAM, &own).await.expect("a policy");
    harness.put(3, &consumer, &other).await.expect("a policy");
    assert_eq!((harness.policy(STREAM).await, harness.policy(&consumer).await), (Ok(own), Ok(other.clone())));
    harness.delete_policy(4, STREAM).await.expect("it has one");
    assert_eq!((harness.policy(STREAM).await.as_deref(), harness.policy(&consumer).await), (Ok("{}"), Ok(other)));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_policy_is_rejected_and_changes_nothing() {
    let harness = Harness::new();
    harness.create("orders").await;
    let good = policy(STREAM, "kinesis:PutRecord");
    harness.put(1, STREAM, &good).await.expect("a policy");
    let proposals = harness.leader.proposals();
    for (text, message) in [
        ("{not json", "Policy validation error: This policy contains invalid Json".to_owned()),
        (&*good.replace("Allow", "Maybe"), "Policy validation error: Invalid effect: Maybe".to_owned()),
        (&*good.replace("000000000042", "alice"), "Invalid principal in policy document.".to_owned()),
        (
            &*policy(STREAM, "kinesis:DeleteStream"),
            "Policy validation error: Resource policy contains invalid statement at line 1, column 41: The following action \
             names are invalid: \"kinesis:DeleteStream\""
                .to_owned(),
        ),
    ] {
        let error = harness.put(2, STREAM, text).await.expect_err(text);
        assert_eq!((error.code, &*error.message), (ErrorCode::InvalidArgument, &*message));
    }
    assert_eq!(harness.leader.proposals(), proposals);
    assert_eq!(harness.policy(STREAM).await, Ok(good));
}

#[tokio::test(start_paused = true)]
async fn policy_calls_on_missing_resources_fail_as_not_found() {
    let harness = Harness::new();
    let name = anabranch_types::StreamName::new("orders").expect("valid");
    let absent = Err(messages::stream_not_found(&name, AccountId::DEFAULT));
    assert_eq!(harness.put(1, STREAM, &policy(STREAM, "kinesis:PutRecord")).await, absent);
    assert_eq!(harness.policy(STREAM).await, Err(messages::stream_not_found(&name, AccountId::DEFAULT)));
    assert_eq!(harness.delete_policy(2, STREAM).await, absent);
    harness.create("orders").await;
    let consumer = format!("{STREAM}/consumer/audit:1");
    let error =
        harness.put(3, &consumer, &policy(&consumer, "kinesis:SubscribeToShard")).await.expect_err("not registered");
    assert_eq!(error.code, ErrorCode::ResourceNotFound);
    let channel = "arn:aws:kinesis:eu-west-1:000000000000:channel/orders";
    let error = harness.put(4, channel, &policy(channel, "kinesis:PutRecord")).await.expect_err("there are none");
    assert_eq!(error.code, ErrorCode::ResourceNotFound);
}
