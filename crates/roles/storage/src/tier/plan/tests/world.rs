//! One tiered shard, and the events that no plan controls.

use super::leader::Flaw;
use super::store::{Harm, Store};
use crate::tier::plan::release::{Checks, STALE_AFTER};
use anabranch_cluster::ShardKey;
use anabranch_shard::*;
use anabranch_types::*;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub const KEY: ShardKey = ShardKey { stream: StreamUid(1), shard: ShardId(0) };
pub const RETENTION: Duration = Duration::from_secs(300);
const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub enum Event {
    Put,
    /// Uploads one object, after some more puts.
    Upload {
        puts: usize,
    },
    Wait {
        seconds: u64,
    },
    Trim {
        nth: usize,
    },
    /// A verification reports it, or else the earlier checks grow stale. No plan could know of it sooner.
    Harm {
        age: usize,
        harm: Harm,
        is_reported: bool,
    },
    /// Takes an image of the disk.
    Save,
    /// Returns to the image, and accepts some puts before the row is marked as stale.
    RollBack {
        puts: usize,
    },
    /// A new cluster borrows the objects of the image, and adopts them.
    RestoreBackup,
}

#[derive(Clone, Default)]
pub struct Disk {
    pub state: GroupState,
    log_index: u64,
    /// Each has one record. Released ones stay in this list.
    chunks: Vec<StoredChunk>,
}

#[derive(Default)]
pub struct World {
    pub disk: Disk,
    image: Disk,
    pub store: Arc<Store>,
    /// The earlier clusters. Their number is the id of the present one.
    pub sources: Vec<Source>,
    generation: u8,
    pub now: Timestamp,
    /// The arrival of the newest record that an operator has trimmed.
    trimmed: Timestamp,
    pub checks: Checks,
    pub reported: Option<Range<Counter>>,
    pub flaw: Option<Flaw>,
}

fn mark(chunk: &StoredChunk) -> RecordMark {
    RecordMark { counter: chunk.last(), arrival: chunk.arrival() }
}

impl World {
    pub fn new(flaw: Option<Flaw>) -> Self {
        let mut world = World { flaw, now: Timestamp::from_millis(1_000_000), ..World::default() };
        world.create_shard();
        world.image = world.disk.clone();
        world
    }

    fn create_shard(&mut self) {
        let epoch = ShardEpoch { created_s: 0, shard: KEY.shard };
        let create = CreateShards {
            stream: KEY.stream,
            name: StreamName::new("orders").unwrap(),
            account: AccountId::DEFAULT,
            created: Timestamp::EPOCH,
            retention: RETENTION,
            retention_change: 0,
            shards: vec![NewShard { epoch, range: HashKeyRange::FULL, parents: Parents::None }],
        };
        self.apply(Init { generation: self.generation, policy: Policy::default() }.encode());
        self.apply(EnableExtents.encode());
        self.apply(create.encode());
        self.step(TierStep::Configure { stream: KEY.stream, version: 1, local_retention: Some(2 * SECOND) });
    }

    pub fn own(&self) -> Source {
        (ClusterId(self.sources.len() as u128), KEY.stream)
    }

    pub fn shard(&self) -> &Shard {
        self.disk.state.shard(KEY.stream, KEY.shard).unwrap()
    }

    pub fn row(&self) -> TierRow {
        self.shard().tier.as_deref().cloned().unwrap_or_default()
    }

    fn local_chunks(&self) -> impl Iterator<Item = &StoredChunk> {
        let extents = &self.shard().extents;
        self.disk.chunks.iter().filter(|chunk| extents.iter().any(|own| (own.first..=own.last).contains(&chunk.last())))
    }

    /// The records that have an intact copy, and have neither expired nor been trimmed. Unused objects count too.
    pub fn live_records(&self) -> BTreeSet<Timestamp> {
        let objects = self.store.0.lock();
        let tiered = objects.values().flat_map(|object| object.intact.iter().copied());
        let all = self.local_chunks().map(StoredChunk::arrival).chain(tiered);
        all.filter(|arrival| *arrival > self.trimmed && arrival.plus(RETENTION) >= self.now).collect()
    }

