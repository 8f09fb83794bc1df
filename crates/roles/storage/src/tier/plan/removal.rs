//! Decides which objects have no visible record, and what a removal deletes once it is due.

use crate::tier::Lookup;
use anabranch_shard::{ObjectHeader, ObjectName, ObjectSearch, ObjectStep, Removal, Source, TierRow};
use anabranch_types::{ClusterId, Counter, RecordMark, Timestamp};
use std::ops::Range;

/// Where a search has found a shard's first visible record.
pub enum FirstVisible {
    NotUploaded,
    Object(ObjectHeader),
    /// Each of the remaining objects may have it.
    Unreadable(ObjectSearch),
}

/// Hides the objects before the `first` visible record, and starts their grace period `at` this time.
pub fn expiry(Lookup { row, target, .. }: &Lookup, first: FirstVisible, at: Timestamp) -> ObjectStep {
    let (below, hidden, oldest, bytes) = match first {
        FirstVisible::NotUploaded => (row.next, row.uploaded, None, row.uploaded_bytes),
        FirstVisible::Object(header) => {
            (header.name.number, header.previous, Some(header.last()), header.earlier_bytes)
        }
        FirstVisible::Unreadable(search) => (search.lowest(), search.after(), Some(search.through()), 0),
    };
    ObjectStep::Expire { removal: Removal { at, below, kept_from: target.from }, hidden, oldest, bytes }
}

/// The work of a removal that is due.
#[derive(Default)]
pub struct Deletions {
    /// Objects of the row.
    pub numbers: Vec<Range<u64>>,
    /// The folders that may have unused objects.
    pub searched: Vec<Source>,
    /// The object that loses its records below this counter.
    pub erasure: Option<(ObjectName, Counter)>,
}

impl Deletions {
    /// `cluster` deletes only in those of the stream's `folders` that it `owns`.
    pub fn plan(
        cluster: ClusterId,
        lookup: &Lookup,
        removal: Removal,
        folders: &[Source],
        owns: impl Fn(ClusterId) -> bool,
    ) -> Self {
        let Lookup { key, row, .. } = lookup;
        let name = |number| row.name((cluster, key.stream), key.shard, number);
        let mut plan = Deletions::default();
        for (_, numbers) in row.runs() {
            let due = numbers.start.max(row.deleted)..numbers.end.min(removal.below);
            if !due.is_empty() && owns(name(due.start).cluster) {
                plan.numbers.push(due);
            }
        }

        let is_recovered = row.runs().any(|(run, _)| run.generation > 0 || run.source.is_some());
        if is_recovered && !plan.numbers.is_empty() {
            plan.searched.extend(folders.iter().filter(|(cluster, _)| owns(*cluster)));
        }

        if removal.kept_from > Counter::ZERO && removal.below < row.next {
            plan.erasure = Some((name(removal.below), removal.kept_from));
        }
        plan
    }
}

/// Whether a shard that has deleted its objects `below` this number will never use a `generation` of `folder`. A later
/// leader may be uploading to any later generation of its `own` folder.
pub fn is_unused(row: &TierRow, own: Source, below: u64, folder: Source, generation: u8) -> bool {
    let mut remaining = row.runs().filter(|(_, numbers)| numbers.end > below);
    let is_named = remaining.any(|(run, _)| (run.source.unwrap_or(own), run.generation) == (folder, generation));
    !is_named && (folder != own || generation < row.run_of(below.saturating_sub(1)).generation)
}

/// Whether an unused object may go, once the shard's own records through `deleted` have gone.
///
/// It can have the only copy of records that a recovery or a restore has lost. If none of them is newer than `deleted`,
/// the same expiry or trim covers them, and their grace period has ended too. Only arrival times compare across histories.
pub fn is_covered(unused: &ObjectHeader, deleted: RecordMark) -> bool {
    let last = unused.last();
    (last.arrival, last.counter) <= (deleted.arrival, deleted.counter)
}
