//! The contents of a backup's objects, in the `postcard` encoding. A changed layout needs a new format version.

use crate::error::{BackupError, unreadable};
use crate::history::History;
use crate::queues::QueueProgress;
use crate::references::{Reference, TierReferences};
use crate::salvage::Origin;
use anabranch_catalog::{Image, StreamMap};
use anabranch_cluster::{NodeError, pack, unpack};
use anabranch_coordination::Snapshot;
use anabranch_types::{ClusterId, Counter, SequenceNumber, ShardEpoch, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

pub(crate) use anabranch_storage::backup_time as time_of;

/// A backup. It exists once this is stored, and names every object that a restore needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub id: String,
    pub created: Timestamp,
    pub cluster: u128,
    pub account: String,
    /// The cluster's recovery generation. No record of the backup has a higher one.
    pub generation: u8,
    pub tables: u64,
    pub consumer_groups: u64,
    /// Holds a [`State`].
    pub state: ObjectRef,
    pub streams: Streams,
    /// What is missing or outdated, apart from the gaps. Stored after the gaps, and only in format version 2.
    #[serde(skip)]
    pub problems: Vec<String>,
}

pub(crate) type Streams = BTreeMap<StreamUid, Records>;

/// An object, and what it must contain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ObjectRef {
    pub name: String,
    /// Including its header.
    pub bytes: u64,
    pub checksum: u32,
    /// The size of its body, if that is compressed. Stored after the ages, and only in format version 4.
    #[serde(skip)]
    pub expanded_bytes: Option<u32>,
}

impl ObjectRef {
    /// The memory that its content takes.
    pub fn plain_bytes(&self) -> u64 {
        self.expanded_bytes.map_or(self.bytes, u64::from)
    }
}

/// Everything but the records. Each backup has its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// An encoded [`anabranch_catalog::Image`].
    pub accounts: Vec<u8>,
    /// The encoded image of each stream.
    pub streams: BTreeMap<StreamUid, Vec<u8>>,
    pub coordination: Snapshot,
    /// Stored after the origin.
    #[serde(skip)]
    pub queues: QueueProgress,
}

impl State {
    /// Leaves out the parts at the end that have their defaults. `created` is the time of the backup.
    pub fn encode(&self, origin: &Origin, created: Timestamp) -> Bytes {
        if !self.queues.is_empty() {
            pack(&(self, origin), &anabranch_queue::encode(&self.queues))
        } else if *origin == Origin::ordinary(created) {
            pack(self, &[])
        } else {
            pack(&(self, origin), &[])
        }
    }

    pub fn decode(body: &Bytes, created: Timestamp) -> Result<(State, Origin), NodeError> {
        let (mut state, rest) = unpack::<State>(body)?;
        let (origin, rest) = if rest.is_empty() { (Origin::ordinary(created), rest) } else { unpack(&rest)? };
        if !rest.is_empty() {
            let queues = anabranch_queue::decode(&rest);
            state.queues = queues.map_err(|error| NodeError::Corrupt { reason: error.to_string() })?;
        }
        Ok((state, origin))
    }
}

/// The records of one stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Records {
    /// In the order in which they were written, and so in the order of each shard's counters.
    pub segments: Vec<Segment>,
    /// The shards that have unexpired records in the segments or in `tier`.
    pub shards: BTreeMap<ShardId, Position>,
    /// Stored after the other fields of its object, and only in format version 2.
    #[serde(skip)]
    pub unread: Vec<Unread>,
    /// The records that the segments may lack. Stored after the gaps, and only in format version 3.
    #[serde(skip)]
    pub tier: BTreeMap<ShardId, Reference>,
    /// The stream that these records are of. Stored after the references, where older builds ignore it. `None` if one
    /// of those or a salvage has written the records.
    #[serde(skip)]
    pub history: Option<History>,
    /// The time to which the cluster had aged the records. It is earlier than the backup after a shutdown or a restore.
    /// Stored after the histories, where builds before 0.8.0 ignore it.
    #[serde(skip)]
    pub aged_to: Option<Timestamp>,
}

/// A gap: the chunks of a shard that end in `from..until`, which no replica could read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unread {
    pub stream: String,
    pub shard: ShardEpoch,
    /// Right after the shard's previous record in the backup, or zero.
    pub from: Counter,
    pub until: Counter,
}

/// A gap, as the commands print it. Its records have sequence numbers from `from` up to but excluding `until`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MissingRange {
    pub stream: String,
    pub shard_id: String,
    pub from: String,
    pub until: String,
}

/// An object with chunks of one stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Segment {
    pub object: ObjectRef,
    pub records: u64,
    /// The shard and the last counter of its first chunk. A restore that has this record has all earlier segments.
    pub first: (ShardId, Counter),
    pub last_arrival: Timestamp,
}

/// The newest record of a shard that the backup holds or refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub last: Counter,
    pub arrival: Timestamp,
    /// The shard's records that arrived earlier had expired, and are not restored.
    pub visible_from: Timestamp,
}

/// The body of `generations/NUMBER`: the cluster that took the generation, and the newest backup at that time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub cluster: u128,
    pub newest: String,
}

