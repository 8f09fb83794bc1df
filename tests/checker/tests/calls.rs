//! Calls that create, split and delete a stream: which answers some order of them explains, and which none does.

use anabranch_checker::Operation::{Create, Delete, Split};
use anabranch_checker::Verdict::{Done, Exists, NotFound, Refused, Unknown};
use anabranch_checker::{Checker, Event, Invariant, OPEN_CALLS_MAX, Operation, Verdict};
use proptest::prelude::*;

const NONE_EXPLAINS: [Invariant; 1] = [Invariant::Linearizable];

fn call(op: u64, operation: Operation) -> Event {
    Event::Call { op, stream: "stream".to_owned(), operation }
}

fn found(events: impl IntoIterator<Item = Event>) -> Vec<Invariant> {
    let mut checker = Checker::default();
    events.into_iter().for_each(|event| checker.take(event));
    checker.finish().findings.violations.iter().map(|found| found.invariant).collect()
}

/// What is found when the calls of each round begin together, and all are answered before the next.
fn in_rounds(rounds: &[&[(Operation, Verdict)]]) -> Vec<Invariant> {
    let (mut events, mut first) = (Vec::new(), 0);
    for round in rounds {
        events.extend(round.iter().zip(first..).map(|(&(operation, _), op)| call(op, operation)));
        events.extend(round.iter().zip(first..).map(|(&(_, verdict), op)| Event::Answered { op, verdict }));
        first += round.len() as u64;
    }
    found(events)
}

fn in_turn(calls: &[(Operation, Verdict)]) -> Vec<Invariant> {
    in_rounds(&calls.chunks(1).collect::<Vec<_>>())
}

#[test]
fn a_stream_lives_and_goes_again_and_again() {
    let life = [(Delete, NotFound), (Create, Done), (Create, Exists), (Split, Done), (Split, Refused), (Delete, Done)];
    assert_eq!(in_turn(&life.repeat(3)), []);
}

#[test]
fn a_stream_that_is_lost_is_found() {
    for later in [(Create, Done), (Split, NotFound), (Delete, NotFound)] {
        assert_eq!(in_turn(&[(Create, Done), later]), NONE_EXPLAINS, "{later:?}");
    }
}

#[test]
fn a_stream_that_outlives_its_deletion_is_found() {
    for later in [(Create, Exists), (Split, Done), (Delete, Done)] {
        assert_eq!(in_turn(&[(Create, Done), (Delete, Done), later]), NONE_EXPLAINS, "{later:?}");
    }
}

#[test]
fn of_two_that_create_or_split_at_once_one_wins() {
    assert_eq!(in_rounds(&[&[(Create, Exists), (Create, Done)], &[(Split, Refused), (Split, Done)]]), []);
    assert_eq!(in_rounds(&[&[(Create, Done), (Create, Done)]]), NONE_EXPLAINS);
    assert_eq!(in_rounds(&[&[(Create, Exists), (Create, Exists)]]), NONE_EXPLAINS);
    assert_eq!(in_rounds(&[&[(Create, Done)], &[(Split, Done), (Split, Done)]]), NONE_EXPLAINS);
}

#[test]
fn two_that_delete_at_once_may_both_be_acknowledged() {
    assert_eq!(in_rounds(&[&[(Create, Done)], &[(Delete, Done), (Delete, Done)], &[(Create, Done)]]), []);
}

#[test]
fn a_call_of_unknown_outcome_takes_effect_late_or_never_but_not_twice() {
    assert_eq!(in_turn(&[(Create, Unknown), (Create, Done)]), []);
    let late = [(Create, Unknown), (Delete, NotFound), (Create, Exists), (Delete, Done)];
    assert_eq!(in_turn(&late), []);
    assert_eq!(in_turn(&[&late[..], &[(Create, Exists)]].concat()), NONE_EXPLAINS);
}

#[test]
fn a_refused_call_that_took_effect_is_found() {
    assert_eq!(in_turn(&[(Create, Refused), (Create, Exists)]), NONE_EXPLAINS);
    assert_eq!(in_rounds(&[&[(Create, Exists), (Create, Refused)]]), NONE_EXPLAINS);
}

#[test]
fn names_do_not_concern_each_other() {
    let created = |op, stream: &str| {
        [Event::Call { op, stream: stream.to_owned(), operation: Create }, Event::Answered { op, verdict: Done }]
    };
    assert_eq!(found([created(1, "one"), created(2, "other")].concat()), []);
}

#[test]
fn a_history_with_too_many_open_calls_or_a_stray_answer_is_malformed() {
    let unknown = [(Create, Unknown), (Delete, Unknown)].repeat(OPEN_CALLS_MAX);
    assert_eq!(in_turn(&[&unknown[..OPEN_CALLS_MAX - 1], &[(Create, Done)]].concat()), []);
    assert_eq!(in_turn(&[&unknown[..OPEN_CALLS_MAX], &[(Create, Done)]].concat()), [Invariant::Format]);
    assert_eq!(found([Event::Answered { op: 1, verdict: Done }]), [Invariant::Format]);
}

/// Whether there is a stream, and whether it is split.
fn carry_out(stream: &mut Option<bool>, operation: Operation) -> Verdict {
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
    /// Each step moves one of three clients on: its call begins, is carried out, or is answered.
    #[test]
    fn whatever_one_catalog_answers_to_three_clients_is_explained(
        steps in prop::collection::vec((0usize..3, prop::sample::select(&[Create, Split, Delete][..])), 0..120),
    ) {
        let (mut stream, mut events) = (None, Vec::new());
        let mut clients: [Option<(u64, Operation, Option<Verdict>)>; 3] = [None; 3];
        for ((client, operation), next) in steps.into_iter().zip(0..) {
            clients[client] = match clients[client] {
                None => {
                    events.push(call(next, operation));
                    Some((next, operation, None))
                }
                Some((op, asked, None)) => Some((op, asked, Some(carry_out(&mut stream, asked)))),
                Some((op, _, Some(verdict))) => {
                    events.push(Event::Answered { op, verdict });
                    None
                }
            };
        }
        prop_assert_eq!(found(events), []);
    }
}
