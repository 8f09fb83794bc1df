//! Nodes take steps in the same shard at once. Each call can be paused or lose its reply, while records expire.

use super::{SHARD, arrival, counter, gunzip, json_lines, layout, record};
use crate::limits::RENEWAL_INTERVAL;
use crate::slots::Slots;
use crate::step::{Io, Step, Stop};
use anabranch_channel::{ChannelKey, Channels, Command, Cursor, Object, Presence, Progress, Range, Stage, Totals};
use anabranch_cluster::ReadGrant;
use anabranch_gateway::ChannelRead;
use anabranch_runtime::{BlockingInPlace, Env};
use anabranch_types::{ChannelCompression, Counter, RecordFormat, StreamUid, Timestamp};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const KEY: ChannelKey = ChannelKey { stream: StreamUid(1), id: 1 };
const RECORDS: u64 = 40;

struct World {
    env: Env,
    /// The shard has the records from `expired` up to `written`.
    written: Cell<u64>,
    expired: Cell<u64>,
    channels: RefCell<Channels>,
    /// The numbers of the records in each object.
    objects: RefCell<BTreeMap<(Object, u64), Vec<u64>>>,
}

impl World {
    fn one_in(&self, count: u64) -> bool {
        self.env.random.u64().is_multiple_of(count)
    }

    async fn travel(&self) -> Result<(), Stop> {
        self.env.sleep(Duration::from_millis(self.env.random.u64() % if self.one_in(8) { 400 } else { 4 })).await;
        if self.one_in(12) { Err(Stop::Unconfirmed) } else { Ok(()) }
    }

    async fn call<T>(&self, serve: impl FnOnce() -> T) -> Result<T, Stop> {
        self.travel().await?;
        let reply = serve();
        self.travel().await.map(|()| reply)
    }

    fn progress(&self) -> Progress {
        self.channels.borrow().progress(KEY)
    }

    async fn node(&self) {
        let slots = Arc::new(Slots::new()).for_channel(Default::default());
        loop {
            let stored = self.progress().cursors.get(&SHARD).copied();
            let cursor =
                stored.unwrap_or(Cursor { version: 0, next: counter(0), since: arrival(0), stage: Stage::Reading });
            if cursor.stage == Stage::Finished {
                return;
            }
            let layout = layout(RecordFormat::Json, ChannelCompression::None);
            drop(
                Step { io: self, env: &self.env, slots: &slots, layout, cursor, is_costly: false }
                    .take(stored.is_some())
                    .await,
            );
        }
    }

    /// Returns the totals, and the numbers of all records in the store.
    async fn run(seed: u64, retention: u64) -> (Totals, Vec<u64>) {
        let (written, expired, channels, objects) = Default::default();
        let world = World { env: Env::simulated(Timestamp::EPOCH, seed), written, expired, channels, objects };
        let time = async {
            for nth in 1..RECORDS * 2 {
                world.env.sleep(Duration::from_millis(60)).await;
                world.written.set(nth.min(RECORDS));
                world.expired.set(nth.saturating_sub(retention).min(RECORDS));
            }
        };
        futures::future::join4(time, world.node(), world.node(), world.node()).await;
        let mut stored: Vec<_> = world.objects.take().into_values().flatten().collect();
        stored.sort_unstable();
        (world.progress().totals, stored)
    }
}

impl Io for World {
    async fn probe(&self, _: Counter) -> Result<ReadGrant, Stop> {
        let grant = || ReadGrant {
            shard_no: 0,
            newest: (self.expired.get()..self.written.get()).next_back().map(counter),
            published: counter(self.written.get()),
            is_sealed: self.written.get() == RECORDS,
            visible_from: arrival(self.expired.get()),
            now: arrival(self.written.get()),
            is_metered: false,
        };
        self.call(grant).await
    }

    async fn read(&self, from: Counter) -> Result<(ChannelRead, Counter), Stop> {
        let data = |nth: u64| if nth.is_multiple_of(3) { "not JSON".to_owned() } else { nth.to_string() };
        let page = || {
            let first = from.log_index().max(self.expired.get());
            let end = self.written.get().min(first + 3);
            (
                ChannelRead::Records((first..end).map(|nth| record(nth, data(nth).as_bytes())).collect::<Vec<_>>()),
                counter(end),
            )
        };
        self.call(page).await
    }

