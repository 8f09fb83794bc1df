//! Forgets a consumer of a stream.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::stream::consumer::ConsumerChanged;
use anabranch_types::{ConsumerName, MapVersion, RequestId, StreamUid};

/// Proposed for a client's DeregisterStreamConsumer. The consumer is gone at once; its subscriptions
/// end as gateways see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeregisterConsumer {
    /// The stream.
    pub uid: StreamUid,
    /// The consumer's name.
    pub name: ConsumerName,
    /// The consumer that is meant, and not another that had or has its name.
    pub id: MapVersion,
    /// The client's call; repeated, it finds what it did (I12).
    pub request: RequestId,
}

fields!(DeregisterConsumer { uid, name, id, request });

command_errors! {
    /// Nothing was changed.
    DeregisterConsumerError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => NoConsumer,
    }
}

impl Command for DeregisterConsumer {
    const KIND: CommandKind = CommandKind::DeregisterConsumer;
    type Output = ConsumerChanged;
    type Error = DeregisterConsumerError;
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
        consumers.remember(request, changed);
        edit.replace_stream(&stream, stream.with_consumers(consumers));
        Ok(changed)
    }
}
