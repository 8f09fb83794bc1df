//! Runs the plans on a real group state and real objects, in random histories with corruption and lost disks.

mod leader;
mod store;
mod world;

use anabranch_runtime::BlockingInPlace;
use leader::{Flaw, Work};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestError, TestRunner};
use store::Harm;
use world::{Event, RETENTION, World};

const LOSS: &str = "dropped the last copy";

#[derive(Debug, Clone)]
enum Step {
    Event(Event),
    Work(Work),
}

fn any_step() -> impl Strategy<Value = Step> {
    let harm = prop::sample::select(&[Harm::Missing, Harm::Header, Harm::LastPage]);
    let event = prop_oneof![
        3 => Just(Event::Put),
        8 => (0..3usize).prop_map(|puts| Event::Upload { puts }),
        1 => (0..200u64).prop_map(|seconds| Event::Wait { seconds }),
        2 => any::<usize>().prop_map(|nth| Event::Trim { nth }),
        2 => (0..4usize, harm, any::<bool>()).prop_map(|(age, harm, is_reported)| Event::Harm { age, harm, is_reported }),
        3 => Just(Event::Save),
        2 => prop::sample::select(&[0, 0, 1, 2]).prop_map(|puts| Event::RollBack { puts }),
        1 => Just(Event::RestoreBackup),
    ];
    let work = prop_oneof![
        (1..6usize).prop_map(|pages| Work::Release { pages }),
        any::<bool>().prop_map(|has_whole_catalog| Work::TakeOver { has_whole_catalog }),
        (0..4usize).prop_map(|due| Work::Remove { due }),
    ];
    prop_oneof![event.prop_map(Step::Event), work.prop_map(Step::Work)]
}

async fn run(steps: Vec<Step>, flaw: Option<Flaw>) -> Result<(), TestCaseError> {
    let mut world = World::new(flaw);
    for step in steps {
        match step {
            Step::Event(event) => world.undergo(event),
            Step::Work(work) => {
                let before = world.live_records();
                world.work(work).await;
                let lost = &before - &world.live_records();
                prop_assert!(lost.is_empty(), "{work:?} has {LOSS} of {lost:?}");
            }
        }
    }
    Ok(())
}

/// `PROPTEST_CASES` sets the number of histories.
fn explore(flaw: Option<Flaw>) -> Result<(), TestError<Vec<Step>>> {
    let _in_place = BlockingInPlace::on_this_thread();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let max_shrink_iters = if flaw.is_some() { 0 } else { 10_000 };
    let config =
        Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, max_shrink_iters, ..Config::default() };
    let histories = prop::collection::vec(any_step(), 0..120);
    TestRunner::new(config).run(&histories, |steps| runtime.block_on(run(steps, flaw)))
}

#[test]
fn no_plan_drops_the_last_intact_copy_of_a_live_record() {
    explore(None).unwrap();
}

#[test]
fn the_same_histories_expose_each_wrong_plan() {
    for flaw in Flaw::ALL {
        let result = explore(Some(flaw));
        assert!(result.as_ref().is_err_and(|error| error.to_string().contains(LOSS)), "{flaw:?}: {result:?}");
    }
}

#[tokio::test]
async fn unused_objects_stay_until_a_later_record_has_expired_and_its_grace_period_has_ended() {
    let upload = Event::Upload { puts: 1 };
    for loss in [Event::RestoreBackup, Event::RollBack { puts: 1 }] {
        let mut world = World::new(None);
        for event in [upload, Event::Save, upload, upload, loss] {
            world.undergo(event);
        }
        world.work(Work::TakeOver { has_whole_catalog: false }).await;
        world.undergo(upload);
        world.undergo(Event::Trim { nth: 0 });
        world.work(Work::Remove { due: 0 }).await;
        world.undergo(Event::Wait { seconds: RETENTION.as_secs() });

        for left in [3, 0] {
            world.work(Work::Remove { due: 1 }).await;
            assert_eq!(world.store.0.lock().len(), left, "{loss:?}");
        }
    }
}

#[tokio::test]
async fn objects_that_are_missing_during_a_takeover_keep_their_generation() {
    let upload = Event::Upload { puts: 1 };
    for (known, missing) in [(1, 2..3), (1, 3..4), (1, 4..5), (1, 2..4), (2, 2..3), (2, 2..4)] {
        // Each of three generations uploads two objects. The disk's image has the first `known` ones.
        let mut world = World::new(None);
        for number in 1..=6 {
            world.undergo(upload);
            if number == known {
                world.undergo(Event::Save);
            }
            if number == 2 || number == 4 {
                world.undergo(Event::RollBack { puts: 0 });
                world.work(Work::TakeOver { has_whole_catalog: false }).await;
            }
        }

        world.store.0.lock().retain(|_, object| !missing.contains(&object.header.name.number));
        world.undergo(Event::RollBack { puts: 0 });
        world.work(Work::TakeOver { has_whole_catalog: false }).await;

        let row = world.row();
        let generations = Vec::from_iter((0..row.next).map(|number| row.run_of(number).generation));
        assert_eq!(generations, [0, 0, 1, 1, 2, 2], "{known} known, {missing:?} missing");
    }
}
