//! Sends the requests that plan and carry out a removal.

use super::lookup::Lookup;
use super::objects::{Fault, TierObjects};
use super::plan::removal::{Deletions, FirstVisible};
use anabranch_s3::StoreError;
use anabranch_shard::{BuiltObject, ObjectBuilder, ObjectHeader, ObjectName, ObjectSearch, TierRow};
use anabranch_types::Counter;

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
        for numbers in &plan.numbers {
            self.delete_numbers(lookup.key, &lookup.row, numbers.clone()).await?;
        }

        for name in &plan.earlier {
            for generation in 0..name.generation {
                self.delete_unused(ObjectName { generation, number: 0, ..*name }).await?;
            }
        }
        for name in &plan.sources {
            for folder in self.newer((name.cluster, name.stream), name.shard, &TierRow::default()).await? {
                self.delete_unused(folder.first).await?;
            }
        }
        Ok(())
    }

    async fn delete_unused(&self, first: ObjectName) -> Result<(), StoreError> {
        let Some(folder) = self.list_from(first).await? else { return Ok(()) };
        tracing::warn!(objects = %folder, "deleting objects that a restore or a recovery has left unused");
        self.empty_folder(&first.folder()).await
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
