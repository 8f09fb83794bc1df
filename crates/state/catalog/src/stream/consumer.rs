//! The registered consumers of a stream (enhanced fan-out).
//!
//! Their subscriptions are not in the catalog. The shards' leaders track them.

use crate::codec::{DecodeError, Field, Reader, RowValue, fields};
use crate::limits::RECENT_CONSUMER_CALLS_MAX;
use crate::recent::push_bounded;
use crate::stream::attachment::Attachment;
use anabranch_types::{AttachmentId, ConsumerName, MapVersion, RequestId, Tags, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A registered consumer, which is always ACTIVE. Registering the same name again creates a different consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// Unique. It is the first map version that contains it.
    pub id: MapVersion,
    /// Unique in the stream.
    pub name: ConsumerName,
    /// When it was registered. Its ARN contains the second.
    pub created: Timestamp,
    /// Its tags; at most [`anabranch_types::limits::TAGS_PER_STREAM_MAX`].
    pub tags: Tags,
}

fields!(Consumer { id, name, created, tags });

impl RowValue for Consumer {
    const WHAT: &'static str = "consumer row";
    const VERSION: u8 = 2;

    fn version(&self) -> u8 {
        if self.tags.is_empty() { 1 } else { 2 }
    }

    /// Version 1 is version 2 without the tags.
    fn write_row(&self, out: &mut Vec<u8>) {
        self.id.write(out);
        self.name.write(out);
        self.created.write(out);
        if RowValue::version(self) > 1 {
            self.tags.write(out);
        }
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if version > 1 {
            return Consumer::read(input);
        }
        let id = Field::read(input)?;
        let name = Field::read(input)?;
        let created = Field::read(input)?;
        Ok(Consumer { id, name, created, tags: Tags::new() })
    }
}

/// The result of registering, deregistering or tagging a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerChanged {
    /// The first map version that has the change.
    pub version: MapVersion,
    /// When the consumer was registered.
    pub created: Timestamp,
}

fields!(ConsumerChanged { version, created });

/// A call and its result, for deduplication (I12).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConsumerCall {
    pub request: RequestId,
    pub changed: ConsumerChanged,
}

fields!(ConsumerCall { request, changed });

/// The latest calls about a stream's consumers, oldest first. At most [`RECENT_CONSUMER_CALLS_MAX`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ConsumerCalls {
    pub recent: Vec<ConsumerCall>,
}

fields!(ConsumerCalls { recent });

/// A stream's consumers by name, its queues and channels, and their recent calls.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Consumers {
    pub by_name: BTreeMap<ConsumerName, Consumer>,
    pub attachments: BTreeMap<AttachmentId, Arc<Attachment>>,
    pub calls: ConsumerCalls,
}

impl Consumers {
    /// The keys that their policies can have.
    pub fn ids(&self) -> impl Iterator<Item = MapVersion> {
        let attachments = self.attachments.values().map(|attachment| attachment.version);
        self.by_name.values().map(|consumer| consumer.id).chain(attachments)
    }

    /// The result of `request`, if it is a recent call.
    pub fn previous_outcome(&self, request: RequestId) -> Option<ConsumerChanged> {
        self.calls.recent.iter().find(|recent| recent.request == request).map(|recent| recent.changed)
    }

    /// Records a call for deduplication.
    pub fn record(&mut self, request: RequestId, changed: ConsumerChanged) {
        let recent = &mut self.calls.recent;
        push_bounded(recent, ConsumerCall { request, changed }, RECENT_CONSUMER_CALLS_MAX);
    }
}
