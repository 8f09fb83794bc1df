//! Histories of leases and of a counter item: one that is valid, and one for each way to break the rules.

use anabranch_checker::CounterOperation::{Add, AddIf, Read};
use anabranch_checker::{Checker, CounterOperation, Event, Sequence};

fn violations(history: impl IntoIterator<Item = Vec<Event>>) -> String {
    let mut checker = Checker::default();
    history.into_iter().flatten().for_each(|event| checker.record(event));
    checker.finish().findings.violations.iter().map(|violation| format!("{violation}\n")).collect()
}

fn sequence(number: Option<u32>) -> Option<Sequence> {
    number.map(|number| number.to_string().parse().expect("a decimal number"))
}

/// Shard 1 is the child of shard 0. The epoch is also the time, in seconds.
fn granted(shard: u32, epoch: u64, after: Option<u32>) -> Vec<Event> {
    vec![Event::Granted { shard, epoch, parents: (0..shard).collect(), after: sequence(after), now_ms: epoch * 1_000 }]
}

/// An acknowledged checkpoint of shard 0. Without a record it finishes the shard.
fn checkpoint(epoch: u64, after: Option<u32>) -> Vec<Event> {
    let begin = Event::Checkpoint { op: 1, shard: 0, epoch, after: sequence(after), finishes: after.is_none() };
    vec![begin, Event::Checkpointed { op: 1 }]
}

fn unknown(op: u64, operation: CounterOperation) -> Vec<Event> {
    vec![Event::Count { op, operation }]
}

fn counted(op: u64, operation: CounterOperation, value: u64, wrote: bool) -> Vec<Event> {
    vec![Event::Count { op, operation }, Event::Counted { op, value, wrote }]
}

#[test]
fn a_handover_and_a_reshard_are_valid() {
    let history =
        [granted(0, 1, None), checkpoint(1, Some(5)), granted(0, 2, Some(5)), checkpoint(2, None), granted(1, 3, None)];
    assert_eq!(violations(history), "");
}

#[test]
fn each_broken_lease_rule_is_reported() {
    for (what, second, third) in [
        ("accepted under epoch 1 after the grant of 2", granted(0, 2, None), checkpoint(1, Some(5))),
        ("moved back", checkpoint(1, Some(5)), granted(0, 2, Some(4))),
        ("moved back from End", checkpoint(1, None), granted(0, 2, None)),
        ("which no worker has reached", checkpoint(1, Some(5)), granted(0, 2, Some(6))),
        ("before its parent 0 was finished", checkpoint(1, Some(5)), granted(1, 2, None)),
        ("granted twice", Vec::new(), granted(0, 1, None)),
    ] {
        let found = violations([granted(0, 1, None), second, third]);
        assert!(found.starts_with("I7") && found.contains(what), "{what}: {found}");
    }
}

#[test]
fn a_confirmed_lease_lasts_its_time_unless_its_worker_abandons_it() {
    let confirmed = |until_ms| vec![Event::Confirmed { shard: 0, epoch: 1, until_ms }];
    let abandoned = |now_ms| vec![Event::Abandoned { shard: 0, epoch: 1, now_ms }];
    let check = |events: Vec<Event>, until_ms| {
        violations([granted(0, 1, None), granted(0, 2, None), confirmed(until_ms), events])
    };

    assert_eq!(check(Vec::new(), 2_000), "");
    assert_eq!(check(abandoned(1_900), 2_500), "");
    assert!(check(Vec::new(), 2_500).contains("epoch 2 500 ms before a confirmed lease ended"));
    assert!(check(abandoned(2_100), 2_500).contains("100 ms before"));
}

#[test]
fn writes_of_unknown_outcome_explain_later_values() {
    let history =
        [unknown(1, Add), unknown(2, AddIf(0)), counted(3, AddIf(0), 2, false), counted(4, AddIf(2), 3, true)];
    assert_eq!(violations(history), "");
}

#[test]
fn each_counter_history_that_is_not_linearizable_is_reported() {
    for (what, second, third) in [
        ("a stale read", Vec::new(), counted(3, Read, 0, false)),
        ("a lost write", Vec::new(), counted(3, Add, 1, true)),
        ("a write applied twice", Vec::new(), counted(3, Add, 3, true)),
        ("an unknown write applied twice", unknown(2, Add), counted(3, Read, 3, false)),
        ("an ignored condition", Vec::new(), counted(3, AddIf(0), 2, true)),
        ("a condition that held", Vec::new(), counted(3, AddIf(1), 1, false)),
        ("a value from the future", counted(2, Read, 2, false), unknown(3, Add)),
    ] {
        assert!(violations([counted(1, Add, 1, true), second, third]).starts_with("Linearizable"), "{what}");
    }
}
