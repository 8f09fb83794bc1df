//! SubscribeToShard: the request, and the encoding of its events.

use super::consumers::consumer_arn;
use super::get_records::{cbor, json};
use super::get_shard_iterator::{Start, start_of};
use super::output;
use super::{Call, dry_run};
use crate::encoding::Encoding;
use crate::model::Fields;
use anabranch_service::{ApiError, DryRun, RequestContext, SubscribeToShard, SubscribeToShardEvent, Subscription};
use serde::Serialize;

pub(super) async fn serve(call: Call<'_>, fields: Fields) -> Result<Box<dyn Subscription>, ApiError> {
    if dry_run::is_requested(&fields) {
        return dry_run::serve(call.service, call.context, DryRun::SubscribeToShard(read(call.context, fields)?)).await;
    }
    call.service.subscribe_to_shard(call.context, read(call.context, fields)?).await
}

fn read(context: &RequestContext, mut fields: Fields) -> Result<SubscribeToShard, ApiError> {
    let consumer = consumer_arn(&mut fields)?.expect("the model requires it");
    let shard = fields.text("ShardId").expect("the model requires it");
    let mut position = fields.fields("StartingPosition").expect("the model requires it");
    let start = Start {
        kind: position.text("Type").expect("the model requires it"),
        sequence_number: position.text("SequenceNumber"),
        timestamp: position.timestamp("Timestamp"),
    };
    let start = start_of(start, &shard, &consumer.stream.name, context.account)?;
    Ok(SubscribeToShard { consumer, shard, start })
}

/// Encodes an event as the payload of a message.
pub(crate) struct EventEncoder {
    encoding: Encoding,
    event: SubscribeToShardEvent,
}

impl EventEncoder {
    pub(crate) fn new(encoding: Encoding, event: SubscribeToShardEvent) -> Self {
        EventEncoder { encoding, event }
    }

    pub(crate) fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// The expected payload size. It is slightly too large, unless there are child shards or keys that need escaping.
    pub(crate) fn bytes(&self) -> usize {
        super::get_records::encoded_bytes(self.encoding, &self.event.records, None)
    }

    /// Appends the payload. At the end of a shard it omits the continuation, although the model requires it, because
    /// KCL detects the end that way. Source: `FanOutRecordsPublisher` in KCL.
    pub(crate) fn encode(self, payload: &mut Vec<u8>) {
        match self.encoding {
            Encoding::Json => json::encode_event(self.event, payload),
            Encoding::Cbor => cbor::encode_event(self.event, payload),
        }
    }
}

#[derive(Serialize)]
struct Exception<'a> {
    message: &'a str,
}

pub(crate) fn encode_exception(encoding: Encoding, message: &str, payload: &mut Vec<u8>) {
    payload.extend_from_slice(&output::encode(encoding, &Exception { message }));
}
