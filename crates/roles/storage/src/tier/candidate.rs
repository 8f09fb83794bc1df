//! Sends the requests that a stale shard needs to plan a [`Takeover`], and makes sure that the objects have its records.

use super::Leader;
use super::extension::REQUESTS_AT_ONCE;
use super::lookup::Lookup;
use super::objects::{Fault, READ_BACK_BYTES, TierObjects};
use super::plan::chain::{Chain, Listed};
use super::plan::takeover::{Extended, LocalRecords, Takeover, Trace, lacks_key};
use super::repair::repair;
use super::verify::{Check, check};
use anabranch_catalog::StreamMap;
use anabranch_cluster::ShardKey;
use anabranch_shard::{Extension, ObjectHeader, ObjectName, ObjectSearch, TierRow, counter_after};
use anabranch_types::Counter;
use futures::future::try_join_all;
use tokio::sync::SemaphorePermit;

/// A stale shard.
pub(super) struct Candidate<'a> {
    pub leader: Leader<'a>,
    pub key: ShardKey,
    pub stream: &'a StreamMap,
}

impl Candidate<'_> {
    /// `None` if the shard continues without the `listed` objects.
    pub async fn choose(
        &self,
        row: &TierRow,
        listed: &[Listed],
        has_whole_catalog: bool,
    ) -> Result<Option<Extension>, String> {
        let Some(found) = self.find_chain(row, listed, has_whole_catalog).await? else { return Ok(None) };
        let plan = Takeover::plan(&self.leader.replica.shared().state.read(), self.key, row, found);
        let Some(Takeover { extension, local }) = plan else { return Ok(None) };
        let Some(local) = local else { return Ok(Some(extension)) };

        if let Some(history) = &local.history {
            let _slot = self.slot().await;
            if !self.leader.tier.objects.trace(history).await?.continues(local.last) {
                return Ok(None);
            }
        }
        self.secure(local).await?;
        Ok(Some(extension))
    }

    /// Permits one read of pages at a time.
    async fn slot(&self) -> SemaphorePermit<'_> {
        self.leader.tier.checks.acquire_many(READ_BACK_BYTES as u32).await.expect("the semaphore is never closed")
    }

    async fn find_chain(
        &self,
        row: &TierRow,
        listed: &[Listed],
        has_whole_catalog: bool,
    ) -> Result<Option<Extension>, String> {
        let objects = &self.leader.tier.objects;
        let own = (objects.cluster, self.key.stream);
        let created = self.stream.stream.created;
        let _slot = self.slot().await;
        if has_whole_catalog {
            return objects.follow(Chain::new(own, created, u64::MAX), row, listed).await;
        }

        // A restored or recovered catalog reuses the ids of shards.
        let opened = self.stream.shard(self.key.shard).map_or(created, |shard| shard.opened);
        let listed = objects.without_copies(listed).await?;
        let Some(found) = objects.follow(Chain::new(own, opened, u64::MAX), row, &listed).await? else {
            return Ok(None);
        };

        // It can also lack data keys.
        let extended = Extended::of(&self.leader.replica.shared().state.read(), self.key, &found);
        if let Some(extended) = extended
            && let Some(end) = self.first_without_key(&extended.lookup, row.next).await?
        {
            return objects.follow(Chain::new(own, opened, end), row, &listed).await;
        }
        Ok(Some(found))
    }

    /// Reads the objects of these records, and uploads the bad ones again.
    async fn secure(&self, LocalRecords { last, mut known, mut newer, .. }: LocalRecords) -> Result<(), String> {
        let Leader { replica, tier, .. } = self.leader;
        let end = counter_after(known.row.uploaded);
        while known.target.from < end {
            let reply =
                check(replica, tier, &mut known, Check::Release { end }).await.map_err(|error| error.to_string())?;
            if let Some(range) = reply.unreadable {
                return Err(known.describe(&range.counters, &range.reason).to_string());
            }
            known.target.from = reply.next.unwrap_or(end);
        }

        let mut header = None;
        while newer.target.is_reached_by(last) {
            let next = match self.read_run(&newer, &mut header).await {
                Err(Fault::Unreadable { reason, .. }) => {
                    repair(replica, tier, &newer, &reason, Some(last)).await.map(|(_, next)| next)
                }
                next => next,
            };
            newer.target.from =
                next.map_err(|(Fault::Unreachable(reason) | Fault::Unreadable { reason, .. })| reason)?;
        }
        Ok(())
    }

    /// Returns the counter after some intact pages. `known` keeps their header for the next call.
    async fn read_run(&self, lookup: &Lookup, known: &mut Option<ObjectHeader>) -> Result<Counter, Fault> {
        let tier = self.leader.tier;
        let _slot = self.slot().await;
        let mut search = ObjectSearch::new(&lookup.row, lookup.target).expect("the objects reach the local records");
        let header = match known.take().filter(|header| search.recall(header)) {
            Some(header) => header,
            None => tier.objects.search(self.key, &lookup.row, &mut search, |_| {}).await?,
        };

        let first = header.page_of(lookup.target).expect("its last page reaches the target");
        if first.is_gap() {
            let reason = format!("{} has a gap", header.name.key());
            return Err(Fault::Unreadable { counters: first.counters(), reason });
        }

        let run = tier.objects.run_from(&header, first).await?;
        *known = Some(header);
        Ok(run.last().map_or(first, |(page, _)| *page).counters().end)
    }

    /// The first object from `from` on that needs a data key which was lost with the newer catalog.
    async fn first_without_key(&self, lookup: &Lookup, from: u64) -> Result<Option<u64>, String> {
        let row = &lookup.row;
        for start in (from.max(row.first)..row.next).step_by(REQUESTS_AT_ONCE) {
            let numbers = (start..row.next).take(REQUESTS_AT_ONCE);
            let names = numbers.map(|number| self.leader.tier.objects.name(self.key, row, number));
            let checks = Vec::from_iter(names.map(|name| self.lacks_key(lookup, name)));
            if let Some(nth) = try_join_all(checks).await?.into_iter().position(|lacks_key| lacks_key) {
                return Ok(Some(start + nth as u64));
            }
        }
        Ok(None)
    }

    /// Reads only the last page, which has the newest key.
    async fn lacks_key(&self, lookup: &Lookup, name: ObjectName) -> Result<bool, String> {
        let objects = &self.leader.tier.objects;
        let Some(header) = objects.header(name).await?.ok() else { return Ok(false) };
        let Some(page) = header.pages().last().filter(|page| lookup.target.is_reached_by(page.last())) else {
            return Ok(false);
        };
        let chunks = match objects.chunks(&header, page).await {
            Ok(chunks) => chunks,
            Err(Fault::Unreadable { .. }) => return Ok(false),
            Err(Fault::Unreachable(cause)) => return Err(cause),
        };
        let recovered = self.leader.view.load().map.catalog_recovery().map(|recovery| recovery.began);
        Ok(lacks_key(self.stream, recovered, &chunks, page.last().arrival))
    }
}

impl TierObjects {
    pub(super) async fn trace(&self, Lookup { key, row, target, .. }: &Lookup) -> Result<Trace, String> {
        let mut search = ObjectSearch::new(row, *target).expect("the objects reach the record");
        let header = match self.search(*key, row, &mut search, |_| {}).await {
            Ok(header) => header,
            Err(Fault::Unreadable { .. }) => return Ok(Trace { chunks: Vec::new(), through: search.through() }),
            Err(Fault::Unreachable(cause)) => return Err(cause),
        };

        let page = header.page_of(*target).expect("its last page reaches the target");
        match self.chunks(&header, page).await {
            Ok(chunks) => Ok(Trace { chunks, through: page.last() }),
            Err(Fault::Unreadable { .. }) => Ok(Trace { chunks: Vec::new(), through: page.last() }),
            Err(Fault::Unreachable(cause)) => Err(cause),
        }
    }
}
