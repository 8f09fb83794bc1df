//! Sends the requests that plan and carry out a removal.

use super::chain::UNREADABLE_MAX;
use super::damage::Stored;
use super::extension::REQUESTS_AT_ONCE;
use super::lookup::Lookup;
use super::objects::{Fault, TierObjects};
use super::plan::chain::Listed;
use super::plan::removal::{Deletions, FirstVisible, is_covered, is_unused};
use anabranch_s3::StoreError;
use anabranch_shard::{BuiltObject, ObjectBuilder, ObjectHeader, ObjectSearch};
use anabranch_types::{Counter, RecordMark};
use futures::future::try_join_all;

impl TierObjects {
    pub(super) async fn first_visible(&self, Lookup { key, row, target, .. }: &Lookup) -> Result<FirstVisible, String> {
        let Some(mut search) = ObjectSearch::new(row, *target) else { return Ok(FirstVisible::NotUploaded) };
        match self.search(*key, row, &mut search, |_| {}).await {
            Ok(header) => Ok(FirstVisible::Object(header)),
            Err(Fault::Unreadable { .. }) => Ok(FirstVisible::Unreadable(search)),
            Err(Fault::Unreachable(cause)) => Err(cause),
        }
    }

    /// Leaves the plan's erasure to the caller, because that needs memory.
    pub(super) async fn delete_planned(&self, lookup: &Lookup, plan: &Deletions) -> Result<(), StoreError> {
        let Lookup { key, row, .. } = lookup;
        for numbers in &plan.numbers {
            self.delete_numbers(*key, row, numbers.clone()).await?;
        }

        let Some(below) = plan.numbers.last().map(|numbers| numbers.end) else { return Ok(()) };
        for &folder in &plan.searched {
            let is_wanted = |generation| is_unused(row, (self.cluster, key.stream), below, folder, generation);
            for unused in self.generations(folder, key.shard, 0, is_wanted).await? {
                // Otherwise they wait for the next removal.
                if let Some(deleted) = self.record_before(lookup, below).await? {
                    self.delete_covered(unused, deleted).await?;
                }
            }
        }
        Ok(())
    }

    async fn record_before(
        &self,
        Lookup { key, row, .. }: &Lookup,
        number: u64,
    ) -> Result<Option<RecordMark>, StoreError> {
        if number == row.first {
            return Ok(row.hidden);
        }
        Ok(self.header(self.name(*key, row, number)).await?.ok().and_then(|header| header.previous))
    }

    /// An object whose header is unreadable goes only with a later one.
    async fn delete_covered(&self, unused: Listed, deleted: RecordMark) -> Result<(), StoreError> {
        let mut end = unused.first.number;
        'headers: for start in (unused.first.number..unused.end).step_by(REQUESTS_AT_ONCE) {
            let numbers = (start..unused.end).take(REQUESTS_AT_ONCE);
            let headers = try_join_all(Vec::from_iter(numbers.map(|number| self.header(unused.name(number))))).await?;
            for header in headers.into_iter().filter_map(Stored::ok) {
                if !is_covered(&header, deleted) {
                    break 'headers;
                }
                end = header.name.number + 1;
            }
            // A stray object can have any number.
            if start >= end + UNREADABLE_MAX as u64 {
                break;
            }
        }

        if end > unused.first.number {
            let objects = Listed { end, ..unused };
            tracing::info!(%objects, "deleting unused objects whose records have expired or were trimmed");
        }
        self.delete_keys((unused.first.number..end).map(|number| unused.name(number).key())).await
    }

    /// Builds an object again without its records below `kept_from`. `None` if it has no such record.
    pub(super) async fn without_records(
        &self,
        header: &ObjectHeader,
        kept_from: Counter,
    ) -> Result<Option<BuiltObject>, Fault> {
        let unreadable = |reason: String| Fault::Unreadable { counters: Counter::ZERO..kept_from, reason };
        let pages = Vec::from_iter(header.pages());
        let mut builder = ObjectBuilder::new(header.name, header.previous, header.earlier_bytes);
        let mut is_changed = false;

        let mut rest = pages.as_slice();
        while let Some(&page) = rest.first() {
            if !is_changed && page.counters().start >= kept_from {
                return Ok(None);
            }
            if page.is_gap() {
                builder.add_gap(page.last().counter);
            }

            let mut kept = Vec::new();
            let run = self.run_from(header, page).await?;
            rest = &rest[run.len()..];
            for chunk in run.into_iter().flat_map(|(_, chunks)| chunks) {
                is_changed |= chunk.first() < kept_from;
                kept.extend(chunk.starting_at(kept_from).map_err(|error| unreadable(error.to_string()))?);
            }
            builder.add(&kept);
        }
        Ok(builder.finish(header.last()).filter(|_| is_changed))
    }
}
