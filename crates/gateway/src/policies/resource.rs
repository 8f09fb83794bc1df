//! Which resource a policy is about.

use crate::consumers::lookup;
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_api::{ApiError, ConsumerSelector, RequestContext, ResourceArn, StreamSelector, messages};
use anabranch_catalog::StreamMap;
use anabranch_types::MapVersion;
use std::sync::Arc;

/// A stream, or a consumer of it.
pub(super) struct Found {
    pub map: Arc<StreamMap>,
    /// The consumer's id; none for the stream itself.
    pub consumer: Option<MapVersion>,
}

/// The resource that the ARN names, once the leader of the catalog was asked where this node does not know it.
///
/// # Errors
/// `ResourceNotFound` when there is none such; channels and queues are not there to be found.
pub(super) async fn find(
    gateway: &Gateway,
    context: &RequestContext,
    resource: &ResourceArn,
) -> Result<Found, ApiError> {
    match resource {
        ResourceArn::Stream(arn) => {
            let selector = StreamSelector { name: None, arn: Some(arn.clone()) };
            Ok(Found { map: resolve::stream(gateway, context, &selector).await?, consumer: None })
        }
        ResourceArn::Consumer(arn) => {
            let selector = ConsumerSelector { arn: Some(arn.clone()), stream: None, name: None };
            let found = lookup::consumer(gateway, context, &selector).await?;
            Ok(Found { map: found.map, consumer: Some(found.consumer.id) })
        }
        ResourceArn::Other(arn) => Err(messages::resource_not_found(arn, context.account)),
    }
}
