use super::*;
use anabranch_cluster::{Attempt, RecordOut, ShardKey};
use anabranch_types::{GroupId, ShardId, StreamUid, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::time::Duration;

#[derive(Debug, Clone)]
enum Step {
    Put(u32),
    /// A reader joins a shard this many entries behind the tip.
    Join(u32, u64),
    Leave(u64),
    NoteChanges,
    Check,
    ServeOne,
}

/// A group whose log has one record per entry.
#[derive(Default)]
struct Model {
    roster: Roster,
    log: Vec<ShardNo>,
    watched_since: BTreeMap<ShardNo, Counter>,
    changes: Vec<(ShardNo, Range<Counter>)>,
    /// Each member's shard, first position and records.
    readers: BTreeMap<MemberId, (ShardNo, Counter, Vec<Counter>)>,
    joins: u64,
}

fn at(index: u64) -> Counter {
    Counter::new(0, index, 0)
}

fn records_of(log: &[ShardNo], no: ShardNo, from: Counter) -> Vec<Counter> {
    let own = (0..).zip(log).filter(|(_, shard)| **shard == no);
    own.map(|(index, _)| at(index)).filter(|counter| *counter >= from).collect()
}

impl Model {
    fn run(&mut self, step: &Step) {
        let entries = self.log.len() as u64;
        match *step {
            Step::Put(no) => {
                let no = ShardNo(no);
                self.changes.extend(self.watched_since.remove(&no).map(|since| (no, since..at(entries))));
                self.log.push(no);
            }
            Step::Join(no, behind) => self.join(ShardNo(no), at(entries.saturating_sub(behind))),
            Step::Leave(id) => {
                self.readers.remove(&MemberId(id));
                self.roster.remove(vec![MemberId(id)]);
            }
            Step::NoteChanges => self.changes.drain(..).for_each(|(no, empty)| self.roster.note_change(no, empty)),
            Step::Check => self.roster.make_all_due(),
            Step::ServeOne => self.serve_one(at(entries)),
        }
    }

    fn join(&mut self, no: ShardNo, from: Counter) {
        let id = MemberId(self.joins);
        self.joins += 1;
        let read = ReadRequest {
            group: GroupId(1),
            shard: ShardKey { stream: StreamUid(1), shard: ShardId(no.0) },
            from,
            records_max: usize::MAX,
            bytes_max: u64::MAX,
            wait_max: Duration::MAX,
            subscription: None,
            attempt: Attempt::First,
            confirmation: None,
        };
        self.roster.add(no, Member { id, read });
        self.readers.insert(id, (no, from, Vec::new()));
    }

    /// Offers the read of each member to all members.
    fn serve_one(&mut self, next: Counter) {
        let Some((no, shard)) = self.roster.next_due() else { return };
        if !std::mem::replace(&mut shard.is_watched, true) {
            assert!(self.watched_since.insert(no, next).is_none());
        }
        for nth in 0..shard.members.len() {
            let from = shard.members[nth].read.from;
            let counters = records_of(&self.log, no, from);
            let record = |&counter| RecordOut {
                counter,
                arrival: Timestamp::EPOCH,
                partition_key: Some("k".into()),
                data: "data".into(),
            };
            let records = counters.iter().map(record).collect();
            let reply = ReadReply { records, next, millis_behind_latest: 0, ended: false, trimmed: None };
            for member in &mut shard.members {
                if member.advance(from, &reply) {
                    self.readers.get_mut(&member.id).expect("it has not left").2.extend(&counters);
                }
            }
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..3_u32).prop_map(Step::Put),
        3 => (0..3_u32, 0..6_u64).prop_map(|(no, behind)| Step::Join(no, behind)),
        1 => (0..8_u64).prop_map(Step::Leave),
        3 => Just(Step::NoteChanges),
        1 => Just(Step::Check),
        4 => Just(Step::ServeOne),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn a_member_gets_each_record_once_however_puts_race_with_its_join(steps in prop::collection::vec(step(), 0..60)) {
        let mut model = Model::default();
        steps.iter().chain([&Step::NoteChanges]).for_each(|step| model.run(step));
        while model.roster.has_due() {
            model.run(&Step::ServeOne);
        }
        for (no, from, received) in model.readers.values() {
            prop_assert_eq!(received, &records_of(&model.log, *no, *from));
        }
    }
}
