//! Operations on resource policies.

mod resource;

use crate::gateway::Gateway;
use anabranch_catalog::{RemovePolicy, RemovePolicyError, SetPolicy, SetPolicyError};
use anabranch_policy::{CHANNEL_ACTIONS, CONSUMER_ACTIONS, InvalidPolicy, Policy, QUEUE_ACTIONS, STREAM_ACTIONS};
use anabranch_service::{
    ApiError, DeleteResourcePolicy, GetResourcePolicy, PutResourcePolicy, RequestContext, ResourceArn, StreamStatus,
    messages,
};
use anabranch_types::{AttachmentKind, without_bom};

/// AWS's response for a resource without a policy. Source: recorded responses.
const NO_POLICY: &str = "{}";

pub(crate) async fn get_resource_policy(
    gateway: &Gateway,
    context: &RequestContext,
    request: GetResourcePolicy,
) -> Result<String, ApiError> {
    let found = resource::find(gateway, context, &request.resource).await?;
    Ok(found.map.policy(found.consumer).map_or_else(|| NO_POLICY.to_owned(), |policy| policy.text.clone()))
}

/// Like AWS, validates the policy before it looks up the resource.
pub(crate) async fn put_resource_policy(
    gateway: &Gateway,
    context: &RequestContext,
    request: PutResourcePolicy,
) -> Result<(), ApiError> {
    check(context, &request)?;
    gateway.refresh().await?;
    let found = resource::find(gateway, context, &request.resource).await?;
    let stream = &found.map.stream;
    let account = context.account;
    // Many clients of GetResourcePolicy cannot parse a byte order mark.
    let text = without_bom(&request.policy).to_owned();
    let command = SetPolicy { uid: stream.uid, consumer: found.consumer, text, request: context.request_id };
    let outcome = gateway.propose(&command).await?;

    let recorded = outcome.map_err(|rejection| match rejection {
        SetPolicyError::NotBootstrapped | SetPolicyError::FeatureLevel { .. } => messages::cluster_below_level(),
        SetPolicyError::NoStream { .. } => messages::stream_not_found(&stream.name, account),
        SetPolicyError::Deleting { .. } => {
            messages::stream_not_active(&stream.name, account, StreamStatus::Deleting.as_str())
        }
        SetPolicyError::NoConsumer { .. } => match &request.resource {
            ResourceArn::Consumer(arn) => messages::consumer_arn_not_found(arn),
            ResourceArn::Attachment(arn) => messages::attachment_not_found(arn.kind, arn),
            ResourceArn::Stream(_) | ResourceArn::Other(_) => messages::stream_not_found(&stream.name, account),
        },
        SetPolicyError::Size { .. } => messages::invalid_policy(InvalidPolicy::Size),
    })?;

    gateway.wait_for_version(recorded.version).await;
    Ok(())
}

fn check(context: &RequestContext, request: &PutResourcePolicy) -> Result<(), ApiError> {
    let (arn, actions) = match &request.resource {
        ResourceArn::Stream(arn) => (arn.to_string(), STREAM_ACTIONS),
        ResourceArn::Consumer(arn) => (arn.to_string(), CONSUMER_ACTIONS),
        ResourceArn::Attachment(arn) if arn.kind == AttachmentKind::Queue => (arn.to_string(), QUEUE_ACTIONS),
        ResourceArn::Attachment(arn) => (arn.to_string(), CHANNEL_ACTIONS),
        ResourceArn::Other(arn) => return Err(messages::resource_not_found(arn, context.account)),
    };
    match Policy::validate_resource(&request.policy, &arn, actions) {
        Ok(_) => Ok(()),
        Err(InvalidPolicy::Principal) => Err(messages::invalid_policy_principal()),
        Err(invalid) => Err(messages::invalid_policy(invalid)),
    }
}

pub(crate) async fn delete_resource_policy(
    gateway: &Gateway,
    context: &RequestContext,
    request: DeleteResourcePolicy,
) -> Result<(), ApiError> {
    gateway.refresh().await?;
    let found = resource::find(gateway, context, &request.resource).await?;
    let stream = &found.map.stream;
    let account = context.account;

    let command = RemovePolicy { uid: stream.uid, consumer: found.consumer, request: context.request_id };
    let outcome = gateway.propose(&command).await?;
    let recorded = outcome.map_err(|rejection| match rejection {
        RemovePolicyError::NotBootstrapped | RemovePolicyError::FeatureLevel { .. } => messages::cluster_below_level(),
        RemovePolicyError::NoStream { .. } => messages::stream_not_found(&stream.name, account),
        RemovePolicyError::Deleting { .. } => {
            messages::stream_not_active(&stream.name, account, StreamStatus::Deleting.as_str())
        }
        RemovePolicyError::NoPolicy { .. } => match &request.resource {
            ResourceArn::Stream(arn) => messages::no_resource_policy(arn),
            ResourceArn::Consumer(arn) => messages::no_resource_policy(arn),
            ResourceArn::Attachment(arn) => messages::no_resource_policy(arn),
            ResourceArn::Other(arn) => messages::no_resource_policy(arn),
        },
    })?;

    gateway.wait_for_version(recorded.version).await;
    Ok(())
}
