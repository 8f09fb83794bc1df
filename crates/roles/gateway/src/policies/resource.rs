//! Resolves the resource of a policy operation.

use crate::consumers::lookup;
use crate::gateway::Gateway;
use crate::{attachments, resolve};
use anabranch_catalog::StreamMap;
use anabranch_service::{ApiError, ConsumerSelector, RequestContext, ResourceArn, StreamSelector, messages};
use anabranch_types::MapVersion;
use std::sync::Arc;

/// A stream, or one of its consumers, queues and channels.
pub(super) struct Found {
    pub map: Arc<StreamMap>,
    /// A consumer's id, an attachment's version, or `None` for the stream itself.
    pub consumer: Option<MapVersion>,
}

/// Finds the resource, and refreshes the view on a miss.
///
/// # Errors
/// `ResourceNotFound` if it does not exist.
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
        ResourceArn::Attachment(arn) => {
            let (map, attachment) = attachments::find(gateway, context, arn).await?;
            Ok(Found { map, consumer: Some(attachment.version) })
        }
        ResourceArn::Other(arn) => Err(messages::resource_not_found(arn, context.account)),
    }
}
