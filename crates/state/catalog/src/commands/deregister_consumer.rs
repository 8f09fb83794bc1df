//! Deregisters a consumer.

use crate::commands::checks::{Gated, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::stream::consumer::ConsumerChanged;
use anabranch_types::{ConsumerName, MapVersion, RequestId, StreamUid};

command! {
    /// Proposed for DeregisterStreamConsumer. The consumer is removed at once. Gateways end its subscriptions when they
    /// see that.
    pub struct DeregisterConsumer -> Result<ConsumerChanged, DeregisterConsumerError> {
        pub uid: StreamUid,
        pub name: ConsumerName,
        /// The consumer's id, which distinguishes it from others of the same name.
        pub id: MapVersion,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    DeregisterConsumerError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => NoConsumer,
    }
}

impl Gated for DeregisterConsumer {
    fn change(self, edit: &mut Edit<'_>) -> Result<ConsumerChanged, DeregisterConsumerError> {
        let DeregisterConsumer { uid, name, id, request } = self;
        let stream = find_stream(edit.catalog(), uid)?;
        let mut consumers = stream.consumer_rows().clone();
        if let Some(changed) = consumers.previous_outcome(request) {
            return Ok(changed);
        }
        let named = consumers.by_name.get(&name).filter(|consumer| consumer.id == id);
        let created = named.ok_or(DeregisterConsumerError::NoConsumer { id })?.created;
        let changed = ConsumerChanged { version: edit.next_version(), created };
        consumers.by_name.remove(&name);
        consumers.record(request, changed);
        edit.replace_stream(&stream, stream.with_consumers(consumers));
        Ok(changed)
    }
}
