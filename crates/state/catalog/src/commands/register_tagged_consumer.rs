//! Registers a consumer of a stream with tags.

use crate::commands::checks::Gated;
use crate::commands::declare::command;
use crate::commands::register_consumer::{RegisterConsumer, RegisterConsumerError};
use crate::edit::Edit;
use crate::stream::consumer::ConsumerChanged;
use anabranch_types::Tags;

command! {
    /// Proposed for RegisterStreamConsumer with tags. Without tags the gateway uses [`RegisterConsumer`], which older
    /// nodes support.
    pub struct RegisterTaggedConsumer -> Result<ConsumerChanged, RegisterConsumerError> {
        pub consumer: RegisterConsumer,
        pub tags: Tags,
    }
}

impl Gated for RegisterTaggedConsumer {
    fn change(self, edit: &mut Edit<'_>) -> Result<ConsumerChanged, RegisterConsumerError> {
        self.consumer.register(edit, self.tags)
    }
}
