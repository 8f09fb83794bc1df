//! Consumers.

use super::{NAME_RULE, stream_arn_in, time_out};
use crate::errors::CallError;
use anabranch_proto::v1 as proto;
use anabranch_service::{Consumer, ConsumerSelector, RequestContext, messages};
use anabranch_types::{ConsumerArn, ConsumerName};
use proto::consumer_ref::By;

pub(crate) fn consumer_name_in(name: &str, field: &str) -> Result<ConsumerName, CallError> {
    ConsumerName::new(name).map_err(|_| CallError::field(field, NAME_RULE))
}

pub(crate) fn consumer_arn_in(arn: &str, field: &str) -> Result<ConsumerArn, CallError> {
    ConsumerArn::parse(arn).map_err(|_| CallError::about(field, messages::invalid_consumer_arn()))
}

pub(crate) fn consumer_in(
    consumer: Option<proto::ConsumerRef>,
    context: &RequestContext,
) -> Result<ConsumerSelector, CallError> {
    match consumer.and_then(|consumer| consumer.by) {
        Some(By::Arn(arn)) => {
            Ok(ConsumerSelector { arn: Some(consumer_arn_in(&arn, "consumer.arn")?), stream: None, name: None })
        }
        Some(By::InStream(named)) => {
            let stream = stream_arn_in(named.stream, context).map_err(|error| error.within("consumer.in_stream"))?;
            let name = consumer_name_in(&named.name, "consumer.in_stream.name")?;
            Ok(ConsumerSelector { arn: None, stream: Some(stream), name: Some(name) })
        }
        None => Err(CallError::field("consumer", "must name a consumer, by arn or in_stream")),
    }
}

pub(crate) fn consumer_out(consumer: Consumer) -> proto::Consumer {
    proto::Consumer {
        name: consumer.arn.name.to_string(),
        arn: consumer.arn.to_string(),
        created: time_out(consumer.created),
    }
}
