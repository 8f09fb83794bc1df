//! SubscribeToShard: streams the events of a consumer's subscription.
//!
//! The next event is fetched only once the previous one has been queued, so a client that does not read stalls only
//! its own subscription.

use crate::call::Call;
use crate::errors::CallError;
use crate::streaming::{BUFFERED_MESSAGES_MAX, while_open};
use crate::wire;
use anabranch_api::{SubscribeToShard, SubscribeToShardEvent, Subscription};
use anabranch_proto::latest::{SubscribeToShardRequest, SubscribeToShardResponse};
use anabranch_runtime::Turn;
use prost::Message;
use tokio::sync::mpsc;
use tonic::Status;

/// Starts the consumer's subscription to the shard.
///
/// # Errors
/// Backend errors and invalid fields.
pub(crate) async fn begin(call: &Call, request: SubscribeToShardRequest) -> Result<Box<dyn Subscription>, CallError> {
    let consumer = wire::consumer_arn_in(&request.consumer_arn, "consumer_arn")?;
    let start = wire::position_in(request.position)?;
    let input = SubscribeToShard { consumer, shard: request.shard_id, start };
    Ok(call.service.subscribe_to_shard(&call.context(), input).await?)
}

/// Sends events until the subscription ends. Dropping the future stops it.
///
/// # Errors
/// The final status after a backend error, a drain or the client's deadline.
pub(crate) async fn run(
    call: Call,
    mut subscription: Box<dyn Subscription>,
    messages: mpsc::Sender<(SubscribeToShardResponse, Option<Turn>)>,
) -> Result<(), Status> {
    call.bytes.set_holder(subscription.holder());
    loop {
        let next = while_open(&call, &messages, subscription.next_event()).await?;
        let Some(next) = next else { return Ok(()) };
        let Some(mut event) = next.map_err(|error| CallError::from(error).to_status())? else { return Ok(()) };
        let turn = event.turn.take();
        let message = message(event);
        // Assume that the buffered messages are as large as this one.
        let _wait = call.bytes.wait_for_client(message.encoded_len().saturating_mul(1 + BUFFERED_MESSAGES_MAX));
        let sent = async { messages.send((message, turn)).await.is_ok() };
        if while_open(&call, &messages, sent).await? != Some(true) {
            return Ok(());
        }
    }
}

fn message(event: SubscribeToShardEvent) -> SubscribeToShardResponse {
    SubscribeToShardResponse {
        records: event.records.into_iter().map(wire::record_out).collect(),
        continuation_sequence_number: event.continuation.map(|number| number.to_string()),
        millis_behind_latest: event.millis_behind_latest,
        child_shards: event.child_shards.into_iter().map(wire::child_out).collect(),
    }
}
