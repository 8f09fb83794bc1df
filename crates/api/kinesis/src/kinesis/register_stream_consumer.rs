//! RegisterStreamConsumer.

use super::Operation;
use super::consumer::{WireConsumer, consumer_name, required_stream};
use super::input::checked;
use super::output;
use super::tags;
use crate::encoding::Encoded;
use anabranch_api::{ApiError, Kinesis, RegisterStreamConsumer, RequestContext};
use bytes::Bytes;
use serde::Serialize;

pub(super) async fn serve(service: &dyn Kinesis, context: &RequestContext, body: &Encoded) -> Result<Bytes, ApiError> {
    let consumer = service.register_stream_consumer(context, read(body)?).await?;
    Ok(output::encode(body.encoding, &Output { consumer: consumer.into() }))
}

fn read(body: &Encoded) -> Result<RegisterStreamConsumer, ApiError> {
    let mut fields = checked(Operation::RegisterStreamConsumer, body)?;
    let name = fields.text("ConsumerName").expect("the model requires it");
    let (stream, tags) = (required_stream(&mut fields)?, tags::read(&mut fields));
    Ok(RegisterStreamConsumer { stream, name: consumer_name(&name), tags })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    consumer: WireConsumer,
}
