//! Records that several readers share, while each pays for them from its own account.

use anabranch_cluster::ReadReply;
use anabranch_memory::Grant;
use anabranch_service::EncodedEvent;
use anabranch_types::{ChunkList, Chunks, Counter, InvalidChunk};
use bytes::Bytes;
use std::sync::{Arc, OnceLock};

/// A page of a feed. It has no charge of its own.
pub(super) struct SharedPage {
    pub reply: ReadReply,
    expanded: OnceLock<Result<Chunks, InvalidChunk>>,
    encoded: OnceLock<Arc<EncodedEvent>>,
}

impl SharedPage {
    /// Copies the records. Otherwise a slow reader would keep the feed's whole reply, or another reader's charge,
    /// alive.
    pub fn copy_of(reply: ReadReply) -> Option<Arc<Self>> {
        let lists = reply.records.into_lists();
        let copies = lists.into_iter().map(|list| ChunkList::parse(Bytes::copy_from_slice(list.bytes())).ok());
        let records = Chunks::from_lists(copies.collect::<Option<_>>()?);
        let reply = ReadReply { records, ..reply };
        Some(Arc::new(SharedPage { reply, expanded: OnceLock::new(), encoded: OnceLock::new() }))
    }
}

/// A reader's claim to a shared page.
pub(super) struct Claim {
    pub page: Arc<SharedPage>,
    pub grant: Grant,
    /// Whether other readers got the page too.
    pub is_shared: bool,
}

/// The result of a reader's long poll.
pub(crate) struct Page {
    /// Without the records of `claims`.
    reply: ReadReply,
    claims: Vec<Claim>,
    /// It covers all records.
    pub grant: Option<Grant>,
}

impl Page {
    pub fn granted(reply: ReadReply, grant: Grant) -> Self {
        Page { reply, claims: Vec::new(), grant: Some(grant) }
    }

    pub(super) fn of(claims: Vec<Claim>, next: Counter, millis_behind_latest: u64) -> Self {
        let reply = ReadReply { records: Chunks::default(), next, millis_behind_latest, ended: false, trimmed: None };
        let grant = claims.split_first().map(|(first, others)| {
            others.iter().for_each(|claim| first.grant.absorb(&claim.grant));
            first.grant.clone()
        });
        Page { reply, claims, grant }
    }

    /// Its expanded size, if it has exactly one record. Otherwise 0.
    pub fn single_record_bytes(&self) -> usize {
        let parts = || self.claims.iter().map(|claim| &claim.page.reply.records).chain([&self.reply.records]);
        if parts().map(Chunks::len).sum::<usize>() == 1 { parts().map(Chunks::plain_bytes).sum() } else { 0 }
    }

    pub(super) fn count_served(&self) {
        for records in self.claims.iter().map(|claim| &claim.page.reply.records) {
            anabranch_cluster::metrics::read_served(records.len(), records.counted_bytes());
        }
    }

    pub fn into_reply(mut self) -> ReadReply {
        for claim in &self.claims {
            append(&mut self.reply, claim.page.reply.records.clone());
        }
        self.reply
    }

    /// Expands shared records once for all their readers. Those with an equal reply also get common messages.
    pub fn into_parts(mut self) -> Result<(ReadReply, Option<Arc<EncodedEvent>>), InvalidChunk> {
        for Claim { page, .. } in &self.claims {
            let expanded = page.expanded.get_or_init(|| page.reply.records.clone().expand());
            append(&mut self.reply, expanded.clone()?);
        }
        let encoded = match &self.claims[..] {
            [Claim { page, is_shared: true, .. }] if self.reply.millis_behind_latest == 0 => {
                Some(Arc::clone(page.encoded.get_or_init(Arc::default)))
            }
            _ => None,
        };
        Ok((self.reply, encoded))
    }
}

fn append(reply: &mut ReadReply, mut records: Chunks) {
    if !reply.records.is_empty() {
        let mut lists = std::mem::take(&mut reply.records).into_lists();
        lists.extend(records.into_lists());
        records = Chunks::from_lists(lists);
    }
    reply.records = records;
}
