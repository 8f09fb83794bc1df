//! Decides by their headers which objects continue a row.

use anabranch_shard::{Extension, ObjectHeader, ObjectName, Run, Source, TierRow};
use anabranch_types::{Counter, RecordMark, Timestamp};
use std::fmt;
use std::ops::Range;

/// Objects of one generation. Some of them may be missing.
#[derive(Debug, Clone, Copy)]
pub struct Listed {
    pub first: ObjectName,
    pub end: u64,
}

impl Listed {
    pub fn name(&self, number: u64) -> ObjectName {
        ObjectName { number, ..self.first }
    }
}

impl fmt::Display for Listed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {:012}", self.first.key(), self.end - 1)
    }
}

/// Stands for the unknown last record of an object whose header is unreadable.
fn generation_end(generation: u8) -> Counter {
    if generation < Counter::GENERATION_MAX { Counter::new(generation + 1, 0, 0) } else { Counter::END }.previous()
}

/// Whether `later` can be of the same history as the objects below `next`, which end with `last`.
fn follows(later: &ObjectHeader, next: u64, last: Option<RecordMark>) -> bool {
    let is_unknown = |own: &RecordMark| (0..later.name.generation).map(generation_end).any(|end| end == own.counter);
    if let Some(own) = later.previous.filter(is_unknown) {
        return last.is_none_or(|last| last.counter <= own.counter);
    }
    if later.name.number == next {
        return later.previous == last;
    }
    last.zip(later.previous).is_none_or(|(last, own)| last.counter <= own.counter && last.arrival <= own.arrival)
}

/// Removes the generations that ended before an earlier one did. A copy of the disks wrote them while its original ran.
pub fn without_copies(ends: Vec<(Listed, Timestamp)>) -> Vec<Listed> {
    let mut kept = Vec::new();
    let mut latest = Timestamp::EPOCH;
    for (folder, arrival) in ends {
        if arrival >= latest {
            latest = arrival;
            kept.push(folder);
        }
    }
    kept
}

/// Objects of one history, collected from the latest generation back. Of two objects with one number, the later
/// generation has replaced the other.
pub struct Chain {
    own: Source,
    created: Timestamp,
    /// The number after the chain's last object. While the chain is empty, an upper bound on that number.
    end: u64,
    runs: Vec<Run>,
    oldest: Option<ObjectHeader>,
    newest: Option<ObjectHeader>,
}

impl Chain {
    /// For the objects below `end`. `own` is the folder of a shard that was `created` at this time.
    pub fn new(own: Source, created: Timestamp, end: u64) -> Self {
        Chain { own, created, end, runs: Vec::new(), oldest: None, newest: None }
    }

    /// The objects of `folder` that could precede the chain.
    pub fn wanted(&self, folder: &Listed) -> Range<u64> {
        folder.first.number..folder.end.min(self.runs.first().map_or(self.end, |run| run.first))
    }

    fn source(&self, name: ObjectName) -> Option<Source> {
        Some((name.cluster, name.stream)).filter(|source| *source != self.own)
    }

    /// Whether the objects of [`Chain::wanted`] precede the chain, given their `last` readable header.
    pub fn fits(&self, last: &ObjectHeader) -> bool {
        match &self.oldest {
            Some(later) => {
                last.name.generation < later.name.generation && follows(later, last.name.number + 1, Some(last.last()))
            }
            // The newest object must be in the shard's own folder, because only such an object shows where the borrowed
            // ones end. If it predates the shard, it belongs to an earlier shard with the same name.
            None => self.source(last.name).is_none() && last.last().arrival >= self.created,
        }
    }

    /// Adds objects that fit, with their `first` and `last` readable headers.
    pub fn prepend(&mut self, numbers: Range<u64>, first: ObjectHeader, last: ObjectHeader) {
        let run = Run { first: numbers.start, generation: last.name.generation, source: self.source(last.name) };
        self.name_missing(run, numbers.end);
        self.runs.insert(0, run);
        self.oldest = Some(first);
        if self.newest.is_none() {
            self.newest = Some(last);
            self.end = numbers.end;
        }
    }

    /// Assigns a generation to the missing objects between an `earlier` run, which ends before `first`, and the chain.
    /// An operator can restore them only under their own names.
    ///
    /// The next header has their last record. If that is of a later generation, the earlier run cannot have written it.
    fn name_missing(&mut self, earlier: Run, first: u64) {
        let Some((later, next)) = self.runs.first_mut().zip(self.oldest.as_ref()) else { return };
        let Some(last) = next.previous.filter(|_| first < later.first && later.first == next.name.number) else {
            return;
        };
        let generation = (0..later.generation).find(|own| last.counter <= generation_end(*own));

        match generation {
            None => later.first = first,
            Some(generation) if generation > earlier.generation && later.source == earlier.source => {
                self.runs.insert(0, Run { first, generation, ..earlier });
            }
            Some(_) => {}
        }
    }

    /// `None` unless the chain continues `row`. The caller must add the bytes of the returned object, which no header has.
    pub fn join(mut self, row: &TierRow) -> Option<(Extension, ObjectHeader)> {
        if let Some(last) = row.next.checked_sub(1) {
            self.name_missing(row.run_of(last), row.next);
        }

        let oldest = self.oldest.filter(|oldest| follows(oldest, row.next, row.uploaded))?;
        let newest = self.newest?;
        let starts_later = row.next == 0 && self.runs[0].first > 0;
        self.runs[0].first = if starts_later { oldest.name.number } else { row.next };

        // Readers must meet the unreadable objects at the end too.
        let mut uploaded = newest.last();
        if self.end > newest.name.number + 1 {
            uploaded.counter = generation_end(newest.name.generation);
        }

        let extension = Extension {
            runs: self.runs,
            previous: if starts_later { oldest.previous } else { row.uploaded },
            earlier_bytes: if starts_later { oldest.earlier_bytes } else { row.uploaded_bytes },
            oldest: oldest.last(),
            next: self.end,
            uploaded,
            uploaded_bytes: newest.earlier_bytes,
        };
        Some((extension, newest))
    }
}
