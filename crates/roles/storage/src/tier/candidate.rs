//! Chooses the objects that a stale shard takes over, and makes sure that they have its local records.

use super::Leader;
use super::chain::Listed;
use super::extension::REQUESTS_AT_ONCE;
use super::lookup::Lookup;
use super::objects::{Fault, READ_BACK_BYTES};
use super::repair::repair;
use super::verify::{Check, check};
use crate::recovery::facts::data_key_of;
use anabranch_catalog::StreamMap;
use anabranch_cluster::ShardKey;
use anabranch_shard::{Extension, ObjectHeader, ObjectName, ObjectSearch, Target, TierRow, counter_after};
use anabranch_types::{Counter, RecordMark, Timestamp};
use futures::future::try_join_all;

/// A row names at most so many lost objects before its oldest intact one, because a search asks for each.
const LOST_MAX: u64 = 64;

/// A stale shard.
pub(super) struct Candidate<'a> {
    pub leader: Leader<'a>,
    pub key: ShardKey,
    pub stream: &'a StreamMap,
}

impl Candidate<'_> {
    /// A restored or recovered catalog can lack data keys, and reuses the ids of shards.
    pub async fn choose(
        &self,
        row: &TierRow,
        listed: &[Listed],
        has_whole_catalog: bool,
    ) -> Result<Option<Extension>, String> {
        let tier = self.leader.tier;
        let opened = self.stream.shard(self.key.shard).filter(|_| !has_whole_catalog).map(|shard| shard.opened);
        let own = ((tier.objects.cluster, self.key.stream), opened.unwrap_or(self.stream.stream.created));
        let slot = tier.checks.acquire_many(READ_BACK_BYTES as u32).await.expect("the semaphore is never closed");
        let listed = if has_whole_catalog { listed.to_vec() } else { tier.objects.without_copies(listed).await? };
        let mut found = tier.objects.chain(own, row, &listed, u64::MAX).await?;
        if let Some((lookup, _)) = found.as_ref().filter(|_| !has_whole_catalog).and_then(|found| self.extended(found))
            && let Some(end) = self.first_without_key(&lookup, row.next).await?
        {
            found = tier.objects.chain(own, row, &listed, end).await?;
        }
        drop(slot);

        let found = found.map(|found| self.with_lost_start(row, found));
        let Some((lookup, local)) = found.as_ref().and_then(|found| self.extended(found)) else { return Ok(None) };
        let Some(local) = local else { return Ok(found) };
        // Objects that add no record are not worth the release.
        let is_known = local.counter < counter_after(row.uploaded);
        if Some(local) == lookup.row.uploaded || !(is_known || self.is_same_history(&lookup, local).await?) {
            return Ok(None);
        }
        self.secure_local_records(row, lookup, local).await.map(|()| found)
    }

    /// Adds the missing objects before the first one, unless their records have expired or were trimmed. Only an operator
    /// may let readers skip them.
    fn with_lost_start(&self, row: &TierRow, mut found: Extension) -> Extension {
        let Some((lookup, local)) = self.extended(&found).filter(|_| row.next == 0) else { return found };
        let Some(previous) = found.previous.filter(|last| lookup.target.is_reached_by(*last)) else { return found };
        let first = if local.is_some() { 0 } else { found.runs[0].first.saturating_sub(LOST_MAX) };
        found.runs[0].first = first;
        found.previous = (first > 0).then_some(RecordMark { counter: Counter::ZERO, arrival: Timestamp::EPOCH });
        Extension { oldest: previous, earlier_bytes: 0, ..found }
    }

    /// The extended row from the first unreleased record on, and the last visible record that the extension releases.
    fn extended(&self, by: &Extension) -> Option<(Lookup, Option<RecordMark>)> {
        let shared = self.leader.replica.shared();
        let state = shared.state.read();
        let shard = state.shard(self.key.stream, self.key.shard)?;
        let target = state.target(shard, counter_after(shard.released()), Timestamp::EPOCH);
        let mut lookup = Lookup::of(&state, shard, target)?;
        lookup.row = by.row_of(shard, state.generation())?;
        let extent = shard.extents.iter().rfind(|extent| extent.last <= by.uploaded.counter);
        let local = extent.map(|extent| RecordMark { counter: extent.last, arrival: extent.arrival });
        Some((lookup, local.filter(|last| target.is_reached_by(*last))))
    }

    /// Whether the objects continue the local record `last`. A node that has accepted puts since its restore has given
    /// their counters to other records, which arrived later.
    async fn is_same_history(&self, lookup: &Lookup, last: RecordMark) -> Result<bool, String> {
        let tier = self.leader.tier;
        let _slot = tier.checks.acquire_many(READ_BACK_BYTES as u32).await.expect("the semaphore is never closed");
        let target = Target { from: last.counter, at: Timestamp::EPOCH };
        if lookup.row.hidden.is_some_and(|hidden| target.is_reached_by(hidden)) {
            return Ok(false);
        }
        let mut search = ObjectSearch::new(&lookup.row, target).expect("the objects reach the record");
        let header = match tier.objects.search(self.key, &lookup.row, &mut search, |_| {}).await {
            Ok(header) => header,
            Err(Fault::Unreadable { .. }) => return Ok(last.arrival <= search.through().arrival),
            Err(Fault::Unreachable(cause)) => return Err(cause),
        };
        let page = header.page_of(target).expect("its last page reaches the target");
        match tier.objects.chunks(&header, page).await {
            Ok(chunks) if chunks.first().is_some_and(|first| first.first() <= last.counter) => {
                Ok(chunks.iter().any(|own| (own.last(), own.arrival()) == (last.counter, last.arrival)))
            }
            // The record was damaged or trimmed after the copy.
            Ok(_) | Err(Fault::Unreadable { .. }) => Ok(last.arrival <= page.last().arrival),
            Err(Fault::Unreachable(cause)) => Err(cause),
        }
    }

    /// Reads the objects through `last`, and uploads the bad ones again.
    async fn secure_local_records(&self, stale: &TierRow, mut lookup: Lookup, last: RecordMark) -> Result<(), String> {
        let Leader { replica, tier, .. } = self.leader;
        let mut known = lookup.clone();
        known.row = stale.clone();
        let end = counter_after(stale.uploaded);
        while known.target.from < end {
            let reply =
                check(replica, tier, &mut known, Check::Release { end }).await.map_err(|error| error.to_string())?;
            if let Some(range) = reply.unreadable {
                return Err(known.describe(&range.counters, &range.reason).to_string());
            }
            known.target.from = reply.next.unwrap_or(end);
        }

        lookup.target.from = lookup.target.from.max(end);
        // A repair then starts at the first newer object, also if the ones before it are lost too.
        if stale.next > 0 {
            lookup.row.first = stale.next;
            lookup.row.hidden = stale.uploaded;
            lookup.row.hidden_bytes = stale.uploaded_bytes;
        }
        let mut header = None;
        while lookup.target.is_reached_by(last) {
            let next = match self.read_run(&lookup, &mut header).await {
                Err(Fault::Unreadable { reason, .. }) => {
                    repair(replica, tier, &lookup, &reason, Some(last)).await.map(|(_, next)| next)
                }
                next => next,
            };
            lookup.target.from =
                next.map_err(|(Fault::Unreachable(reason) | Fault::Unreadable { reason, .. })| reason)?;
        }
        Ok(())
    }

    /// Returns the counter after some intact pages. `known` keeps their header for the next call.
    async fn read_run(&self, lookup: &Lookup, known: &mut Option<ObjectHeader>) -> Result<Counter, Fault> {
        let tier = self.leader.tier;
        let _slot = tier.checks.acquire_many(READ_BACK_BYTES as u32).await.expect("the semaphore is never closed");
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
        // A recovered catalog gives the ids of lost keys to new ones.
        let recovered = self.leader.view.load().map.catalog_recovery().map(|recovery| recovery.began);
        let is_reused = |created| recovered.is_some_and(|began| page.last().arrival < began && began <= created);
        let mut keys = chunks.iter().filter_map(data_key_of);
        Ok(keys.any(|id| self.stream.data_key(id).is_none_or(|key| is_reused(key.created))))
    }
}
