//! The state machine and the coordinator together, on one stream.

use crate::*;
use anabranch_types::{Counter, MapVersion, Monotonic, SequenceNumber, ShardEpoch, ShardId, StreamUid, Timestamp};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Default)]
struct World {
    leases: Leases,
    coordinator: Coordinator,
    stored: BTreeMap<Vec<u8>, Vec<u8>>,
    shards: Vec<ShardInfo>,
    version: u64,
    now: Monotonic,
}

fn key() -> GroupKey {
    GroupKey { stream: StreamUid(1), name: "billing".to_owned() }
}

fn checkpoint(shard: ShardId, counter: u64, sub_sequence_number: Option<u64>) -> Checkpoint {
    let (epoch, counter) = (ShardEpoch { created_s: 1, shard }, Counter::from_bits(counter).unwrap());
    Checkpoint { sequence_number: SequenceNumber { epoch, counter, arrival_s: 1 }, sub_sequence_number }
}

impl World {
    fn with_shards(count: u32) -> World {
        let shards = (0..count).map(|id| ShardInfo { id: ShardId(id), parents: [None; 2], closed_at: None }).collect();
        World { shards, ..World::default() }
    }

    fn apply(&mut self, command: Command) -> Result<Option<WorkerId>, LeaseError> {
        let mut rows = Vec::new();
        let result = self.leases.apply(&key(), command, &mut rows);
        assert!(result.is_ok() || rows.is_empty());
        for (key, value) in rows {
            match value {
                Some(value) => self.stored.insert(key, value),
                None => self.stored.remove(&key),
            };
        }
        result
    }

    fn plan(&mut self) -> Option<Command> {
        self.coordinator.note_serving(&self.leases, self.now);
        self.plan_without_service()
    }

    fn plan_without_service(&mut self) -> Option<Command> {
        let shards = |_| Some(self.shards.clone());
        let version = MapVersion(self.version);
        self.coordinator.plan(&self.leases, version, |_| version, shards, self.now).pop().map(|(_, plan)| plan)
    }

    fn settle(&mut self) {
        while let Some(plan) = self.plan() {
            self.apply(plan).unwrap();
            self.coordinator.finish_plan();
        }
    }

    fn renew(&mut self, worker: WorkerId) -> Result<(), Expiring> {
        self.coordinator.renew(&self.leases, &key(), worker, self.now)
    }

    fn pass_outage(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            assert_eq!(self.plan_without_service(), None, "no deadline passes during an outage");
        }
        self.settle();
    }

    fn join_at(&mut self, name: &str, start: Start) -> WorkerId {
        let create = Some((start, MapVersion(self.version)));
        let worker = self.apply(Command::Join { name: name.to_owned(), create, lease_time: None }).unwrap().unwrap();
        self.settle();
        worker
    }

    fn join(&mut self, name: &str) -> WorkerId {
        self.join_at(name, Start::Oldest)
    }

    /// Closes `parents` at second 100 and opens `children` shards.
    fn reshard(&mut self, parents: &[u32], children: u32) {
        for shard in self.shards.iter_mut().filter(|shard| parents.contains(&shard.id.0)) {
            shard.closed_at = Some(Timestamp::from_millis(100_000));
        }
        let first = self.shards.last().unwrap().id.0 + 1;
        let parents = [0, 1].map(|nth| parents.get(nth).copied().map(ShardId));
        self.shards.extend((first..first + children).map(|id| ShardInfo { id: ShardId(id), parents, closed_at: None }));
        self.version += 1;
    }

    fn group(&self) -> &Group {
        self.leases.group(&key()).unwrap()
    }

    fn lease(&self, shard: u32) -> Lease {
        self.group().leases[&ShardId(shard)]
    }

    fn held(&self, worker: WorkerId) -> Vec<u32> {
        self.group().leases_of(worker).iter().map(|(shard, _)| shard.0).collect()
    }

    fn save(&mut self, shard: u32, epoch: Epoch, counter: u64, sub: Option<u64>) -> Result<(), LeaseError> {
        let (shard, checkpoint) = (ShardId(shard), Some(checkpoint(ShardId(shard), counter, sub)));
        self.apply(Command::Checkpoint { shard, epoch, checkpoint, release: Release::Keep }).map(drop)
    }

    fn release(&mut self, shard: u32, release: Release) {
        let epoch = self.lease(shard).epoch;
        self.apply(Command::Checkpoint { shard: ShardId(shard), epoch, checkpoint: None, release }).unwrap();
        self.settle();
    }

    fn complete_handovers(&mut self) {
        while let Some((shard, _)) =
            self.group().leases().collect::<Vec<_>>().iter().find(|(_, lease)| lease.is_revoked)
        {
            self.release(shard.0, Release::HandOver);
        }
    }

    fn pass(&mut self, seconds: u64, renewing: &[WorkerId]) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            for worker in renewing {
                self.renew(*worker).unwrap();
            }
            self.settle();
        }
    }
}

