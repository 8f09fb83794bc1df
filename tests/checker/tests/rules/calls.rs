//! Tests of the linearizability check for calls that create, split and delete a stream.

use anabranch_checker::CallOutcome::{Done, Exists, NotFound, Refused, Unknown};
use anabranch_checker::Operation::{Create, Delete, Split};
use anabranch_checker::{CallOutcome, Checker, Event, Invariant, OPEN_CALLS_MAX, Operation};
use proptest::prelude::*;

const NOT_LINEARIZABLE: [Invariant; 1] = [Invariant::Linearizable];

fn call(op: u64, operation: Operation) -> Event {
    Event::Call { op, stream: "stream".to_owned(), operation }
}

fn found(events: impl IntoIterator<Item = Event>) -> Vec<Invariant> {
    let mut checker = Checker::default();
    events.into_iter().for_each(|event| checker.record(event));
    checker.finish().findings.violations.iter().map(|found| found.invariant).collect()
}

/// Checks a history in which each round's calls start together and all end before the next round.
fn in_rounds(rounds: &[&[(Operation, CallOutcome)]]) -> Vec<Invariant> {
    let (mut events, mut first) = (Vec::new(), 0);
    for round in rounds {
        events.extend(round.iter().zip(first..).map(|(&(operation, _), op)| call(op, operation)));
        events.extend(round.iter().zip(first..).map(|(&(_, verdict), op)| Event::Answered { op, verdict }));
        first += round.len() as u64;
    }
    found(events)
}

fn in_turn(calls: &[(Operation, CallOutcome)]) -> Vec<Invariant> {
    in_rounds(&calls.chunks(1).collect::<Vec<_>>())
}

#[test]
fn a_stream_can_be_created_and_deleted_repeatedly() {
    let life = [(Delete, NotFound), (Create, Done), (Create, Exists), (Split, Done), (Split, Refused), (Delete, Done)];
    assert_eq!(in_turn(&life.repeat(3)), []);
}

#[test]
fn a_stream_that_is_lost_is_found() {
    for later in [(Create, Done), (Split, NotFound), (Delete, NotFound)] {
        assert_eq!(in_turn(&[(Create, Done), later]), NOT_LINEARIZABLE, "{later:?}");
    }
}

#[test]
fn a_stream_that_outlives_its_deletion_is_found() {
    for later in [(Create, Exists), (Split, Done), (Delete, Done)] {
        assert_eq!(in_turn(&[(Create, Done), (Delete, Done), later]), NOT_LINEARIZABLE, "{later:?}");
    }
}

#[test]
fn exactly_one_of_two_concurrent_creates_or_splits_wins() {
    assert_eq!(in_rounds(&[&[(Create, Exists), (Create, Done)], &[(Split, Refused), (Split, Done)]]), []);
    assert_eq!(in_rounds(&[&[(Create, Done), (Create, Done)]]), NOT_LINEARIZABLE);
    assert_eq!(in_rounds(&[&[(Create, Exists), (Create, Exists)]]), NOT_LINEARIZABLE);
    assert_eq!(in_rounds(&[&[(Create, Done)], &[(Split, Done), (Split, Done)]]), NOT_LINEARIZABLE);
}

#[test]
fn two_concurrent_deletes_may_both_succeed() {
    assert_eq!(in_rounds(&[&[(Create, Done)], &[(Delete, Done), (Delete, Done)], &[(Create, Done)]]), []);
}

#[test]
fn a_call_of_unknown_outcome_takes_effect_late_or_never_but_not_twice() {
    assert_eq!(in_turn(&[(Create, Unknown), (Create, Done)]), []);
    let late = [(Create, Unknown), (Delete, NotFound), (Create, Exists), (Delete, Done)];
    assert_eq!(in_turn(&late), []);
    assert_eq!(in_turn(&[&late[..], &[(Create, Exists)]].concat()), NOT_LINEARIZABLE);
}

#[test]
fn a_rejected_call_that_took_effect_is_found() {
    assert_eq!(in_turn(&[(Create, Refused), (Create, Exists)]), NOT_LINEARIZABLE);
    assert_eq!(in_rounds(&[&[(Create, Exists), (Create, Refused)]]), NOT_LINEARIZABLE);
}

#[test]
fn stream_names_are_independent() {
    let created = |op, stream: &str| {
        [Event::Call { op, stream: stream.to_owned(), operation: Create }, Event::Answered { op, verdict: Done }]
    };
    assert_eq!(found([created(1, "one"), created(2, "other")].concat()), []);
}

#[test]
fn a_history_with_too_many_open_calls_or_a_stray_response_is_malformed() {
    let unknown = [(Create, Unknown), (Delete, Unknown)].repeat(OPEN_CALLS_MAX);
    assert_eq!(in_turn(&[&unknown[..OPEN_CALLS_MAX - 1], &[(Create, Done)]].concat()), []);
    assert_eq!(in_turn(&[&unknown[..OPEN_CALLS_MAX], &[(Create, Done)]].concat()), [Invariant::Format]);
    assert_eq!(found([Event::Answered { op: 1, verdict: Done }]), [Invariant::Format]);
}

/// Applies `operation` to a model: `None` for no stream, otherwise whether it is split.
fn apply(stream: &mut Option<bool>, operation: Operation) -> CallOutcome {
    let (after, verdict) = match (operation, *stream) {
        (Create, None) => (Some(false), Done),
        (Create, Some(_)) => (*stream, Exists),
        (Split, Some(false)) => (Some(true), Done),
        (Split, Some(true)) => (*stream, Refused),
        (Delete, Some(_)) => (None, Done),
        (Split | Delete, None) => (None, NotFound),
    };
    *stream = after;
    verdict
}

proptest! {
    /// Each step advances one of three clients: its call starts, takes effect, or returns.
    #[test]
    fn every_history_of_a_correct_catalog_is_linearizable(
        steps in prop::collection::vec((0usize..3, prop::sample::select(&[Create, Split, Delete][..])), 0..120),
    ) {
        let (mut stream, mut events) = (None, Vec::new());
        let mut clients: [Option<(u64, Operation, Option<CallOutcome>)>; 3] = [None; 3];
        for ((client, operation), next) in steps.into_iter().zip(0..) {
            clients[client] = match clients[client] {
                None => {
                    events.push(call(next, operation));
                    Some((next, operation, None))
                }
                Some((op, requested, None)) => Some((op, requested, Some(apply(&mut stream, requested)))),
                Some((op, _, Some(verdict))) => {
                    events.push(Event::Answered { op, verdict });
                    None
                }
            };
        }
        prop_assert_eq!(found(events), []);
    }
}
