//! Adds or removes tags of a consumer.

use crate::commands::checks::{Gated, check_not_deleting, find_stream};
use crate::commands::declare::{command, command_errors, encoded};
use crate::edit::Edit;
use crate::recorded::Recorded;
use crate::stream::consumer::ConsumerChanged;
use crate::stream::tagging::too_many;
use anabranch_types::{ConsumerName, MapVersion, RequestId, StreamUid, TagKey, Tags};
use std::collections::BTreeSet;

encoded! {
    pub enum TagChange {
        /// Adds tags. Existing keys are overwritten.
        1 => Add { tags: Tags },
        /// Removes tags. Unknown keys are ignored.
        2 => Remove { keys: BTreeSet<TagKey> },
    }
}

impl TagChange {
    pub(crate) fn apply_to(self, current: &mut Tags) {
        match self {
            TagChange::Add { tags } => current.extend(tags),
            TagChange::Remove { keys } => current.retain(|key, _| !keys.contains(key)),
        }
    }
}

command! {
    /// Proposed for TagResource and UntagResource with a consumer's ARN.
    pub struct TagConsumer -> Result<Recorded, TagConsumerError> {
        pub uid: StreamUid,
        pub name: ConsumerName,
        /// The consumer's id, which distinguishes it from others of the same name.
        pub id: MapVersion,
        pub change: TagChange,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    TagConsumerError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Deleting,
        5 => NoConsumer,
        /// The consumer would have too many tags.
        #[error("the consumer would have {requested} tags of {limit}")]
        6 => TagLimit {
            /// The resulting number of tags.
            requested: u32,
            limit: u32,
        },
    }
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
        change.apply_to(&mut consumer.tags);
        if let Some((requested, limit)) = too_many(&consumer.tags) {
            return Err(TagConsumerError::TagLimit { requested, limit });
        }

        let changed = ConsumerChanged { version: edit.next_version(), created: consumer.created };
        consumers.record(request, changed);
        edit.replace_stream(&stream, stream.with_consumers(consumers));
        Ok(edit.recorded())
    }
}