#[test]
fn the_old_owner_checkpoints_before_the_new_one_starts_and_is_fenced_afterwards() {
    let mut world = World::with_shards(2);
    let (first, second) = (world.join("a"), world.join("b"));
    let old = world.lease(1);
    assert!(old.is_revoked && world.held(second).is_empty());
    world.save(1, old.epoch, 7, None).unwrap();
    world.release(1, Release::HandOver);
    assert_eq!((world.held(first), world.held(second)), (vec![0], vec![1]));
    assert_eq!(world.lease(1).position, Position::Checkpoint(checkpoint(ShardId(1), 7, None)));
    assert_eq!(world.save(1, old.epoch, 8, None), Err(LeaseError::Fenced(ShardId(1))));
}

#[test]
fn a_handover_that_the_owner_ignores_is_forced_after_the_lease_time() {
    let mut world = World::with_shards(2);
    let workers = [world.join("a"), world.join("b")];
    world.pass(9, &workers);
    assert_eq!(world.held(workers[1]), []);
    world.pass(1, &workers);
    assert_eq!(world.held(workers[1]), [1]);
}

/// Returns the second at which the shard moves, if its owner confirms the lease for the first `confirmed` seconds.
fn handover_seconds(confirmed: u64, limit: Option<Duration>) -> u64 {
    let mut world = World::with_shards(2);
    let workers = [world.join("a"), world.join("b")];
    let lease = (ShardId(1), world.lease(1).epoch);
    if let Some(limit) = limit {
        world.coordinator.prolong_handovers(&world.leases, &key(), workers[0], limit);
    }
    let has_moved = |second: &u64| {
        world.pass(1, &workers);
        if *second <= confirmed {
            world.coordinator.extend_handover(&world.leases, &key(), lease, world.now);
        }
        world.held(workers[1]) == [1]
    };
    (1..=1_000).find(has_moved).expect("every handover has a limit")
}

#[test]
fn a_handover_waits_while_the_owner_confirms_the_lease_up_to_its_limit() {
    assert_eq!(handover_seconds(60, None), 70);
    assert_eq!(handover_seconds(u64::MAX, None), 300);
    assert_eq!(handover_seconds(u64::MAX, Some(Duration::from_secs(5))), 300);
    assert_eq!(handover_seconds(u64::MAX, Some(Duration::from_secs(900))), 900);
    assert_eq!(handover_seconds(0, Some(Duration::from_secs(900))), 10);
}

#[test]
fn a_silent_worker_expires_and_a_new_leader_gives_it_a_full_lease_time_first() {
    let mut world = World::with_shards(1);
    let (silent, alive) = (world.join("a"), world.join("b"));
    world.pass(9, &[alive]);
    world.coordinator = Coordinator::default();
    world.settle();
    world.pass(9, &[alive]);
    assert_eq!(world.held(silent), [0]);
    world.pass(1, &[alive]);
    assert_eq!(world.held(alive), [0]);
    assert_eq!(world.leases.assignment(&key(), silent), Err(LeaseError::WorkerNotFound));
}

#[test]
fn an_outage_gives_each_worker_and_handover_a_full_lease_time() {
    let mut world = World::with_shards(2);
    let workers = [world.join("a"), world.join("b")];
    world.pass(9, &[]);
    world.pass_outage(60);

    world.pass(9, &[]);
    assert_eq!(workers.map(|worker| world.held(worker).len()), [2, 0]);
    world.pass(1, &[]);
    assert!(world.group().workers.is_empty());
}

#[test]
fn a_gap_that_is_short_for_the_lease_time_delays_no_expiry() {
    let mut world = World::with_shards(1);
    world.join("a");
    world.pass(8, &[]);
    world.pass_outage(2);
    assert!(world.group().workers.is_empty());
}

