//! The catalog's storage layout. Facts that change independently have separate rows, so a small change to a stream of
//! 10,000 shards rewrites only one or two.
//!
//! A key is a kind byte followed by an identity, and sorts in catalog order. A value is a layout version followed by
//! the fields.

pub(crate) mod load;

use crate::account::Account;
use crate::cluster::token_key::TokenKeys;
use crate::cluster::{Cluster, Counters};
use crate::codec::{DecodeError, Field, Reader, RowValue, fields};
use crate::erasure::Erasure;
use crate::group_changes::GroupChanges;
use crate::stream::attachment::Attachment;
use crate::stream::consumer::ConsumerCalls;
use crate::stream::deleted::DeletedStream;
use crate::stream::encryption::EncryptionSetting;
use crate::stream::monitoring::Monitoring;
use crate::stream::policy::PolicyRow;
use crate::stream::reshard::Round;
use crate::stream::shard::Shard;
use crate::stream::tagging::Tagging;
use crate::tier::{TierFolder, TierSettings};
use anabranch_types::{
    AccountId, AttachmentId, ConsumerName, DataKeyId, GroupId, MapVersion, NodeId, ShardId, StreamName, StreamUid,
    Timestamp,
};
use bytes::Bytes;
use std::collections::BTreeSet;

/// A change of one stored row. A command's mutations must be stored atomically and in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowMutation {
    /// Inserts or overwrites a row.
    Put {
        key: Bytes,
        value: Bytes,
    },
    Delete {
        key: Bytes,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RowKey {
    Cluster,
    Counters,
    TokenKeys,
    Node(NodeId),
    Group(GroupId),
    CreatedFloor(AccountId, StreamName),
    Stream(StreamUid),
    Shard(StreamUid, ShardId),
    ReshardHistory(StreamUid),
    Round(StreamUid),
    Consumer(StreamUid, ConsumerName),
    ConsumerCalls(StreamUid),
    Tagging(StreamUid),
    Capacity(StreamUid),
    Monitoring(StreamUid),
    Account(AccountId),
    /// The policy of the stream, or of one of its consumers.
    Policy(StreamUid, Option<MapVersion>),
    Encryption(StreamUid),
    DataKey(StreamUid, DataKeyId),
    CoordinationGroup,
    UnwrittenGroup,
    BusyGroups,
    DeletedStream(StreamUid),
    Restore,
    LastBackup,
    BackupInterval,
    Recovery,
    UnavailableGroups,
    PendingDrop(StreamUid),
    LimitedNodes,
    Attachment(StreamUid, AttachmentId),
    GroupChanges,
    Erasure,
    AgedGroups,
    Tier,
    TierGarbage(TierFolder),
    TierSources(StreamUid),
}

impl RowKey {
    pub fn encode(&self) -> Bytes {
        let key = match self {
            RowKey::Cluster => vec![1],
            RowKey::Counters => vec![2],
            RowKey::TokenKeys => vec![3],
            RowKey::Node(node) => key_of(4, node),
            RowKey::Group(group) => key_of(5, group),
            RowKey::CreatedFloor(account, name) => [key_of(6, account), name.as_str().into()].concat(),
            RowKey::Stream(uid) => key_of(7, uid),
            RowKey::Shard(uid, shard) => followed_by(key_of(8, uid), shard),
            RowKey::ReshardHistory(uid) => key_of(9, uid),
            RowKey::Round(uid) => key_of(10, uid),
            RowKey::Tagging(uid) => key_of(11, uid),
            RowKey::Consumer(uid, name) => [key_of(32, uid), name.as_str().into()].concat(),
            RowKey::ConsumerCalls(uid) => key_of(33, uid),
            RowKey::Policy(uid, None) => key_of(34, uid),
            RowKey::Policy(uid, Some(consumer)) => followed_by(key_of(34, uid), consumer),
            RowKey::Encryption(uid) => key_of(38, uid),
            RowKey::DataKey(uid, key) => followed_by(key_of(39, uid), key),
            RowKey::Capacity(uid) => key_of(42, uid),
            RowKey::Monitoring(uid) => key_of(47, uid),
            RowKey::Account(account) => key_of(48, account),
            RowKey::CoordinationGroup => vec![53],
            RowKey::UnwrittenGroup => vec![54],
            RowKey::DeletedStream(uid) => key_of(96, uid),
            RowKey::BusyGroups => vec![98],
            RowKey::Restore => vec![99],
            RowKey::LastBackup => vec![100],
            RowKey::Recovery => vec![101],
            RowKey::BackupInterval => vec![107],
            RowKey::UnavailableGroups => vec![110],
            RowKey::PendingDrop(uid) => key_of(111, uid),
            RowKey::LimitedNodes => vec![112],
            RowKey::Attachment(uid, id) => followed_by(key_of(115, uid), id),
            RowKey::GroupChanges => vec![120],
            RowKey::Erasure => vec![121],
            RowKey::AgedGroups => vec![122],
            RowKey::Tier => vec![130],
            RowKey::TierGarbage(folder) => key_of(131, folder),
            RowKey::TierSources(uid) => key_of(132, uid),
        };
        key.into()
    }

    pub fn decode(key: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Reader::new(key);
        let key = match u8::read(&mut input)? {
            1 => RowKey::Cluster,
            2 => RowKey::Counters,
            3 => RowKey::TokenKeys,
            4 => RowKey::Node(NodeId::read(&mut input)?),
            5 => RowKey::Group(GroupId::read(&mut input)?),
            6 => {
                let account = AccountId::read(&mut input)?;
                let name = std::str::from_utf8(input.rest()).ok().and_then(|name| StreamName::new(name).ok());
                RowKey::CreatedFloor(account, name.ok_or(DecodeError::Invalid { what: "stream name" })?)
            }
            7 => RowKey::Stream(StreamUid::read(&mut input)?),
            8 => RowKey::Shard(StreamUid::read(&mut input)?, ShardId::read(&mut input)?),
            9 => RowKey::ReshardHistory(StreamUid::read(&mut input)?),
            10 => RowKey::Round(StreamUid::read(&mut input)?),
            11 => RowKey::Tagging(StreamUid::read(&mut input)?),
            32 => {
                let uid = StreamUid::read(&mut input)?;
                let name = std::str::from_utf8(input.rest()).ok().and_then(|name| ConsumerName::new(name).ok());
                RowKey::Consumer(uid, name.ok_or(DecodeError::Invalid { what: "consumer name" })?)
            }
            33 => RowKey::ConsumerCalls(StreamUid::read(&mut input)?),
            34 => {
                let uid = StreamUid::read(&mut input)?;
                let is_streams = input.is_empty();
                RowKey::Policy(uid, if is_streams { None } else { Some(MapVersion::read(&mut input)?) })
            }
            38 => RowKey::Encryption(StreamUid::read(&mut input)?),
            39 => RowKey::DataKey(StreamUid::read(&mut input)?, DataKeyId::read(&mut input)?),
            42 => RowKey::Capacity(StreamUid::read(&mut input)?),
            47 => RowKey::Monitoring(StreamUid::read(&mut input)?),
            48 => RowKey::Account(AccountId::read(&mut input)?),
            53 => RowKey::CoordinationGroup,
            54 => RowKey::UnwrittenGroup,
            96 => RowKey::DeletedStream(StreamUid::read(&mut input)?),
            98 => RowKey::BusyGroups,
            99 => RowKey::Restore,
            100 => RowKey::LastBackup,
            101 => RowKey::Recovery,
            107 => RowKey::BackupInterval,
            110 => RowKey::UnavailableGroups,
            111 => RowKey::PendingDrop(StreamUid::read(&mut input)?),
            112 => RowKey::LimitedNodes,
            115 => RowKey::Attachment(StreamUid::read(&mut input)?, AttachmentId::read(&mut input)?),
            120 => RowKey::GroupChanges,
            121 => RowKey::Erasure,
            122 => RowKey::AgedGroups,
            130 => RowKey::Tier,
            131 => RowKey::TierGarbage(Field::read(&mut input)?),
            132 => RowKey::TierSources(StreamUid::read(&mut input)?),
            _ => return Err(DecodeError::Invalid { what: "kind of catalog row" }),
        };

        input.end()?;
        Ok(key)
    }
}

fn key_of(kind: u8, identity: &impl Field) -> Vec<u8> {
    followed_by(vec![kind], identity)
}

fn followed_by(mut key: Vec<u8>, identity: &impl Field) -> Vec<u8> {
    identity.write(&mut key);
    key
}

/// The highest creation second of deleted streams with one name. A new stream's shards must exceed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CreatedFloor {
    pub created_s: u64,
}

