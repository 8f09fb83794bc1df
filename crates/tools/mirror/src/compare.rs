//! Matches a twin's records with the source's by content. Copies may be out of order, but only within one batch.

use crate::record::{BATCH_RECORDS_MAX, Record};
use crate::source::Pages;

/// A record without its content.
#[derive(Debug, Clone, Default)]
pub(crate) struct Fingerprint {
    pub digest: u64,
    pub number: String,
    pub arrival_ms: u64,
    pub bytes: u64,
}

impl Fingerprint {
    pub fn of(record: &Record) -> Self {
        let number = record.number.clone();
        let bytes = record.data_bytes() as u64;
        Fingerprint { digest: record.digest(), number, arrival_ms: record.arrival_ms, bytes }
    }
}

/// The next records of a shard.
pub(crate) struct Window<'a> {
    pages: Option<Pages<'a>>,
    pub records: Vec<Fingerprint>,
}

impl<'a> Window<'a> {
    pub fn new(pages: Pages<'a>) -> Self {
        Window { pages: Some(pages), records: Vec::new() }
    }

    /// Reads until it holds `count` records. It ends at the shard's tip, or before the first record that is not wanted.
    pub async fn fill(&mut self, count: usize, is_wanted: impl Fn(&Record) -> bool) -> anyhow::Result<()> {
        while self.records.len() < count
            && let Some(pages) = &mut self.pages
        {
            let page = pages.next().await?;
            let wanted = page.records.iter().take_while(|record| is_wanted(record)).count();
            self.records.extend(page.records[..wanted].iter().map(Fingerprint::of));
            if page.is_last || page.is_tip || wanted < page.records.len() {
                self.pages = None;
            }
        }
        Ok(())
    }
}

pub(crate) struct Alignment {
    /// The longest prefixes that hold the same records have this length.
    pub common: usize,
    /// The number of copies before the first one without an original.
    pub matched: usize,
    /// For each original of the first batch, whether it is among those.
    pub is_copied: Vec<bool>,
}

pub(crate) fn align(originals: &[Fingerprint], copies: &[Fingerprint]) -> Alignment {
    let mut is_copied = vec![false; originals.len().min(BATCH_RECORDS_MAX)];
    let mut common = 0;
    let mut matched = 0;
    let mut reach = 0;
    for copy in copies {
        let original = (common..is_copied.len()).find(|at| !is_copied[*at] && originals[*at].digest == copy.digest);
        let Some(at) = original else { break };
        is_copied[at] = true;
        matched += 1;
        reach = usize::max(reach, at + 1);
        if reach == matched {
            common = matched;
        }
    }
    Alignment { common, matched, is_copied }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    #[test]
    fn the_common_prefix_is_the_longest_with_the_same_records_on_both_sides() {
        let sorted = |records: &[Fingerprint]| {
            let mut digests: Vec<_> = records.iter().map(|record| record.digest).collect();
            digests.sort_unstable();
            digests
        };
        for seed in 0..2000 {
            let random = SeededRandom::new(seed);
            let record = |_| Fingerprint { digest: random.u64() % 3, ..Fingerprint::default() };
            let [originals, copies] = [10, 8].map(|count| (0..count).map(record).collect::<Vec<_>>());
            let found = align(&originals, &copies);
            let longest = (0..=8).rfind(|count| sorted(&originals[..*count]) == sorted(&copies[..*count]));
            assert_eq!(Some(found.common), longest, "{seed}");
            let copied = (0..10).filter(|at| found.is_copied[*at]).map(|at| originals[at].clone());
            assert_eq!(sorted(&copied.collect::<Vec<_>>()), sorted(&copies[..found.matched]), "{seed}");
        }
    }
}
