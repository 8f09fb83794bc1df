//! The operations that manage registered consumers.

use super::input::{page_size, stream_arn};
use super::{Call, output, tags};
use crate::model::Fields;
use anabranch_service::{
    ApiError, Consumer, ConsumerPage, ConsumerSelector, DeregisterStreamConsumer, DescribeStreamConsumer,
    ListStreamConsumers, RegisterStreamConsumer, messages,
};
use anabranch_types::{ConsumerArn, ConsumerName, StreamArn, Timestamp, limits};
use bytes::Bytes;
use serde::Serialize;

pub(super) async fn register_stream_consumer(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let name = fields.text("ConsumerName").expect("the model requires it");
    let stream = required_stream(&mut fields)?;
    let request = RegisterStreamConsumer { stream, name: consumer_name(&name), tags: tags::read(&mut fields) };
    let consumer = call.service.register_stream_consumer(call.context, request).await?;
    Ok(call.encode(&Registered { consumer: consumer.into() }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Registered {
    consumer: WireConsumer,
}

pub(super) async fn deregister_stream_consumer(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = DeregisterStreamConsumer { consumer: selector(&mut fields)? };
    call.service.deregister_stream_consumer(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn describe_stream_consumer(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = DescribeStreamConsumer { consumer: selector(&mut fields)? };
    let consumer = call.service.describe_stream_consumer(call.context, request).await?;
    let stream_arn = consumer.arn.stream.clone();
    let consumer_description = Description { consumer: consumer.into(), stream_arn };
    Ok(call.encode(&Described { consumer_description }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Described {
    consumer_description: Description,
}

#[derive(Serialize)]
struct Description {
    #[serde(flatten)]
    consumer: WireConsumer,
    #[serde(rename = "StreamARN", serialize_with = "output::text")]
    stream_arn: StreamArn,
}

pub(super) async fn list_stream_consumers(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let stream = required_stream(&mut fields)?;
    let max_results = page_size(&mut fields, "MaxResults", limits::LIST_STREAM_CONSUMERS_DEFAULT);
    let created = fields.timestamp("StreamCreationTimestamp");
    let page = match fields.text("NextToken") {
        Some(_) if created.is_some() => return Err(messages::token_together_with("StreamCreationTimestamp")),
        Some(token) => ConsumerPage::Next { token },
        None => ConsumerPage::First { created },
    };
    let request = ListStreamConsumers { stream, page, max_results };
    let page = call.service.list_stream_consumers(call.context, request).await?;
    let consumers = page.consumers.into_iter().map(WireConsumer::from).collect();
    Ok(call.encode(&Page { consumers, next_token: page.next_token }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    consumers: Vec<WireConsumer>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

/// Takes `ConsumerARN`, `StreamARN` and `ConsumerName` of an operation that needs some of them.
fn selector(fields: &mut Fields) -> Result<ConsumerSelector, ApiError> {
    Ok(ConsumerSelector {
        arn: consumer_arn(fields)?,
        stream: stream_arn(fields)?,
        name: fields.text("ConsumerName").map(|name| consumer_name(&name)),
    })
}

pub(super) fn consumer_arn(fields: &mut Fields) -> Result<Option<ConsumerArn>, ApiError> {
    let parse = |arn: String| ConsumerArn::parse(&arn).map_err(|_| messages::invalid_consumer_arn());
    fields.text("ConsumerARN").map(parse).transpose()
}

/// Takes `StreamARN` of an operation whose model requires it.
pub(super) fn required_stream(fields: &mut Fields) -> Result<StreamArn, ApiError> {
    Ok(stream_arn(fields)?.expect("the model requires it"))
}

/// Converts a name that has passed the constraint check.
pub(super) fn consumer_name(checked: &str) -> ConsumerName {
    ConsumerName::new(checked).expect("the model's constraints on names match the type's")
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireConsumer {
    #[serde(serialize_with = "output::text")]
    consumer_name: ConsumerName,
    #[serde(rename = "ConsumerARN", serialize_with = "output::text")]
    consumer_arn: ConsumerArn,
    consumer_status: &'static str,
    #[serde(serialize_with = "output::timestamp")]
    consumer_creation_timestamp: Timestamp,
}

impl From<Consumer> for WireConsumer {
    fn from(consumer: Consumer) -> Self {
        WireConsumer {
            consumer_name: consumer.arn.name.clone(),
            consumer_arn: consumer.arn,
            consumer_status: consumer.status.as_str(),
            consumer_creation_timestamp: consumer.created,
        }
    }
}