fields!(CreatedFloor { created_s });

/// Kinds that have version 1 only.
macro_rules! row_values {
    ($($type:ty = $what:literal;)+) => {$(
        impl RowValue for $type {
            const WHAT: &'static str = $what;
            const VERSION: u8 = 1;
        }
    )+};
}

row_values! {
    Cluster = "cluster row";
    Counters = "counters row";
    TokenKeys = "token keys row";
    CreatedFloor = "floor row";
    Shard = "shard row";
    Round = "reshard round row";
    ConsumerCalls = "consumer calls row";
    Attachment = "attachment row";
    Tagging = "tagging row";
    Monitoring = "monitoring row";
    Account = "account row";
    GroupId = "coordination group row";
    BTreeSet<GroupId> = "row of groups";
    BTreeSet<NodeId> = "row of nodes";
    PolicyRow = "policy row";
    EncryptionSetting = "encryption row";
    DeletedStream = "deleted stream row";
    GroupChanges = "group changes row";
    Erasure = "erasure row";
    TierSettings = "tier row";
    Option<Timestamp> = "tier garbage row";
    std::collections::BTreeSet<TierFolder> = "tier sources row";
    Timestamp = "last backup row";
    std::time::Duration = "backup interval row";
}

pub(crate) fn encode_value<V: RowValue>(value: &V) -> Bytes {
    let mut out = vec![value.version()];
    value.write_row(&mut out);
    out.into()
}

pub(crate) fn decode_value<V: RowValue>(bytes: &[u8]) -> Result<V, DecodeError> {
    let mut input = Reader::new(bytes);
    let version = input.version_up_to(V::WHAT, V::VERSION)?;
    let value = V::read_row(version, &mut input)?;
    input.end()?;
    if value.version() != version {
        return Err(DecodeError::Invalid { what: "row: a lower version can represent it" });
    }
    Ok(value)
}
