//! Decides which objects have no visible record, and what a removal deletes once it is due.

use crate::tier::Lookup;
use anabranch_shard::{ObjectHeader, ObjectName, ObjectSearch, ObjectStep, Removal};
use anabranch_types::{ClusterId, Counter, Timestamp};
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
    /// The generations before those of these objects. No extension could use their objects, and no row names them.
    pub earlier: Vec<ObjectName>,
    /// All generations of these objects' shard. Their source may have uploaded more after the backup.
    pub sources: Vec<ObjectName>,
    /// The object that loses its records below this counter.
    pub erasure: Option<(ObjectName, Counter)>,
}

impl Deletions {
    /// `cluster` deletes only in the folders that it `owns`.
    pub fn plan(cluster: ClusterId, lookup: &Lookup, removal: Removal, owns: impl Fn(ClusterId) -> bool) -> Self {
        let Lookup { key, row, .. } = lookup;
        let name = |number| row.name((cluster, key.stream), key.shard, number);
        let mut plan = Deletions::default();
        for (run, numbers) in row.runs() {
            let due = numbers.start.max(row.deleted)..numbers.end.min(removal.below);
            if due.is_empty() || !owns(name(due.start).cluster) {
                continue;
            }
            if due.start == numbers.start {
                plan.earlier.push(name(due.start));
            }
            let is_continued = row.runs().any(|(later, _)| later.first > run.first && later.source == run.source);
            if run.source.is_some() && due.end == numbers.end && !is_continued {
                plan.sources.push(name(due.start));
            }
            plan.numbers.push(due);
        }

        if removal.kept_from > Counter::ZERO && removal.below < row.next {
            plan.erasure = Some((name(removal.below), removal.kept_from));
        }
        plan
    }
}
