//! Carries out the plans as a leader does, but repairs no object.

use super::world::{KEY, World};
use crate::tier::plan::chain::Chain;
use crate::tier::plan::removal::{Deletions, expiry, is_unused};
use crate::tier::plan::takeover::{LocalRecords, Takeover};
use crate::tier::{Lookup, TierObjects};
use anabranch_cluster::NodeError;
use anabranch_shard::{ObjectSearch, ObjectStep, Removal, TierStep, counter_after};
use anabranch_types::{Counter, Monotonic, Timestamp};

#[derive(Debug, Clone, Copy)]
pub enum Work {
    /// Checks at most so many pages first.
    Release {
        pages: usize,
    },
    TakeOver {
        has_whole_catalog: bool,
    },
    /// Logs an expiry. The grace period of so many removals then ends.
    Remove {
        due: usize,
    },
}

/// A change that makes a plan wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    ReleasesUnchecked,
    TakesOverUnread,
    TakesOverOtherHistory,
    DeletesOneMore,
    DeletesAllUnused,
    ErasesAll,
}

impl Flaw {
    pub const ALL: [Flaw; 6] = [
        Flaw::ReleasesUnchecked,
        Flaw::TakesOverUnread,
        Flaw::TakesOverOtherHistory,
        Flaw::DeletesOneMore,
        Flaw::DeletesAllUnused,
        Flaw::ErasesAll,
    ];
}

impl World {
    pub async fn work(&mut self, work: Work) {
        match work {
            Work::Release { pages } => self.release(pages).await,
            Work::TakeOver { has_whole_catalog } => self.take_over(has_whole_catalog).await,
            Work::Remove { due } => {
                self.expire().await;
                self.remove(due).await;
            }
        }
    }

    fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    fn objects(&self) -> TierObjects {
        TierObjects::new(self.store.clone(), self.own().0)
    }

    /// Reads some `pages` below `end`. Returns the counter after them, if all are intact.
    async fn read(&self, lookup: &Lookup, end: Counter, pages: usize) -> Option<Counter> {
        let objects = self.objects();
        let mut target = lookup.target;
        for _ in 0..pages {
            let Some(mut search) = ObjectSearch::new(&lookup.row, target).filter(|_| target.from < end) else {
                return Some(end);
            };
            let header = objects.search(KEY, &lookup.row, &mut search, |_| {}).await.ok()?;
            let page = header.page_of(target).unwrap();
            objects.chunks(&header, page).await.ok()?;
            target.from = page.counters().end;
        }
        Some(target.from.min(end))
    }

    async fn release(&mut self, pages: usize) {
        let state = &self.disk.state;
        let clock = Monotonic::from_millis(self.now.as_millis());
        let ends = state.release_plan(self.now, None).ends(state);
        for (lookup, end) in self.checks.due(state, ends, clock, |_| self.reported.clone()) {
            let below =
                if self.has(Flaw::ReleasesUnchecked) { Some(end) } else { self.read(&lookup, end, pages).await };
            self.checks.record(&lookup, below.ok_or_else(|| NodeError::unavailable("unreadable")), clock);
        }

        if let Some(step) = self.checks.step(state, self.now) {
            self.step(step);
        }
    }

    async fn take_over(&mut self, has_whole_catalog: bool) {
        if !self.shard().is_stale() {
            return;
        }
        let mut plan = self.plan_takeover(has_whole_catalog).await;
        if let Some(LocalRecords { last, history, known, newer }) = plan.as_mut().and_then(|plan| plan.local.take()) {
            let is_intact = self.read(&known, counter_after(known.row.uploaded), usize::MAX).await.is_some()
                && self.read(&newer, last.counter.next(), usize::MAX).await.is_some();
            if let Some(history) = history.filter(|_| !self.has(Flaw::TakesOverOtherHistory))
                && !self.objects().trace(&history).await.unwrap().continues(last)
            {
                plan = None;
            } else if !is_intact && !self.has(Flaw::TakesOverUnread) {
                return;
            }
        }
        self.step(TierStep::Extend(KEY.stream, KEY.shard, plan.map(|plan| Box::new(plan.extension))));
    }

    async fn plan_takeover(&self, has_whole_catalog: bool) -> Option<Takeover> {
        let objects = self.objects();
        let row = self.row();
        let mut listed = objects.newer(self.own(), KEY.shard, &row).await.unwrap();
        if !has_whole_catalog {
            listed = objects.without_copies(&listed).await.unwrap();
        }

        let chain = Chain::new(self.own(), Timestamp::EPOCH, u64::MAX);
        Takeover::plan(&self.disk.state, KEY, &row, objects.follow(chain, &row, &listed).await.unwrap()?)
    }

    fn first_visible(&self) -> Option<Lookup> {
        let state = &self.disk.state;
        Lookup::of(state, self.shard(), state.target(self.shard(), Counter::ZERO, Timestamp::EPOCH))
    }

    async fn expire(&mut self) {
        let Some(lookup) = self.first_visible().filter(|lookup| lookup.row.first < lookup.row.next) else { return };
        let first = self.objects().first_visible(&lookup).await.unwrap();
        self.object_step(expiry(&lookup, first, self.now));
    }

    async fn remove(&mut self, due: usize) {
        let objects = self.objects();
        let Some(lookup) = self.first_visible() else { return };
        let Some(removal) = lookup.row.removals.iter().copied().take(due).reduce(Removal::merge) else { return };
        let folders = [&self.sources[..], &[self.own()]].concat();
        let mut plan = Deletions::plan(objects.cluster, &lookup, removal, &folders, |_| true);
        match self.flaw {
            Some(Flaw::DeletesOneMore) => plan.numbers.push(removal.below..removal.below + 1),
            Some(Flaw::DeletesAllUnused) => self.store.0.lock().retain(|_, object| {
                let name = object.header.name;
                let folder = (name.cluster, name.stream);
                !plan.searched.contains(&folder)
                    || !is_unused(&lookup.row, self.own(), removal.below, folder, name.generation)
            }),
            Some(Flaw::ErasesAll) => plan.erasure = plan.erasure.map(|(name, _)| (name, Counter::END)),
            _ => {}
        }

        objects.delete_planned(&lookup, &plan).await.unwrap();
        if let Some((name, kept_from)) = plan.erasure
            && let Some(header) = objects.header(name).await.unwrap().ok()
            && let Ok(Some(object)) = objects.without_records(&header, kept_from).await
        {
            self.store.insert(object);
        }
        self.object_step(ObjectStep::Removed(removal));
    }
}
