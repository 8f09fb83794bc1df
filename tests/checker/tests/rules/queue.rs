//! Histories of a queue with one record, a visibility timeout of 100 ms and a maximum receive count of 2.

use anabranch_checker::Settlement::{Acknowledge, Hide, Restore};
use anabranch_checker::{Checker, Event, Invariant, QueueRecord, Receive, Settlement};

const PUT: u64 = 1;

fn violations(history: impl IntoIterator<Item = Vec<Event>>) -> String {
    let put = |op| Event::Put { op, client: 1, key: "k".to_owned(), digest: 7, bytes: 1 };
    let stored = Event::Stored { op: PUT, shard: 0, sequence: "5".parse().expect("a number") };
    let start = [Event::Queue { max_receive_count: 2 }, put(PUT), stored, put(2), Event::Refused { op: 2 }];
    let mut checker = Checker::default();
    start.into_iter().chain(history.into_iter().flatten()).for_each(|event| checker.record(event));
    let mut found = checker.finish().findings.violations;
    // These histories do not scan the shard.
    found.retain(|violation| violation.invariant == Invariant::I14);
    found.iter().map(|violation| format!("{violation}\n")).collect()
}

fn record(receive_count: u32) -> QueueRecord {
    QueueRecord { put: PUT, id: "a".to_owned(), key: "k".to_owned(), digest: 7, receive_count }
}

/// A receive that takes 10 ms. Its start is also its number.
fn receive(at_ms: u64, dead_letters: bool, record: QueueRecord) -> Vec<Event> {
    let begin = Event::Receive(Receive { op: at_ms, at_ms, timeout_ms: 100, dead_letters });
    vec![begin, Event::Received { op: at_ms, at_ms: at_ms + 10, records: vec![record] }]
}

fn delivered(at_ms: u64, count: u32) -> Vec<Event> {
    receive(at_ms, false, record(count))
}

/// A call 20 ms after the start of `receive`.
fn settle(receive: u64, settlement: Settlement, accepted: Option<bool>) -> Vec<Event> {
    let end = accepted.map(|accepted| Event::Settled { receive, put: PUT, accepted });
    [Event::Settle { receive, put: PUT, at_ms: receive + 20, settlement }].into_iter().chain(end).collect()
}

#[test]
fn a_record_may_be_released_die_be_restored_and_be_acknowledged() {
    let history = [
        delivered(0, 1),
        settle(0, Hide { timeout_ms: 0 }, None),
        delivered(30, 2),
        settle(30, Hide { timeout_ms: 500 }, None),
        receive(120, true, record(2)),
        settle(120, Restore, Some(true)),
        delivered(150, 1),
        settle(150, Acknowledge, None),
        delivered(250, 2),
        vec![Event::Final],
    ];
    assert_eq!(violations(history), "");
}

#[test]
fn a_delayed_response_may_follow_the_next_delivery_and_its_acknowledgement() {
    let late = Event::Received { op: 0, at_ms: 130, records: vec![record(1)] };
    let history = [delivered(0, 1)[..1].to_vec(), delivered(100, 2), settle(100, Acknowledge, Some(true)), vec![late]];
    assert_eq!(violations(history), "");
}

#[test]
fn each_broken_queue_rule_is_reported() {
    let changed = |record| receive(200, false, record);
    for (what, second, third) in [
        ("within its visibility timeout", Vec::new(), delivered(89, 2)),
        ("within its visibility timeout", settle(0, Hide { timeout_ms: 500 }, Some(true)), delivered(200, 2)),
        ("within its visibility timeout", settle(0, Hide { timeout_ms: 50 }, None), delivered(50, 2)),
        ("after its acknowledgement", settle(0, Acknowledge, Some(true)), delivered(200, 2)),
        ("without an acknowledgement", settle(0, Acknowledge, Some(false)), vec![Event::Final]),
        ("without a higher receive count", Vec::new(), delivered(200, 1)),
        ("outside the queue's range", Vec::new(), delivered(200, 3)),
        ("a dead letter too early", Vec::new(), receive(200, true, record(1))),
        ("no client sent", Vec::new(), changed(QueueRecord { digest: 8, ..record(2) })),
        ("no client sent", Vec::new(), changed(QueueRecord { put: 9, ..record(1) })),
        ("rejected, but delivered", Vec::new(), changed(QueueRecord { put: 2, ..record(1) })),
        ("the record id of another put", Vec::new(), changed(QueueRecord { put: 2, ..record(1) })),
        ("two record ids", Vec::new(), changed(QueueRecord { id: "b".to_owned(), ..record(2) })),
    ] {
        let found = violations([delivered(0, 1), second, third]);
        assert!(found.starts_with("I14") && found.contains(what), "{what}: {found}");
    }
    assert!(violations([vec![Event::Final]]).contains("without an acknowledgement"));
}
