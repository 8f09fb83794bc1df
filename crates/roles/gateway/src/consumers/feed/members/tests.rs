use super::*;
use anabranch_cluster::{Attempt, ReadReply, RecordOut, ShardKey};
use anabranch_types::{GroupId, ShardId, StreamUid, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::time::Duration;

const READERS: usize = 3;
const MEMORY_BYTES: usize = 4_000;

type Reply = FeedReply<Arc<SharedPage>>;

#[derive(Debug, Clone)]
enum Step {
    Put,
    /// The leader serves the next poll, or its reply arrives.
    Round,
    /// The records of the reply in flight cannot be fetched.
    LosePages,
    /// The previous reply arrives instead of the one in flight.
    Repeat,
    Read(usize),
    TimeOut(usize),
    Leave(usize),
    Pass(u64),
}

#[derive(Default)]
struct Reader {
    id: Option<MemberId>,
    /// The number of records that it has.
    next: u64,
    /// The next round and the number of records when its current read began.
    began: Option<(u64, u64)>,
}

/// A feed of one shard, whose records have consecutive log indexes.
#[derive(Default)]
struct Model {
    members: Members,
    positions: BTreeMap<MemberId, u64>,
    in_flight: Option<Reply>,
    previous: Option<Reply>,
    records: u64,
    readers: [Reader; READERS],
    now: Monotonic,
}

fn at(index: u64) -> Counter {
    Counter::new(0, index, 0)
}

fn request(from: u64) -> ReadRequest {
    ReadRequest {
        group: GroupId(1),
        shard: ShardKey { stream: StreamUid(1), shard: ShardId(0) },
        from: at(from),
        records_max: 100,
        bytes_max: 600,
        wait_max: Duration::MAX,
        subscription: None,
        attempt: Attempt::First,
        confirmation: None,
    }
}

fn page(indexes: std::ops::Range<u64>) -> Arc<SharedPage> {
    let next = at(indexes.end);
    let record = |index| RecordOut {
        counter: at(index),
        arrival: Timestamp::EPOCH,
        partition_key: Some("k".into()),
        data: vec![7; 99].into(),
    };
    let records = indexes.map(record).collect();
    SharedPage::copy_of(ReadReply { records, next, millis_behind_latest: 0, ended: false, trimmed: None }).unwrap()
}

impl Model {
    fn run(&mut self, step: &Step, memory: &MemoryBudget) {
        match *step {
            Step::Put => self.records += 1,
            Step::Round => match self.in_flight.take() {
                Some(reply) => drop(self.members.receive(self.previous.insert(reply).clone(), self.now)),
                None => self.serve(),
            },
            Step::LosePages => self.in_flight = self.in_flight.take().map(|reply| reply.convert(|_| None)),
            Step::Repeat => self.in_flight = self.in_flight.take().map(|reply| self.previous.clone().unwrap_or(reply)),
            Step::Read(nth) => self.read(nth, memory),
            Step::TimeOut(nth) => {
                let Reader { id: Some(id), began: Some((round, records)), next } = self.readers[nth] else { return };
                let page = self.members.take_empty(id, round);
                assert!(page.is_none() || next >= records, "a stale heartbeat");
                self.finish(nth, page);
            }
            Step::Leave(nth) => self.finish(nth, None),
            Step::Pass(millis) => self.now += Duration::from_millis(millis),
        }
    }

    fn serve(&mut self) {
        let Some(poll) = self.members.next_poll(FeedId(1)) else {
            (0..READERS).for_each(|nth| self.finish(nth, None));
            *self = Model { records: self.records, readers: std::mem::take(&mut self.readers), ..Model::default() };
            return;
        };
        self.positions.retain(|id, _| !poll.left.contains(id));
        self.positions.extend(poll.joined.iter().map(|(id, read)| (*id, read.from.log_index())));
        let fed = self.members.by_id.iter().filter(|(_, member)| !member.is_dismissed).map(|(id, _)| id);
        assert!(fed.eq(self.positions.keys()), "both sides have the same members");

        let mut reply = FeedReply { tip: Some(at(self.records)), ..FeedReply::empty(poll.round) };
        for (id, from) in self.positions.iter_mut().filter(|(_, from)| **from < self.records) {
            reply.pages.push(FeedPage { members: vec![*id], read: page(*from..self.records) });
            *from = self.records;
        }
        self.in_flight = Some(reply);
    }

    fn read(&mut self, nth: usize, memory: &MemoryBudget) {
        let reader = &mut self.readers[nth];
        reader.id = reader.id.or_else(|| self.members.join(request(reader.next), memory.clone()));
        let Some(id) = reader.id else { return };
        reader.began.get_or_insert((self.members.next_round(), self.records));
        if let Poll::Ready(page) = self.members.take(id, &request(reader.next), self.now, Waker::noop()) {
            self.finish(nth, page);
        }
    }

    /// Without a page, the reader leaves and reads up to the tip by itself.
    fn finish(&mut self, nth: usize, page: Option<Page>) {
        let reader = &mut self.readers[nth];
        reader.began = None;
        let Some(reply) = page.map(Page::into_reply) else {
            reader.id.take().into_iter().for_each(|id| self.members.leave(id));
            reader.next = self.records;
            return;
        };
        assert!(reply.records.counted_bytes() <= request(0).bytes_max);
        for record in reply.records.to_vec() {
            assert_eq!(record.counter, at(reader.next));
            reader.next += 1;
        }
        assert_eq!(reply.next, at(reader.next));
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => Just(Step::Put),
        16 => Just(Step::Round),
        1 => Just(Step::LosePages),
        1 => Just(Step::Repeat),
        12 => (0..READERS).prop_map(Step::Read),
        3 => (0..READERS).prop_map(Step::TimeOut),
        1 => (0..READERS).prop_map(Step::Leave),
        1 => (0..1_500_u64).prop_map(Step::Pass),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn a_member_advances_only_past_the_records_that_it_gets(steps in prop::collection::vec(step(), 0..120)) {
        let memory = MemoryBudget::new(MEMORY_BYTES);
        let mut model = Model::default();
        steps.iter().for_each(|step| model.run(step, &memory));
        model.members.close();
        prop_assert_eq!(memory.free_bytes(), MEMORY_BYTES);
    }
}

#[test]
fn many_joins_take_several_polls_and_only_the_last_waits() {
    let mut members = Members::default();
    for _ in 0..=2 * NEWS_MAX {
        members.join(request(0), MemoryBudget::unbounded());
    }
    let polls = [(); 3].map(|()| members.next_poll(FeedId(1)).unwrap());
    assert_eq!(polls.map(|poll| (poll.joined.len(), poll.waits)), [(NEWS_MAX, false), (NEWS_MAX, false), (1, true)]);
}

#[test]
fn each_member_pays_for_a_shared_page_until_it_is_sent_or_stale() {
    let accounts = [(); 2].map(|()| MemoryBudget::new(MEMORY_BYTES));
    let are_charged = || accounts.each_ref().map(|memory| memory.free_bytes() < MEMORY_BYTES);
    let mut members = Members::default();
    let ids = accounts.clone().map(|memory| members.join(request(0), memory).unwrap());
    members.next_poll(FeedId(1));
    let pages = vec![FeedPage { members: ids.to_vec(), read: page(0..1) }];
    members.receive(FeedReply { pages, ..FeedReply::empty(0) }, Monotonic::ZERO);

    let taken = members.take(ids[0], &request(0), Monotonic::from_millis(300), Waker::noop());
    let Poll::Ready(Some(mut taken)) = taken else { panic!("a page is queued") };
    let grant = taken.grant.take();
    let reply = taken.into_reply();
    assert_eq!((reply.millis_behind_latest, are_charged()), (300, [true, true]));
    drop(grant);
    assert_eq!(are_charged(), [false, true]);

    members.next_poll(FeedId(1));
    members.receive(FeedReply::empty(1), Monotonic::ZERO + SLOW_AFTER);
    assert_eq!(are_charged(), [false, false]);
    assert_eq!(members.next_poll(FeedId(1)).unwrap().left, [ids[1]]);
}