#[test]
fn repeated_outages_keep_a_worker_that_renews_between_them_but_not_a_dead_one() {
    let mut world = World::with_shards(0);
    let alive = world.join("a");
    world.join("dead");

    let workers_after_outage = |_| {
        world.pass_outage(13);
        world.pass(1, &[alive]);
        world.group().workers.len()
    };
    assert_eq!(Vec::from_iter((0..6).map(workers_after_outage)), [2, 2, 2, 1, 1, 1]);
}

#[test]
fn a_worker_cannot_renew_while_its_expiry_is_proposed_but_can_if_that_fails() {
    let mut world = World::with_shards(1);
    let worker = world.join("a");
    world.pass(9, &[]);
    world.now += Duration::from_secs(1);
    assert!(world.plan().is_some());
    assert_eq!(world.renew(worker), Err(Expiring));

    world.coordinator.finish_plan();
    assert_eq!(world.renew(worker), Ok(()));
    world.pass(9, &[]);
    assert_eq!(world.held(worker), [0]);
}

#[test]
fn a_worker_that_joins_again_under_its_name_keeps_its_shards_under_new_epochs() {
    let mut world = World::with_shards(4);
    let (earlier, _) = (world.join("a"), world.join("b"));
    world.complete_handovers();
    let (shards, epoch) = (world.held(earlier), world.lease(0).epoch);
    let later = world.join("a");
    assert_eq!(world.held(later), shards);
    assert_eq!(world.save(0, epoch, 1, None), Err(LeaseError::Fenced(ShardId(0))));
}

#[test]
fn a_checkpoint_never_moves_back_and_a_whole_record_follows_its_parts() {
    let mut world = World::with_shards(1);
    world.join("a");
    let epoch = world.lease(0).epoch;
    let mut is_accepted = |counter, sub| world.save(0, epoch, counter, sub).is_ok();
    let results = [(5, Some(2)), (5, Some(2)), (5, Some(1)), (5, None), (5, Some(3)), (4, None), (6, Some(0))];
    assert_eq!(results.map(|(counter, sub)| is_accepted(counter, sub)), [true, true, false, true, false, false, true]);
}

#[test]
fn a_merged_shard_waits_for_both_parents_and_then_replaces_their_leases() {
    let mut world = World::with_shards(2);
    world.reshard(&[0, 1], 1);
    let worker = world.join("a");
    world.release(0, Release::Finish);
    assert_eq!(world.held(worker), [1]);
    world.release(1, Release::Finish);
    assert_eq!(world.held(worker), [2]);
    assert_eq!(world.group().leases().count(), 1);
}

#[test]
fn a_parent_that_expired_or_precedes_the_start_counts_as_finished() {
    let at = |millis| Start::Timestamp(Timestamp::from_millis(millis));
    let latest = Start::Latest(vec![(ShardId(1), Counter::ZERO), (ShardId(2), Counter::ZERO)]);
    for (start, expected) in [(at(100_000), vec![0]), (at(100_001), vec![1, 2]), (latest, vec![1, 2])] {
        let mut world = World::with_shards(1);
        world.reshard(&[0], 2);
        let worker = world.join_at("a", start);
        assert_eq!(world.held(worker), expected);
        world.shards.remove(0);
        world.version += 1;
        world.settle();
        assert_eq!(world.held(worker), [1, 2]);
    }
}

#[test]
fn a_leader_with_an_old_catalog_does_not_grant_a_finished_parent_again() {
    let mut world = World::with_shards(1);
    let (worker, before) = (world.join("a"), world.shards.clone());
    world.reshard(&[0], 2);
    world.release(0, Release::Finish);
    (world.shards, world.version, world.coordinator) = (before, 0, Coordinator::default());
    world.settle();
    assert_eq!(world.held(worker), [1, 2]);
}

#[test]
fn a_reset_fences_the_owners_and_rejects_plans_of_the_old_generation() {
    let mut world = World::with_shards(1);
    let worker = world.join("a");
    world.reshard(&[0], 2);
    let (shard, epoch) = (ShardId(0), world.lease(0).epoch);
    world.apply(Command::Checkpoint { shard, epoch, checkpoint: None, release: Release::Finish }).unwrap();
    let grants_children = world.plan().unwrap();
    world.apply(Command::Reset(Start::Oldest, MapVersion(1))).unwrap();
    assert_eq!(world.apply(grants_children), Err(LeaseError::StalePlan));
    world.settle();
    assert_eq!((world.group().generation, world.held(worker)), (2, vec![0]));
    assert_eq!(world.save(0, epoch, 1, None), Err(LeaseError::Fenced(shard)));
}

