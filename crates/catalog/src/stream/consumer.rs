//! Consumers that a stream has registered for enhanced fan-out.
//!
//! Who reads what as which consumer is not the catalog's: subscriptions live with the shards' leaders.

use crate::codec::{DecodeError, Field, Reader, RowValue, fields};
use crate::limits::RECENT_CONSUMER_CALLS_MAX;
use crate::recent::push_bounded;
use anabranch_types::{ConsumerName, MapVersion, RequestId, Tags, Timestamp};
use std::collections::BTreeMap;

/// A consumer of a stream, from its registration to its deregistration; registered again it is
/// another. It is ACTIVE all the time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// The first map version that has it: no other consumer has the same.
    pub id: MapVersion,
    /// Unique in the stream.
    pub name: ConsumerName,
    /// When it was registered; its ARN has the second.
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
        let (id, name, created) = (Field::read(input)?, Field::read(input)?, Field::read(input)?);
        Ok(Consumer { id, name, created, tags: Tags::new() })
    }
}

/// A consumer came or went.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerChanged {
    /// The first map version that has the change.
    pub version: MapVersion,
    /// When the consumer was registered.
    pub created: Timestamp,
}

fields!(ConsumerChanged { version, created });

/// The answer to a call that registered, deregistered or tagged, for when the call is repeated (I12).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConsumerCall {
    pub request: RequestId,
    pub changed: ConsumerChanged,
}

fields!(ConsumerCall { request, changed });

/// The last calls that changed a stream's consumers or their tags, oldest first; at most
/// [`RECENT_CONSUMER_CALLS_MAX`]. A stream that never had a consumer has none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ConsumerCalls {
    pub recent: Vec<ConsumerCall>,
}

fields!(ConsumerCalls { recent });

/// The consumers of a stream, by name, and what is remembered of calls.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Consumers {
    pub by_name: BTreeMap<ConsumerName, Consumer>,
    pub calls: ConsumerCalls,
}

impl Consumers {
    /// What the call was answered when it changed a consumer.
    pub fn previous_outcome(&self, request: RequestId) -> Option<ConsumerChanged> {
        self.calls.recent.iter().find(|recent| recent.request == request).map(|recent| recent.changed)
    }

    /// Remembers the answer, in place of the oldest when there are many.
    pub fn remember(&mut self, request: RequestId, changed: ConsumerChanged) {
        let recent = &mut self.calls.recent;
        push_bounded(recent, ConsumerCall { request, changed }, RECENT_CONSUMER_CALLS_MAX);
    }
}
