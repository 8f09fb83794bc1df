//! Parses and encodes consumers.

use super::input::stream_arn;
use super::output;
use crate::model::Fields;
use anabranch_api::{ApiError, Consumer, ConsumerSelector, messages};
use anabranch_types::{ConsumerArn, ConsumerName, StreamArn, Timestamp};
use serde::Serialize;

/// Takes `ConsumerARN`, `StreamARN` and `ConsumerName` of an operation that needs some of them.
pub(super) fn selector(fields: &mut Fields) -> Result<ConsumerSelector, ApiError> {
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
pub(super) struct WireConsumer {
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
