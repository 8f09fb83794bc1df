//! Registers a consumer of a stream.

use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::stream::StreamMap;
use crate::stream::consumer::{Consumer, ConsumerChanged};
use crate::stream::tagging::too_many;
use anabranch_types::{ConsumerName, RequestId, StreamUid, Tags, Timestamp};

command! {
    /// Proposed for RegisterStreamConsumer. The consumer is ACTIVE at once.
    ///
    /// Registration is allowed during a reshard, because it does not involve the shards and a starting consumer should
    /// not have to wait.
    pub struct RegisterConsumer -> Result<ConsumerChanged, RegisterConsumerError> {
        pub uid: StreamUid,
        pub name: ConsumerName,
        /// The proposer's time.
        pub now: Timestamp,
        pub consumer_limit: u32,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command_errors! {
    /// Why the command was rejected. Source of the rules: AWS API reference, RegisterStreamConsumer.
    RegisterConsumerError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The name is taken.
        #[error("the stream has a consumer of this name since {created}")]
        5 => Exists {
            /// When the consumer of that name was registered.
            created: Timestamp,
        },
        /// The stream's consumer limit is reached.
        #[error("the stream has {current} consumers of {limit}")]
        6 => Limit {
            /// Consumers and queues of the stream.
            current: u32,
            limit: u32,
        },
        /// The consumer would have too many tags.
        #[error("the consumer would have {requested} tags of {limit}")]
        7 => TagLimit {
            /// The resulting number of tags.
            requested: u32,
            limit: u32,
        },
    }
}

impl RegisterConsumer {
    fn validate(&self, stream: &StreamMap) -> Result<(), RegisterConsumerError> {
        check_stream_serving(&stream.stream)?;
        if let Some(consumer) = stream.consumer(&self.name) {
            return Err(RegisterConsumerError::Exists { created: consumer.created });
        }
        let current = stream.counted_consumers();
        let limit = self.consumer_limit;
        if current >= limit { Err(RegisterConsumerError::Limit { current, limit }) } else { Ok(()) }
    }

    pub(crate) fn register(self, edit: &mut Edit<'_>, tags: Tags) -> Result<ConsumerChanged, RegisterConsumerError> {
        let uid = self.uid;
        let stream = find_stream(edit.catalog(), uid)?;
        if let Some(changed) = stream.consumer_rows().previous_outcome(self.request) {
            return Ok(changed);
        }
        self.validate(&stream)?;
        if let Some((requested, limit)) = too_many(&tags) {
            return Err(RegisterConsumerError::TagLimit { requested, limit });
        }
        let changed = ConsumerChanged { version: edit.next_version(), created: self.now };
        let consumer = Consumer { id: changed.version, name: self.name, created: changed.created, tags };
        let mut consumers = stream.consumer_rows().clone();
        consumers.by_name.insert(consumer.name.clone(), consumer);
        consumers.record(self.request, changed);
        edit.replace_stream(&stream, stream.with_consumers(consumers));
        Ok(changed)
    }
}

impl Gated for RegisterConsumer {
    fn change(self, edit: &mut Edit<'_>) -> Result<ConsumerChanged, RegisterConsumerError> {
        self.register(edit, Tags::new())
    }
}
