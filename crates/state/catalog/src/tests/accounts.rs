use super::world::*;
use crate::*;
use anabranch_types::*;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3_600);

fn update(commitment: CommitmentChange, now: Timestamp, request: u128) -> UpdateAccountSettings {
    UpdateAccountSettings { account: ACCOUNT, commitment, now, request: RequestId(request) }
}

fn commitment(world: &World) -> Option<Commitment> {
    world.catalog.shard_map().account(ACCOUNT).and_then(|account| account.commitment)
}

fn is_committed(world: &World, now: Timestamp) -> bool {
    world.catalog.shard_map().account(ACCOUNT).is_some_and(|account| account.is_committed(now))
}

#[test]
fn a_commitment_lasts_for_a_day_at_least() {
    let mut world = World::bootstrapped();
    assert!(!is_committed(&world, START));
    world.apply(update(CommitmentChange::Begin, START, 1)).expect("bootstrapped");
    assert!(is_committed(&world, START));
    let soon = START.plus(HOUR);
    world.apply(update(CommitmentChange::End, soon, 2)).expect("bootstrapped");
    let ends = START.plus(24 * HOUR);
    assert_eq!(commitment(&world), Some(Commitment { started: START, ends: Some(ends) }));
    assert!(is_committed(&world, ends.minus(Duration::from_millis(1))) && !is_committed(&world, ends));

    let later = START.plus(30 * HOUR);
    world.apply(update(CommitmentChange::Begin, later, 3)).expect("bootstrapped");
    assert_eq!(commitment(&world), Some(Commitment { started: later, ends: None }), "a new one");
    let much_later = START.plus(300 * HOUR);
    world.apply(update(CommitmentChange::End, much_later, 4)).expect("bootstrapped");
    assert_eq!(commitment(&world), Some(Commitment { started: later, ends: Some(much_later) }), "at once");
}

#[test]
fn an_ending_commitment_can_be_resumed_and_a_second_end_does_not_delay_it() {
    let mut world = World::bootstrapped();
    world.apply(update(CommitmentChange::End, START, 1)).expect("there is none");
    assert_eq!(commitment(&world), None);
    world.apply(update(CommitmentChange::Begin, START, 2)).expect("bootstrapped");
    for hours in [1, 2] {
        world.apply(update(CommitmentChange::End, START.plus(hours * HOUR), 2 + u128::from(hours))).expect("running");
        assert_eq!(commitment(&world).and_then(|running| running.ends), Some(START.plus(24 * HOUR)));
    }
    world.apply(update(CommitmentChange::Begin, START.plus(3 * HOUR), 9)).expect("running");
    assert_eq!(commitment(&world), Some(Commitment { started: START, ends: None }));
    world.apply(update(CommitmentChange::End, START.plus(4 * HOUR), 3)).expect("known");
    assert!(world.mutations.is_empty(), "a repeated call does not undo what came in between");
}

#[test]
fn account_settings_survive_a_reload_and_need_their_feature_level() {
    let mut world = World::default();
    let command = update(CommitmentChange::Begin, START, 1);
    assert_eq!(world.apply(command), Err(UpdateAccountSettingsError::NotBootstrapped));
    world.apply(Bootstrap { feature_level: 6, ..bootstrap(1) }).expect("the first bootstrap");
    let rejected = UpdateAccountSettingsError::FeatureLevel { cluster: 6, needed: 7 };
    assert_eq!(world.apply(command), Err(rejected));

    let mut world = World::bootstrapped();
    world.apply(command).expect("bootstrapped");
    let loaded = Catalog::load(world.stored.clone().into_iter()).expect("what apply wrote");
    assert_eq!(loaded, world.catalog);
}
