//! Registers a consumer of a stream with tags.

use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::Gated;
use crate::commands::register_consumer::{RegisterConsumer, RegisterConsumerError};
use crate::edit::Edit;
use crate::stream::consumer::ConsumerChanged;
use anabranch_types::Tags;

/// Proposed for RegisterStreamConsumer with tags. Without tags the gateway uses [`RegisterConsumer`], which older nodes
/// support.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterTaggedConsumer {
    pub consumer: RegisterConsumer,
    pub tags: Tags,
}

fields!(RegisterTaggedConsumer { consumer, tags });

impl Command for RegisterTaggedConsumer {
    const KIND: CommandKind = CommandKind::RegisterTaggedConsumer;
    type Output = ConsumerChanged;
    type Error = RegisterConsumerError;
}

impl Gated for RegisterTaggedConsumer {
    fn change(self, edit: &mut Edit<'_>) -> Result<ConsumerChanged, RegisterConsumerError> {
        self.consumer.register(edit, self.tags)
    }
}
