//! A generated source, an empty target, and the runs of a mirror between them.

use crate::kinesis::{Kinesis, Vendor};
use crate::server::Server;
use crate::stream::{AGGREGATE_PREFIX, Record, Stream, range};
use anabranch_mirror::{Destination, Mirror, Options, Source};
use anabranch_runtime::{Random, SeededRandom};
use anabranch_types::HashKeyRange;
use std::future::pending;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

/// Ends a following run that has too little to write. It exceeds the wait of a take-over.
const RUN_TIME_MAX: Duration = Duration::from_secs(20);

pub struct Scenario {
    pub source: Arc<Server>,
    pub target: Arc<Server>,
    pub directory: TempDir,
    /// The mirror compares records by content, so equal ones are the hard case.
    has_equal_records: bool,
    pub allow_foreign_records: bool,
    take_over: bool,
    random: SeededRandom,
}

impl Scenario {
    pub async fn new(seed: u64, target: Vendor) -> Self {
        let random = SeededRandom::new(seed);
        let vendor = if random.u64() & 1 == 0 { Vendor::Aws } else { Vendor::Anabranch };
        let mut source = Kinesis::new(vendor, random.u64());
        let ranges = match NonZeroU32::new(source.below(4) as u32) {
            Some(count) => HashKeyRange::tiles(count),
            // The parents of such shards have expired.
            None => vec![range(0, 999), range(1000, 1 << 100), range((1 << 100) + 1, u128::MAX)],
        };
        source.stream = Some(Stream::new(ranges, source.now()));
        let scenario = Scenario {
            source: Server::start(source).await,
            target: Server::start(Kinesis::new(target, random.u64())).await,
            directory: tempfile::tempdir().unwrap(),
            has_equal_records: random.u64() & 1 == 0,
            allow_foreign_records: false,
            take_over: false,
            random,
        };
        scenario.reshard_source();
        scenario
    }

    pub fn below(&self, bound: usize) -> usize {
        (self.random.u64() % bound as u64) as usize
    }

    /// Puts bursts of records, and may reshard between them.
    pub fn grow_source(&self) {
        self.put_burst();
        if self.below(2) == 0 {
            self.reshard_source();
        }
        self.put_burst();
    }

    fn put_burst(&self) {
        let mut source = self.source.kinesis();
        let now = source.now();
        let open = source.stream().open_shards();
        let shard = open[self.below(open.len())];
        for _ in 0..=self.below(16) {
            let prefix = if self.below(10) == 0 { AGGREGATE_PREFIX } else { "" };
            let content = if self.has_equal_records { self.random.u64() & 1 } else { self.random.u64() };
            let record = Record { key: format!("key {}", self.below(4)), base64: format!("{prefix}{content:016x}") };
            source.stream().append(shard, record, now);
        }
    }

    fn reshard_source(&self) {
        let mut source = self.source.kinesis();
        let stream = source.stream();
        let open = stream.open_shards();
        let at = self.below(open.len());
        if at > 0 && self.below(3) > 0 {
            stream.merge(open[at - 1], open[at]);
        } else {
            // Halving often re-creates the range of an ancestor.
            let parent = stream.shards[open[at]].range;
            stream.split(open[at], parent.start().0.midpoint(parent.end().0) + 1);
        }
    }

    fn state_path(&self) -> PathBuf {
        self.directory.path().join("state")
    }

    /// Cuts the state file at any byte after its header, as a power loss can.
    pub fn age_state(&self) {
        let Ok(state) = std::fs::read(self.state_path()) else { return };
        let header: usize = state.split_inclusive(|byte| *byte == b'\n').take(2).map(<[u8]>::len).sum();
        let entries = state.len() - header;
        let lost_max = if self.below(3) == 0 { entries } else { entries.min(4000) };
        std::fs::write(self.state_path(), &state[..state.len() - self.below(lost_max + 1)]).unwrap();
    }

    pub fn lose_state(&mut self) {
        if self.state_path().exists() {
            std::fs::remove_file(self.state_path()).unwrap();
        }
        self.take_over = true;
    }

    pub fn options(&self) -> Options {
        Options {
            state: self.state_path(),
            poll_interval: Duration::from_secs(1),
            take_over: self.take_over,
            allow_foreign_records: self.allow_foreign_records,
            ..Options::default()
        }
    }

    pub async fn open_source(&self) -> Source {
        Source::of_stream(self.source.client("source")).await.unwrap()
    }

    pub fn destination(&self) -> Destination {
        Destination::Stream(Box::new(self.target.client("target")))
    }

    /// Follows the source while it grows, and kills the mirror right after one of its writes.
    pub async fn follow_until_killed(&self) {
        self.grow_source();
        let source = self.open_source().await;
        let options = Options { follow: true, ..self.options() };
        let produce = async {
            sleep(Duration::from_millis(self.below(5000) as u64)).await;
            self.grow_source();
            pending::<()>().await;
        };
        let kill = timeout(RUN_TIME_MAX, self.target.wait_for_writes(1 + self.below(12) as u64));
        tokio::select! {
            biased;
            _ = kill => {}
            () = produce => {}
            result = copy(source, self.destination(), options) => panic!("the mirror ended: {result:?}"),
        }
    }

    pub async fn catch_up(&self) -> anyhow::Result<()> {
        copy(self.open_source().await, self.destination(), self.options()).await
    }

    /// Every record is in a shard of its original's range, once, and in the order that the target can keep.
    pub fn assert_copied(&self) {
        let mut source = self.source.kinesis();
        let mut target = self.target.kinesis();
        assert_eq!(target.stream().open_ranges(), source.stream().open_ranges());
        for hash_key in source.stream().starting_keys().union(&target.stream().starting_keys()) {
            let mut originals = source.stream().lineage(*hash_key);
            let mut copies = target.stream().lineage(*hash_key);
            if target.vendor == Vendor::Aws {
                originals.iter_mut().chain(&mut copies).for_each(|(_, records)| group_by_key(records));
            }
            assert_eq!(copies, originals, "the records of hash key {hash_key}");
        }
    }
}

/// Removes the order between different keys. An aggregate can hold any key, so it keeps its place.
fn group_by_key(records: &mut [Record]) {
    for plain in records.split_mut(|record| record.base64.starts_with(AGGREGATE_PREFIX)) {
        plain.sort_by(|one, other| one.key.cmp(&other.key));
    }
}

/// One run. Dropping the future ends all its tasks at once, as `kill -9` does.
pub async fn copy(source: Source, destination: Destination, options: Options) -> anyhow::Result<()> {
    let run = Box::pin(async {
        let mirror = Mirror::open(source, destination, options).await?;
        let is_complete = mirror.run(Box::pin(pending())).await?;
        assert!(is_complete);
        anyhow::Ok(())
    });
    LocalSet::new().run_until(run).await
}
