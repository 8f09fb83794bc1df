//! The statistics of a seed.

use super::problem::{Kind, Problem};
use super::sim_fs::FaultCounts;

/// The minimum number of entries that a seed must make durable.
pub const APPENDS_MIN: u64 = 200;

#[derive(Debug, Clone, Copy, Default)]
pub struct Report {
    pub faults: FaultCounts,
    /// Entries acknowledged as durable.
    pub appends: u64,
    /// The number of groups, and how many of them got a durable entry.
    pub groups: usize,
    pub groups_appended: usize,
    /// Durable purges that removed something.
    pub purges: u64,
    pub segments_begun: u64,
    pub segments_recycled: u64,
    pub rejected_full: u64,
    pub quarantined: u64,
    pub flips_lost_last_batch: u64,
    /// A digest of everything that was read back, to compare two runs of a seed.
    pub digest: u32,
}

impl FaultCounts {
    /// The count of each kind of fault, by name.
    pub fn named(&self) -> [(&'static str, u64); 9] {
        [
            ("power cuts", self.power_cuts),
            ("process deaths", self.process_deaths),
            ("torn writes", self.torn_writes),
            ("failed syncs", self.failed_syncs),
            ("forgotten pages read", self.forgotten_pages_read),
            ("failed writes", self.failed_writes),
            ("full disk", self.full_disk),
            ("flips in confirmed batches", self.flips_in_confirmed_batches),
            ("flips in the last batch", self.flips_in_last_batch),
        ]
    }

    fn add(&mut self, other: &Self) {
        self.power_cuts += other.power_cuts;
        self.process_deaths += other.process_deaths;
        self.torn_writes += other.torn_writes;
        self.failed_syncs += other.failed_syncs;
        self.forgotten_pages_read += other.forgotten_pages_read;
        self.failed_writes += other.failed_writes;
        self.full_disk += other.full_disk;
        self.flips_in_confirmed_batches += other.flips_in_confirmed_batches;
        self.flips_in_last_batch += other.flips_in_last_batch;
    }
}

impl Report {
    pub fn add(&mut self, other: &Self) {
        self.faults.add(&other.faults);
        self.appends += other.appends;
        self.groups += other.groups;
        self.groups_appended += other.groups_appended;
        self.purges += other.purges;
        self.segments_begun += other.segments_begun;
        self.segments_recycled += other.segments_recycled;
        self.rejected_full += other.rejected_full;
        self.quarantined += other.quarantined;
        self.flips_lost_last_batch += other.flips_lost_last_batch;
        self.digest = self.digest.rotate_left(1) ^ other.digest;
    }

    /// Fails if the seed exercised too little.
    pub fn check_coverage(self) -> Result<Self, Problem> {
        let groups = self.groups >= 4 && self.groups_appended == self.groups;
        let requests = self.appends >= APPENDS_MIN && self.purges > 0 && self.segments_begun > 1;
        let crashes = self.faults.power_cuts + self.faults.process_deaths >= 2;
        if groups && requests && crashes {
            Ok(self)
        } else {
            Err(Problem::new(Kind::TooLittleCoverage, format!("{self:?}")))
        }
    }
}
