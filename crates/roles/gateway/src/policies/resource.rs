//! Resolves the resource of a policy operation.

use crate::consumers::lookup;
use crate::gateway::Gateway;
use crate::resolve;
use anabranch_api::{ApiError, ConsumerSelector, RequestContext, ResourceArn, StreamSelector, messages};
use anabranch_catalog::StreamMap;
use anabranch_types::MapVersion;
use std::sync::Arc;

/// A stream or one of its consumers.
pub(super) struct Found {
    pub map: Arc<StreamMap>,
    /// The consumer's id, or `None` for the stream itself.
    pub consumer: Option<MapVersion>,
}

/// Finds the resource, and refreshes the view on a miss.
///
/// # Errors
/// `ResourceNotFound` if it does not exist. Channels and queues never do.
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