#[test]
fn a_change_of_another_stream_does_not_replan_a_group() {
    let mut world = World::with_shards(3);
    world.join("a");
    let own = MapVersion(world.version);
    let shards = |_| panic!("the group was planned again");
    assert!(world.coordinator.plan(&world.leases, MapVersion(own.0 + 1), |_| own, shards, world.now).is_empty());
}

#[test]
fn the_groups_of_a_deleted_stream_are_deleted_with_all_their_rows() {
    let mut world = World::with_shards(3);
    world.join("a");
    let (_, command) =
        world.coordinator.plan(&world.leases, MapVersion(1), |_| MapVersion(1), |_| None, world.now).remove(0);
    world.apply(command).unwrap();
    assert_eq!((world.leases.list(None), world.stored.len()), (Vec::new(), 1));
}

#[test]
fn a_stream_has_a_limited_number_of_groups() {
    let mut leases = Leases::default();
    let mut create = |stream, nth: usize| {
        let join = Command::Join { name: "a".into(), create: Some((Start::Oldest, MapVersion(0))), lease_time: None };
        leases.apply(&GroupKey { stream: StreamUid(stream), name: nth.to_string() }, join, &mut Vec::new()).err()
    };
    assert_eq!((0..limits::GROUPS_PER_STREAM_MAX).find_map(|nth| create(1, nth)), None);
    assert_eq!([create(1, 999), create(1, 0), create(2, 0)], [Some(LeaseError::TooManyGroups), None, None]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn a_join_moves_only_the_share_of_the_new_worker(shards in 1..40_u32, workers in 1..8_usize) {
        let mut world = World::with_shards(shards);
        for nth in 0..workers {
            world.join(&nth.to_string());
            world.complete_handovers();
        }
        world.join("new");
        let revoked = world.group().leases().filter(|(_, lease)| lease.is_revoked).count();
        prop_assert_eq!(revoked, shards as usize / (workers + 1));
    }

    #[test]
    fn any_history_ends_balanced_with_parents_first_and_reloads(steps in prop::collection::vec((0..7, 0..64_usize), 1..60)) {
        let (mut world, mut finished) = (World::with_shards(3), BTreeSet::new());
        world.join("0");
        for (kind, pick) in steps {
            let open: Vec<u32> = world.shards.iter().filter(|shard| shard.closed_at.is_none()).map(|shard| shard.id.0).collect();
            let workers: Vec<WorkerId> = world.group().workers.keys().copied().collect();
            let is_closed = |shard: &ShardId| !open.contains(&shard.0);
            let ending = world.group().leases().find(|(shard, lease)| lease.owner.is_some() && is_closed(shard));
            match kind {
                0 => drop(world.join(&(pick % 5).to_string())),
                1 if !workers.is_empty() => drop(world.apply(Command::Leave(workers[pick % workers.len()]))),
                2 => world.reshard(&[open[pick % open.len()]], 2),
                3 if open.len() > 1 => world.reshard(&open[pick % (open.len() - 1)..][..2], 1),
                4 if let Some((shard, _)) = ending => {
                    finished.insert(shard);
                    world.release(shard.0, Release::Finish);
                }
                5 => world.pass(6, &workers[..pick % (workers.len() + 1)]),
                _ => world.complete_handovers(),
            }
            world.settle();
            for (id, _) in world.group().leases().filter(|(_, lease)| lease.owner.is_some()) {
                let parents = world.shards[id.0 as usize].parents;
                prop_assert!(!finished.contains(&id) && parents.iter().flatten().all(|parent| finished.contains(parent)));
            }
        }
        world.join("last");
        world.complete_handovers();
        let loads: Vec<usize> = world.group().workers.keys().map(|worker| world.held(*worker).len()).collect();
        prop_assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1);
        let is_due = |shard: &&ShardInfo| !finished.contains(&shard.id) && shard.parents.iter().flatten().all(|parent| finished.contains(parent));
        prop_assert_eq!(loads.iter().sum::<usize>(), world.shards.iter().filter(is_due).count());
        let mut loaded = Leases::default();
        world.stored.iter().for_each(|(key, value)| loaded.load_row(key, value).unwrap());
        prop_assert_eq!(&loaded, &world.leases);
        prop_assert_eq!(loaded.rows().collect::<BTreeMap<_, _>>(), world.stored);
    }
}
