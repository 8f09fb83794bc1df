//! Builds the responses. Queues and channels have the same members under different names, which derived serializers
//! cannot share. A JSON value alone cannot hold a timestamp for CBOR.

use crate::kinesis::output;
use anabranch_service::Attached;
use anabranch_types::{AttachmentKind, Timestamp};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// A structure of a response.
#[derive(Default, Serialize)]
#[serde(transparent)]
pub(super) struct Members(BTreeMap<String, Member>);

#[derive(Serialize)]
#[serde(untagged)]
enum Member {
    Value(Value),
    Time(#[serde(serialize_with = "output::timestamp")] Timestamp),
    Structure(Members),
    List(Vec<Members>),
}

impl Members {
    /// The members that every description and summary has.
    pub fn identity<S>(attached: &Attached<S>, status: &str) -> Self {
        let (kind, id) = match attached.arn.kind {
            AttachmentKind::Queue => ("Queue", None),
            AttachmentKind::Channel => ("Channel", Some(attached.arn.id.to_string())),
        };
        Members::default()
            .value(&format!("{kind}Name"), attached.name.as_str())
            .value(&format!("{kind}ARN"), attached.arn.to_string())
            .value(&format!("{kind}Status"), status)
            .time(&format!("{kind}CreationTimestamp"), attached.created)
            .value("ChannelId", id)
    }

    /// The members that identify its stream.
    pub fn stream<S>(attached: &Attached<S>) -> Self {
        let arn = Members::default().value("StreamARN", attached.stream.to_string());
        arn.time("StreamCreationTimestamp", attached.stream_created)
    }

    /// Omits the member if `value` is `None`.
    pub fn value(self, name: &str, value: impl Into<Value>) -> Self {
        match value.into() {
            Value::Null => self,
            value => self.with(name, Member::Value(value)),
        }
    }

    pub fn time(self, name: &str, time: Timestamp) -> Self {
        self.with(name, Member::Time(time))
    }

    pub fn structure(self, name: &str, members: Members) -> Self {
        self.with(name, Member::Structure(members))
    }

    pub fn list(self, name: &str, entries: Vec<Members>) -> Self {
        self.with(name, Member::List(entries))
    }

    fn with(mut self, name: &str, member: Member) -> Self {
        self.0.insert(name.to_owned(), member);
        self
    }
}
