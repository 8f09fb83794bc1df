//! The streams of a map, with the indexes that spare its readers a walk over all of them. No index is stored.

use super::tree::Tree;
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::{AccountId, AttachmentId, GroupId, StreamMode, StreamName, StreamUid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A clone copies nothing, and a change takes time logarithmic in the number of streams.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Streams {
    by_uid: Tree<StreamUid, Arc<StreamMap>>,
    names: Tree<(AccountId, StreamName), StreamUid>,
    attached: Tree<(AttachmentId, StreamUid), ()>,
    /// The streams that are not active.
    changing: Tree<StreamUid, Arc<StreamMap>>,
    /// A total of zero has no entry.
    totals: Tree<Total, u32>,
}

/// A sum over all streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Total {
    Streams,
    StreamsIn(GroupId),
    OnDemand,
    OnDemandOf(AccountId),
    OpenShardsIn(GroupId),
    OpenShardsOf(AccountId),
}

impl Streams {
    pub fn get(&self, uid: &StreamUid) -> Option<&Arc<StreamMap>> {
        self.by_uid.get(uid)
    }

    pub fn named(&self, account: AccountId, name: &StreamName) -> Option<&Arc<StreamMap>> {
        self.get(self.names.get(&(account, name.clone()))?)
    }

    /// Every stream, by uid.
    pub fn all(&self) -> impl Iterator<Item = &Arc<StreamMap>> {
        self.by_uid.iter().map(|(_, stream)| stream)
    }

    /// The streams of `account` from `first` on, by name.
    pub fn by_name(&self, account: AccountId, first: StreamName) -> impl Iterator<Item = &Arc<StreamMap>> {
        let names = self.names.iter_from(&(account, first)).take_while(move |((owner, _), _)| *owner == account);
        names.filter_map(|(_, uid)| self.get(uid))
    }

    pub fn changing(&self) -> impl Iterator<Item = &Arc<StreamMap>> {
        self.changing.iter().map(|(_, stream)| stream)
    }

    /// The queues and channels from `first` on, by id.
    pub fn attached(&self, first: AttachmentId) -> impl Iterator<Item = (AttachmentId, StreamUid)> {
        self.attached.iter_from(&(first, StreamUid(0))).map(|(entry, ())| *entry)
    }

    pub fn shares_attachments_of(&self, other: &Streams) -> bool {
        self.attached.is_same(&other.attached)
    }

    pub fn total(&self, total: Total) -> u32 {
        self.totals.get(&total).copied().unwrap_or(0)
    }

    pub fn len(&self) -> usize {
        self.total(Total::Streams) as usize
    }

    pub fn is_empty(&self) -> bool {
        self.by_uid.is_empty()
    }

    /// Adds a stream, or replaces the one with its uid.
    pub fn put(&mut self, stream: Arc<StreamMap>) {
        let uid = stream.stream.uid;
        self.remove(uid);
        self.names.insert((stream.stream.account, stream.stream.name.clone()), uid);
        for attachment in stream.all_attachments() {
            self.attached.insert((attachment.id, uid), ());
        }
        if stream.stream.status != StreamStatus::Active {
            self.changing.insert(uid, Arc::clone(&stream));
        }
        for (total, share) in shares(&stream) {
            self.set_total(total, self.total(total) + share);
        }
        self.by_uid.insert(uid, stream);
    }

    pub fn remove(&mut self, uid: StreamUid) {
        let Some(stream) = self.by_uid.remove(&uid) else { return };
        self.names.remove(&(stream.stream.account, stream.stream.name.clone()));
        for attachment in stream.all_attachments() {
            self.attached.remove(&(attachment.id, uid));
        }
        self.changing.remove(&uid);
        for (total, share) in shares(&stream) {
            self.set_total(total, self.total(total) - share);
        }
    }

    fn set_total(&mut self, total: Total, value: u32) {
        if value == 0 {
            self.totals.remove(&total);
        } else {
            self.totals.insert(total, value);
        }
    }
}

impl FromIterator<Arc<StreamMap>> for Streams {
    fn from_iter<I: IntoIterator<Item = Arc<StreamMap>>>(all: I) -> Self {
        let mut streams = Streams::default();
        all.into_iter().for_each(|stream| streams.put(stream));
        streams
    }
}

/// The stream's part of each total.
fn shares(stream: &StreamMap) -> BTreeMap<Total, u32> {
    let account = stream.stream.account;
    let mut shares = BTreeMap::from([(Total::Streams, 1), (Total::OpenShardsOf(account), stream.open_count())]);
    if stream.mode() == StreamMode::OnDemand {
        shares.extend([(Total::OnDemand, 1), (Total::OnDemandOf(account), 1)]);
    }
    shares.extend(stream.groups().into_iter().map(|group| (Total::StreamsIn(group), 1)));
    for shard in stream.open_shards() {
        *shares.entry(Total::OpenShardsIn(shard.group)).or_default() += 1;
    }
    shares
}
