//! The definitions of a stream's queues and channels. Their progress is not in the catalog.

use crate::cluster::token_key::TokenSecret;
use crate::codec::{fields, variants};
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use crate::stream::StreamMap;
use anabranch_types::{
    AttachmentId, AttachmentKind, ChannelCompression, ChannelLogging, ChannelSettings, ConsumerName, Counter,
    MapVersion, QueuePosition, QueueSettings, RecordFormat, S3Bucket, ShardId, StorageClass, StreamUid, Tags,
    Timestamp,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A queue or a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    pub id: AttachmentId,
    /// The first map version that contained it. Like a consumer's id, it is the key of its policy.
    pub version: MapVersion,
    /// Unique for its kind and account, unless a restore of chosen streams brought a second one.
    pub name: ConsumerName,
    /// By the clock of the gateway that created it.
    pub created: Timestamp,
    pub tags: Tags,
    pub settings: AttachmentSettings,
    /// Where it starts in each shard, so that no clock decides which records it has. See [`Attachment::start_in`].
    pub starts: BTreeMap<ShardId, Counter>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttachmentSettings {
    Queue {
        settings: QueueSettings,
        /// Encrypts receipt handles, which outlive the token keys. Only a restore replaces it.
        secret: TokenSecret,
    },
    Channel {
        settings: Box<ChannelSettings>,
    },
}

fields!(Attachment { id, version, name, created, tags, settings, starts });
variants!(AttachmentSettings { 1 => Queue { settings, secret }, 2 => Channel { settings } });
fields!(QueueSettings { position, start, visibility_timeout, max_receive_count });
variants!(QueuePosition { 1 => Latest {}, 2 => TrimHorizon {}, 3 => AtTimestamp {} });
fields!(ChannelSettings {
    role_arn,
    format,
    freshness,
    bucket,
    key_template,
    storage_class,
    compression,
    dead_letter_bucket,
    dead_letter_prefix,
    kms_key,
    logging
});
fields!(S3Bucket { name, owner });
fields!(ChannelLogging { enabled, group, stream });
variants!(RecordFormat { 1 => ByteArray {}, 2 => String {}, 3 => Json {} });
variants!(StorageClass { 1 => Standard {}, 2 => IntelligentTiering {}, 3 => GlacierIr {} });
variants!(ChannelCompression { 1 => None {}, 2 => Gzip {}, 3 => Zstd {} });

impl AttachmentSettings {
    pub fn kind(&self) -> AttachmentKind {
        match self {
            AttachmentSettings::Queue { .. } => AttachmentKind::Queue,
            AttachmentSettings::Channel { .. } => AttachmentKind::Channel,
        }
    }
}

impl Attachment {
    pub fn kind(&self) -> AttachmentKind {
        self.settings.kind()
    }

    /// The lowest counter that it delivers from `shard`. It has all records of a shard that was created after it.
    pub fn start_in(&self, shard: ShardId) -> Counter {
        self.starts.get(&shard).copied().unwrap_or(Counter::ZERO)
    }

    pub fn queue(&self) -> Option<&QueueSettings> {
        if let AttachmentSettings::Queue { settings, .. } = &self.settings { Some(settings) } else { None }
    }

    /// The key of a queue's receipt handles.
    pub fn secret(&self) -> Option<&TokenSecret> {
        if let AttachmentSettings::Queue { secret, .. } = &self.settings { Some(secret) } else { None }
    }

    pub fn channel(&self) -> Option<&ChannelSettings> {
        if let AttachmentSettings::Channel { settings } = &self.settings { Some(settings) } else { None }
    }
}

impl StreamMap {
    pub fn attachment(&self, id: AttachmentId) -> Option<&Arc<Attachment>> {
        self.consumers.attachments.get(&id)
    }

    /// Its queues and channels, by id.
    pub fn all_attachments(&self) -> impl Iterator<Item = &Arc<Attachment>> {
        self.consumers.attachments.values()
    }

    pub fn attachments(&self, kind: AttachmentKind) -> impl Iterator<Item = &Arc<Attachment>> {
        self.all_attachments().filter(move |attachment| attachment.kind() == kind)
    }

    pub fn attachment_count(&self, kind: AttachmentKind) -> u32 {
        u32::try_from(self.attachments(kind).count()).expect("the limit has 32 bits")
    }

    /// Registered consumers and queues share one limit. Source: AWS API reference, CreateQueue.
    pub(crate) fn counted_consumers(&self) -> u32 {
        self.consumer_count() + self.attachment_count(AttachmentKind::Queue)
    }
}

impl ShardMap {
    /// Finds a queue or channel of any account.
    pub fn attachment(&self, id: AttachmentId) -> Option<(&Arc<StreamMap>, &Arc<Attachment>)> {
        self.indexed(self.streams.attached(id).next().filter(|(found, _)| *found == id)?)
    }

    /// The queues or the channels of all accounts, by id.
    pub fn attachments(&self, kind: AttachmentKind) -> impl Iterator<Item = (&Arc<StreamMap>, &Arc<Attachment>)> {
        let all = self.streams.attached(AttachmentId(0)).filter_map(|entry| self.indexed(entry));
        all.filter(move |(_, attachment)| attachment.kind() == kind)
    }

    /// Whether no stream with a queue or channel has changed since `earlier`. It can be false without such a change.
    pub fn shares_attachments_of(&self, earlier: &ShardMap) -> bool {
        self.streams.shares_attachments_of(&earlier.streams)
    }

    fn indexed(&self, (id, uid): (AttachmentId, StreamUid)) -> Option<(&Arc<StreamMap>, &Arc<Attachment>)> {
        let stream = self.stream(uid)?;
        Some((stream, stream.attachment(id)?))
    }

    pub(crate) fn attachment_rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.streams().flat_map(|stream| {
            let uid = stream.stream.uid;
            stream.all_attachments().map(move |row| (RowKey::Attachment(uid, row.id).encode(), encode_value(&**row)))
        })
    }
}