/// A backup, as the commands print it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Sorts by time.
    pub id: String,
    /// When it began, in RFC 3339.
    pub created: String,
    /// The id of its cluster.
    pub cluster: String,
    /// The account of its cluster.
    pub account: String,
    pub streams: u64,
    /// The number of DynamoDB tables.
    pub tables: u64,
    pub consumer_groups: u64,
    /// The number of records in its objects. Some may have expired.
    pub records: u64,
    /// The size of its objects, including those that it shares with other backups.
    pub bytes: u64,
    /// The records that could not be read from the cluster.
    pub missing: Vec<MissingRange>,
    /// What is missing or outdated, apart from those records.
    pub problems: Vec<String>,
    /// `None` if the backup is self-contained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<TierReferences>,
    /// Whether `backup salvage` has created it. Its records then end before its time. Only listings and restores set it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub salvaged: bool,
}

impl Manifest {
    pub fn is_complete(&self) -> bool {
        !self.has_gaps() && self.problems.is_empty()
    }

    pub fn has_gaps(&self) -> bool {
        self.streams.values().any(|records| !records.unread.is_empty())
    }

    pub fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.segments().map(|segment| &segment.object).chain([&self.state])
    }

    pub fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.streams.values().flat_map(|records| &records.segments)
    }

    pub fn references(&self) -> impl Iterator<Item = &Reference> + Clone {
        self.streams.values().flat_map(|records| records.tier.values())
    }

    pub fn summary(&self) -> Summary {
        Summary {
            id: self.id.clone(),
            created: self.created.to_rfc3339(),
            cluster: ClusterId(self.cluster).to_string(),
            account: self.account.clone(),
            streams: self.streams.len() as u64,
            tables: self.tables,
            consumer_groups: self.consumer_groups,
            records: self.segments().map(|segment| segment.records).sum(),
            bytes: self.objects().map(|object| object.bytes).sum(),
            missing: self.streams.values().flat_map(|records| &records.unread).map(Unread::describe).collect(),
            problems: self.problems.clone(),
            tier: TierReferences::of(self.references()),
            salvaged: false,
        }
    }
}

impl Summary {
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.problems.is_empty()
    }
}

impl Unread {
    /// Adds a gap to `gaps`. One with the same start is extended instead.
    pub fn note(gaps: &mut Vec<Unread>, stream: &StreamMap, shard: ShardId, range: Range<Counter>) {
        let Some(shard) = stream.shard(shard).map(|shard| shard.epoch()).filter(|_| !range.is_empty()) else { return };
        match gaps.iter_mut().find(|gap| (gap.shard, gap.from) == (shard, range.start)) {
            Some(gap) => gap.until = gap.until.max(range.end),
            None => {
                gaps.push(Unread { stream: stream.stream.name.to_string(), shard, from: range.start, until: range.end })
            }
        }
    }

    /// Whether it starts before the shard's position. The next export from that position covers any other gap.
    pub fn is_interior(&self, positions: &BTreeMap<ShardId, Position>) -> bool {
        positions.get(&self.shard.shard).is_some_and(|position| self.from <= position.last)
    }

    pub fn describe(&self) -> MissingRange {
        let [from, until] =
            [self.from, self.until].map(|at| SequenceNumber::of_record(self.shard, at, Timestamp::EPOCH));
        let stream = self.stream.clone();
        let shard_id = self.shard.shard.to_string();
        MissingRange { stream, shard_id, from: from.to_string(), until: until.to_string() }
    }
}

impl Records {
    /// The start of an upload of the whole stream.
    pub fn none_of(stream: &StreamMap) -> Self {
        Records { history: Some(History::of(stream)), ..Records::default() }
    }

    /// Forgets the shards in which every record has expired, and the segments and gaps that no restore needs.
    pub fn forget_expired(&mut self) {
        self.shards.retain(|_, position| position.arrival >= position.visible_from);
        self.tier.retain(|shard, _| self.shards.contains_key(shard));
        let mut unread = std::mem::take(&mut self.unread);
        unread.iter_mut().for_each(|gap| gap.from = gap.from.max(self.referenced_to(gap.shard.shard)));
        self.unread = unread.into_iter().filter(|gap| gap.from < gap.until).collect();
        let needed_from = |(shard, position): (&ShardId, &Position)| match self.tier.get(shard).map(Reference::last) {
            Some(last) => (last.counter < position.last).then_some(last.arrival.max(position.visible_from)),
            None => Some(position.visible_from),
        };
        let horizon = self.shards.iter().filter_map(needed_from).min();
        self.segments.retain(|segment| horizon.is_some_and(|horizon| segment.last_arrival >= horizon));
    }
}

/// Decodes an image of [`State::streams`].
pub(crate) fn stream_of(uid: StreamUid, image: &[u8]) -> Result<Arc<StreamMap>, BackupError> {
    let map = Image::decode(image).map_err(unreadable)?.load().map_err(unreadable)?;
    map.stream(uid).cloned().ok_or_else(|| unreadable("an image lacks its stream"))
}

/// The id of a backup that began at `time`, such as `20261226T073632.123Z`.
pub(crate) fn id_at(time: Timestamp) -> String {
    time.to_rfc3339().replace(['-', ':'], "")
}

/// Whether `text` has the form of an id. Other files in the location are never read or deleted.
pub(crate) fn is_id(text: &str) -> bool {
    text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(*b"00000000T000000.000Z")
}

/// The id of the backup that uploaded the object `objects/ID/RANDOM`. `None` for any other file.
pub(crate) fn uploader_of(name: &str) -> Option<&str> {
    let (id, random) = name.split_once('/')?.1.split_once('/')?;
    (is_id(id) && random.len() == 32 && random.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(id)
}