    async fn swap(&self, expected: Option<u64>, cursor: Cursor, added: Totals) -> Result<(), Stop> {
        let swap = Command::Swap { shard: SHARD, expected, cursor: Some(cursor), added };
        let is_applied = self.call(|| self.channels.borrow_mut().apply(KEY, swap, &mut Vec::new())).await?;
        if is_applied { Ok(()) } else { Err(Stop::Stale) }
    }

    async fn presence(&self, object: Object, _: Counter, range: Range) -> Result<Presence, Stop> {
        Ok(match self.call(|| self.objects.borrow().contains_key(&(object, range.token))).await? {
            _ if self.one_in(4) => Presence::Unknown,
            true => Presence::Stored { bytes: 1 },
            false => Presence::Missing,
        })
    }

    async fn put(&self, object: Object, _: Counter, range: Range, body: Bytes) -> Result<(), Stop> {
        let lines = if object == Object::Records { json_lines(&body) } else { json_lines(&gunzip(&body)) };
        let number = |line: &serde_json::Value| line.as_u64().or_else(|| line["partition_key"].as_str()?.parse().ok());
        let numbers = lines.iter().map(|line| number(line).unwrap()).collect();
        if self.one_in(10) {
            self.env.sleep(RENEWAL_INTERVAL * 2).await;
        }
        self.call(|| drop(self.objects.borrow_mut().insert((object, range.token), numbers))).await
    }
}

#[tokio::test(start_paused = true)]
async fn each_record_is_in_one_object_and_is_counted_once() {
    let _inline = BlockingInPlace::on_this_thread();
    for seed in 0..40 {
        let (totals, stored) = World::run(seed, u64::MAX).await;
        assert_eq!(stored, Vec::from_iter(0..RECORDS), "seed {seed}");
        assert_eq!((totals.records, totals.dead_letters, totals.expired), (26, 14, None), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_record_is_reported_as_expired_and_never_counted_as_delivered() {
    let (_inline, mut expired_in_ranges) = (BlockingInPlace::on_this_thread(), 0);
    for seed in 0..120 {
        let (totals, stored) = World::run(seed, 4 + seed % 16).await;
        assert!(stored.is_sorted_by(|one, next| one < next), "seed {seed}: {stored:?}");
        let counted = totals.records + totals.dead_letters;
        assert!((counted..=counted + totals.expired_records).contains(&(stored.len() as u64)), "seed {seed}");
        for missing in (0..RECORDS).filter(|nth| !stored.contains(nth)).map(arrival) {
            assert!(totals.expired.is_some_and(|(from, until)| (from..=until).contains(&missing)), "seed {seed}");
        }
        expired_in_ranges += totals.expired_records;
    }
    assert!(expired_in_ranges > 0);
}

#[tokio::test(start_paused = true)]
async fn a_range_that_an_earlier_version_logged_gets_the_dead_letters_that_it_lacks() {
    let _inline = BlockingInPlace::on_this_thread();
    for letters in [vec![], vec![0]] {
        let (expired, channels, objects) = Default::default();
        let world =
            World { env: Env::simulated(Timestamp::EPOCH, 1), written: RECORDS.into(), expired, channels, objects };
        let counts = [4, letters.len() as u64];
        let range = Range { next: counter(6), since: arrival(5), arrival: arrival(0), token: 7, counts };
        let cursor = Some(Cursor { version: 1, next: counter(0), since: arrival(0), stage: Stage::Uploading(range) });
        let log = Command::Swap { shard: SHARD, expected: None, cursor, added: Totals::default() };
        world.channels.borrow_mut().apply(KEY, log, &mut Vec::new());
        world.objects.borrow_mut().insert((Object::DeadLetters, 7), letters);
        world.node().await;
        assert_eq!(world.objects.borrow()[&(Object::DeadLetters, 7)], [0, 3]);
        assert_eq!(world.progress().totals.dead_letters, 14);
    }
}
