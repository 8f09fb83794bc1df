//! Resolves the consumer that a request names.

use crate::gateway::Gateway;
use anabranch_catalog::{Consumer, StreamMap};
use anabranch_service::{ApiError, ConsumerSelector, RequestContext, messages};
use anabranch_types::{ConsumerArn, ConsumerName, StreamArn};
use std::sync::Arc;

/// A consumer and its stream.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    pub map: Arc<StreamMap>,
    pub consumer: Consumer,
}

/// The two ways to name a consumer.
enum ConsumerRef<'a> {
    Arn(&'a ConsumerArn),
    Name { stream: &'a StreamArn, name: &'a ConsumerName },
}

/// Finds a consumer, and refreshes the view on a miss.
///
/// # Errors
/// `InvalidArgument` if the selector is incomplete or inconsistent. `ResourceNotFound` if there is no such consumer.
pub(crate) async fn consumer(
    gateway: &Gateway,
    context: &RequestContext,
    selector: &ConsumerSelector,
) -> Result<Found, ApiError> {
    let reference = reference(context, selector)?;
    if let Ok(found) = find_in_view(gateway, context, &reference) {
        return Ok(found);
    }
    gateway.refresh().await?;
    find_in_view(gateway, context, &reference)
}

fn reference<'a>(context: &RequestContext, selector: &'a ConsumerSelector) -> Result<ConsumerRef<'a>, ApiError> {
    let ConsumerSelector { arn, stream, name } = selector;
    let Some(arn) = arn else {
        let (Some(stream), Some(name)) = (stream, name) else { return Err(messages::no_consumer_named()) };
        return Ok(ConsumerRef::Name { stream, name });
    };
    let account = |named: &StreamArn| context.account_of(named.account);
    let same_stream = |own: &StreamArn| own.name == arn.stream.name && account(own) == account(&arn.stream);
    if !stream.as_ref().is_none_or(same_stream) {
        return Err(messages::consumer_arn_differs(arn, "StreamARN"));
    }
    if name.as_ref().is_some_and(|name| *name != arn.name) {
        return Err(messages::consumer_arn_differs(arn, "ConsumerName"));
    }
    Ok(ConsumerRef::Arn(arn))
}

fn find_in_view(gateway: &Gateway, context: &RequestContext, reference: &ConsumerRef<'_>) -> Result<Found, ApiError> {
    let (stream, name) = match reference {
        ConsumerRef::Arn(arn) => (&arn.stream, &arn.name),
        ConsumerRef::Name { stream, name } => (*stream, *name),
    };
    // An ARN of another account is never found.
    let map = (context.account_of(stream.account) == context.account).then(|| gateway.view.load());
    let map = map.and_then(|view| view.map.stream_named(context.account, &stream.name).cloned());
    let consumer = map.as_ref().and_then(|map| map.consumer(name)).cloned();

    match (reference, map, consumer) {
        (ConsumerRef::Arn(arn), Some(map), Some(consumer)) if consumer.created.as_secs() == arn.created_s => {
            Ok(Found { map, consumer })
        }
        (_, None, _) => Err(messages::stream_not_found(&stream.name, stream.account)),
        (ConsumerRef::Arn(arn), ..) => Err(messages::consumer_arn_not_found(arn)),
        (ConsumerRef::Name { .. }, Some(map), Some(consumer)) => Ok(Found { map, consumer }),
        (ConsumerRef::Name { .. }, Some(_), None) => {
            Err(messages::consumer_not_found(name, &stream.name, stream.account))
        }
    }
}