    fn apply(&mut self, command: Bytes) {
        let mut effects = Effects::new();
        self.disk.log_index += 1;
        self.disk.state.apply(self.disk.log_index, &command, &mut effects).unwrap();
        for mutation in effects.take_mutations() {
            if let Mutation::PutChunk { key, value, .. } = mutation {
                self.disk.chunks.push(StoredChunk::of_entry(&key, &value).unwrap());
            }
        }
    }

    pub fn step(&mut self, step: TierStep) {
        self.apply(Tier { steps: vec![step] }.encode());
    }

    pub fn object_step(&mut self, step: ObjectStep) {
        self.step(TierStep::Shard(KEY.stream, KEY.shard, step));
    }

    pub fn undergo(&mut self, event: Event) {
        match event {
            Event::Put => self.put(1),
            Event::Upload { puts } => {
                self.put(puts);
                self.upload();
            }
            Event::Wait { seconds } => self.wait(Duration::from_secs(seconds)),
            Event::Trim { nth } => self.trim(nth),
            Event::Harm { age, harm, is_reported } => match self.store.harm(age, harm) {
                Some(counters) if is_reported && self.reported.is_none() => self.reported = Some(counters),
                _ => self.wait(STALE_AFTER),
            },
            Event::Save => self.image = self.disk.clone(),
            Event::RollBack { puts } => {
                self.lose_disk();
                self.put(puts);
                self.step(TierStep::MarkStale {
                    generation: self.generation,
                    shards: [(KEY.stream, KEY.shard)].into(),
                });
            }
            Event::RestoreBackup => self.restore_backup(),
        }
        self.wait(SECOND);
    }

    fn wait(&mut self, time: Duration) {
        self.now = self.now.plus(time);
        self.apply(Tick { now: self.now }.encode());
    }

    fn put(&mut self, count: usize) {
        for _ in 0..count {
            self.now = self.now.plus(SECOND);
            let mut builder = PutBuilder::new(self.now, 0);
            builder.begin_request(RequestId(self.now.as_millis().into()), self.now, 1).unwrap();
            builder.begin_item(self.shard().no);
            builder.push(HashKey::MIN, b"key", b"data");
            self.apply(builder.finish());
        }
    }

    fn upload(&mut self) {
        let row = self.row();
        let chunks =
            Vec::from_iter(self.local_chunks().filter(|own| own.last() >= counter_after(row.uploaded)).cloned());
        let Some(last) = chunks.last().map(mark).filter(|_| !row.is_stale) else { return };

        let (cluster, stream) = self.own();
        let generation = self.generation;
        let number = row.next;
        let name = ObjectName { cluster, stream, shard: KEY.shard, number, generation };
        let mut builder = ObjectBuilder::new(name, row.uploaded, 0);
        chunks.chunks(1).for_each(|page| builder.add(page));

        self.object_step(ObjectStep::Begin { generation, number, last });
        self.store.insert(builder.finish(last).unwrap());
        self.object_step(ObjectStep::Finish { generation, number, bytes: 1, kept_from: self.shard().kept_from() });
    }

    fn trim(&mut self, nth: usize) {
        let Some(nth) = nth.checked_rem(self.disk.chunks.len()) else { return };
        let last = mark(&self.disk.chunks[nth]);
        let cut = ShardCut { stream: KEY.stream, shard: KEY.shard, last, bytes: 1 };
        self.trimmed = self.trimmed.max(last.arrival);
        self.apply(Trim { number: self.now.as_millis(), cuts: vec![cut] }.encode());
    }

    fn lose_disk(&mut self) {
        self.disk = self.image.clone();
        self.generation += 1;
        self.checks = Checks::default();
        self.reported = None;
    }

    fn restore_backup(&mut self) {
        self.lose_disk();
        let row = self.row().referenced(self.own());
        let cut = self.shard().cut;
        let visible_from = self.disk.state.visible_from(self.shard());

        self.sources.push(self.own());
        self.disk.state = GroupState::new();
        self.create_shard();
        if let Some(row) = row {
            let import = ImportRow { stream: KEY.stream, shard: KEY.shard, row, visible_from, cut };
            self.step(TierStep::Import(Box::new(import)));
        }
        self.image = self.disk.clone();
    }
}
