//! RegisterStreamConsumer.

use crate::gateway::Gateway;
use crate::tags::change;
use crate::{convert, resolve};
use anabranch_catalog::{Consumer as CatalogConsumer, RegisterConsumer, RegisterConsumerError, RegisterTaggedConsumer};
use anabranch_service::{ApiError, Consumer, RegisterStreamConsumer, RequestContext, StreamSelector, messages};
use anabranch_types::limits::TAGS_PER_STREAM_MAX;

pub(crate) async fn register_stream_consumer(
    gateway: &Gateway,
    context: &RequestContext,
    request: RegisterStreamConsumer,
) -> Result<Consumer, ApiError> {
    let selector = StreamSelector { name: None, arn: Some(request.stream) };
    let map = resolve::latest_stream(gateway, context, &selector).await?;
    let stream = &map.stream.name;
    let account = context.account;
    change::check(context, stream, &request.tags)?;

    let consumer = RegisterConsumer {
        uid: map.stream.uid,
        name: request.name.clone(),
        now: gateway.now(),
        consumer_limit: gateway.consumers_max(context.account),
        request: context.request_id,
    };
    let tagged = RegisterTaggedConsumer { consumer, tags: request.tags };
    let outcome = if tagged.tags.is_empty() {
        gateway.propose(&tagged.consumer).await?
    } else {
        gateway.propose(&tagged).await?
    };

    let changed = outcome.map_err(|rejection| match rejection {
        RegisterConsumerError::NotBootstrapped | RegisterConsumerError::FeatureLevel { .. } => {
            messages::cluster_below_level()
        }
        RegisterConsumerError::NoStream { .. } => messages::stream_not_found(stream, account),
        RegisterConsumerError::Status { status } => convert::not_active(stream, account, status),
        RegisterConsumerError::Exists { .. } => messages::consumer_exists(&request.name, stream, account),
        RegisterConsumerError::Limit { current, limit } => messages::consumer_limit(stream, account, current, limit),
        RegisterConsumerError::TagLimit { .. } => messages::too_many_tags(stream, account, TAGS_PER_STREAM_MAX),
    })?;

    gateway.wait_for_version(changed.version).await;
    let id = changed.version;
    let created = changed.created;
    let consumer = CatalogConsumer { id, name: request.name, created, tags: tagged.tags };
    Ok(convert::consumer(context, &map, &consumer))
}
