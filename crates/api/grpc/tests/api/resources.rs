//! Tags and policies: the backend calls and the responses.

use crate::fake::{ARN, CONSUMER};
use crate::harness::{Harness, details};
use anabranch_proto::v1::resource_ref::By;
use anabranch_proto::v1::*;
use anabranch_service::ResourceArn;
use tonic::Code;

fn named(name: &str) -> Option<ResourceRef> {
    Some(ResourceRef { by: Some(By::StreamName(name.to_owned())) })
}

fn of_arn(arn: &str) -> Option<ResourceRef> {
    Some(ResourceRef { by: Some(By::Arn(arn.to_owned())) })
}

fn tag(key: &str, value: &str) -> Tag {
    Tag { key: key.to_owned(), value: value.to_owned() }
}

#[tokio::test(start_paused = true)]
async fn streams_are_tagged_by_name_and_by_arn() {
    let harness = Harness::open();
    let mut client = harness.resources().await;
    let request = TagResourceRequest { resource: of_arn(ARN), tags: vec![tag("team", "billing")] };
    client.tag_resource(request).await.expect("tagged");
    let request = UntagResourceRequest { resource: of_arn(ARN), tag_keys: vec!["team".to_owned()] };
    client.untag_resource(request).await.expect("untagged");
    // An anonymous caller gets the default region in its ARNs.
    let request = ListTagsForResourceRequest { resource: named("orders") };
    let tags = client.list_tags_for_resource(request).await.expect("listed").into_inner().tags;
    assert_eq!(tags, [tag("stage", ""), tag("team", "billing")]);
    let resource = |arn: &str| format!("resource: {:?}", ResourceArn::parse(arn).expect("an arn"));
    let own = resource("arn:aws:kinesis:us-east-1:000000000042:stream/orders");
    assert_eq!(
        harness.fake.seen(),
        [
            format!("TagResource {{ {}, tags: {{TagKey(\"team\"): TagValue(\"billing\")}} }}", resource(ARN)),
            format!("UntagResource {{ {}, keys: {{TagKey(\"team\")}} }}", resource(ARN)),
            format!("ListTagsForResource {{ {own} }}"),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn policies_are_put_on_consumers_as_on_streams() {
    let harness = Harness::open();
    let mut client = harness.resources().await;
    let request = PutResourcePolicyRequest { resource: of_arn(CONSUMER), policy: "{ }".to_owned() };
    client.put_resource_policy(request).await.expect("put");
    let request = GetResourcePolicyRequest { resource: of_arn(CONSUMER) };
    assert_eq!(client.get_resource_policy(request).await.expect("read").into_inner().policy, "{}");
    let request = DeleteResourcePolicyRequest { resource: of_arn(CONSUMER) };
    client.delete_resource_policy(request).await.expect("deleted");
    let resource = format!("resource: {:?}", ResourceArn::parse(CONSUMER).expect("an arn"));
    assert_eq!(
        harness.fake.seen(),
        [
            format!("PutResourcePolicy {{ {resource}, policy: \"{{ }}\" }}"),
            format!("GetResourcePolicy {{ {resource} }}"),
            format!("DeleteResourcePolicy {{ {resource} }}"),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn resources_and_tags_that_break_a_rule_are_named() {
    let harness = Harness::open();
    let mut client = harness.resources().await;
    let mut rejected = Vec::new();
    for (resource, tags) in [
        (None, vec![tag("a", "")]),
        (named("a b"), vec![tag("a", "")]),
        (of_arn("arn:aws:s3:::orders"), vec![tag("a", "")]),
        (named("orders"), Vec::new()),
        (named("orders"), vec![tag("a", ""); 201]),
        (named("orders"), vec![tag("a", ""), tag("b", &"x".repeat(257))]),
    ] {
        rejected.push(client.tag_resource(TagResourceRequest { resource, tags }).await.expect_err("rejected"));
    }
    for tag_keys in [Vec::new(), vec!["a".to_owned(); 51], vec!["a".to_owned(), String::new()]] {
        let request = UntagResourceRequest { resource: named("orders"), tag_keys };
        rejected.push(client.untag_resource(request).await.expect_err("rejected"));
    }
    assert!(rejected.iter().all(|status| status.code() == Code::InvalidArgument), "{rejected:?}");
    let fields: Vec<_> = rejected.iter().map(|status| details(status).field).collect();
    let expected = [
        "resource",
        "resource.stream_name",
        "resource.arn",
        "tags",
        "tags",
        "tags[1].value",
        "tag_keys",
        "tag_keys",
        "tag_keys[1]",
    ];
    assert_eq!(fields, expected);
    assert_eq!(harness.fake.seen(), Vec::<String>::new(), "the backend is not called");
}
