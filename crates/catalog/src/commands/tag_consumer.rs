//! Writes tags on a consumer, or takes them off.

use crate::codec::{fields, variants};
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::{Gated, check_not_deleting, find_stream};
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::consumer::ConsumerChanged;
use crate::stream::tagging::too_many;
use anabranch_types::{ConsumerName, MapVersion, RequestId, StreamUid, TagKey, Tags};
use std::collections::BTreeSet;

/// What is to become of tags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TagChange {
    /// There are these. One whose key is there replaces it.
    Add {
        /// The new ones.
        tags: Tags,
    },
    /// Those of these keys go. Keys that are not there are passed over.
    Remove {
        /// The keys.
        keys: BTreeSet<TagKey>,
    },
}

variants!(TagChange { 1 => Add { tags }, 2 => Remove { keys } });

/// Proposed for a client's TagResource or UntagResource with the ARN of a consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagConsumer {
    /// The stream.
    pub uid: StreamUid,
    /// The consumer's name.
    pub name: ConsumerName,
    /// The consumer that is meant, and not another that had or has its name.
    pub id: MapVersion,
    /// What it gets or loses.
    pub change: TagChange,
    /// The client's call; repeated, it changes nothing (I12).
    pub request: RequestId,
}

fields!(TagConsumer { uid, name, id, change, request });

command_errors! {
    /// The consumer has the tags that it had.
    TagConsumerError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Deleting,
        5 => NoConsumer,
        /// More than a consumer can have.
        #[error("the consumer would have {requested} tags of {limit}")]
        6 => TagLimit {
            /// Tags that it would have.
            requested: u32,
            /// Tags that it may have.
            limit: u32,
        },
    }
}

impl Command for TagConsumer {
    const KIND: CommandKind = CommandKind::TagConsumer;
    type Output = Recorded;
    type Error = TagConsumerError;
}

impl Gated for TagConsumer {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, TagConsumerError> {
        let TagConsumer { uid, name, id, change, request } = self;
        let stream = find_stream(edit.catalog(), uid)?;
        let mut consumers = stream.consumer_rows().clone();
        if consumers.previous_outcome(request).is_some() {
            return Ok(edit.recorded());
        }
        check_not_deleting(&stream.stream)?;
        let named = consumers.by_name.get_mut(&name).filter(|consumer| consumer.id == id);
        let consumer = named.ok_or(TagConsumerError::NoConsumer { id })?;
        match change {
            TagChange::Add { tags } => consumer.tags.extend(tags),
            TagChange::Remove { keys } => consumer.tags.retain(|key, _| !keys.contains(key)),
        }
        if let Some((requested, limit)) = too_many(&consumer.tags) {
            return Err(TagConsumerError::TagLimit { requested, limit });
        }
        let changed = ConsumerChanged { version: edit.next_version(), created: consumer.created };
        consumers.remember(request, changed);
        edit.replace_stream(&stream, stream.with_consumers(consumers));
        Ok(edit.recorded())
    }
}
