//! The bound on the work of a request.

use super::*;
use crate::limits::MAX_WORK_BYTES;

fn key(n: usize) -> Item {
    item([("k", text(&n.to_string()))])
}

fn with_items(count: usize, value: &Value) -> Replica {
    let mut replica = Replica::with_table(definition("t"));
    for n in 0..count {
        let attributes = item([("a", value.clone()), ("v", number(1))]);
        replica.apply(single(WriteAction::Put(key(n).into_iter().chain(attributes).collect()))).unwrap();
    }
    replica
}

fn large_text() -> Value {
    text(&"x".repeat(400_000))
}

/// 7 bytes of item size and 961 bytes of weight per map.
fn small_maps(count: usize) -> Value {
    Value::List(vec![Value::Map(item([("a", Value::Null)])); count])
}

/// Holds, after it has examined the attribute `a` that many times.
fn examining(times: usize) -> Option<Condition> {
    let sizes = vec![Operand::Size(Path::new("a")); times];
    Some(Condition::Not(Box::new(Condition::In(Operand::Value(number(0)), sizes))))
}

#[track_caller]
fn assert_past_the_limit(result: Result<Response, TableError>) {
    assert!(matches!(result, Err(TableError::Validation(message)) if message.contains("work limit of 64 MiB")));
}

#[test]
fn the_weights_and_the_last_accepted_condition_do_not_change() {
    let sets = [
        Value::StringSet(["ab".to_owned()].into()),
        Value::NumberSet([1.into()].into()),
        Value::BinarySet([vec![7]].into()),
    ];
    assert_eq!(sets.map(|set| set.weight()), [450, 448, 449]);
    assert_eq!([text("abc"), number(1), small_maps(1)].map(|value| value.weight()), [67, 64, 1025]);
    let check = |times| {
        let write = Write { condition: examining(times), ..write(WriteAction::Check(key(0))) };
        with_items(1, &large_text()).apply(Command::Write(Box::new(write), ReturnValues::None))
    };
    assert_eq!(check(166), Ok(Response::Item(None)));
    assert_past_the_limit(check(167));
}

#[test]
fn the_parts_of_a_transaction_share_the_limit_and_a_rejected_one_changes_nothing() {
    let mut replica = with_items(4, &large_text());
    let delete = |n| Write { condition: examining(50), ..write(WriteAction::Delete(key(n))) };
    let command = Command::TransactWrite { writes: (0..4).map(delete).collect(), token: Some("x".to_owned()) };
    assert_past_the_limit(replica.apply(command.clone()));
    replica.assert_restart_changes_nothing();
    let unbounded = replica.tables.apply_within(command, Timestamp::EPOCH, &Work::unbounded(), &mut Vec::new());
    assert_eq!((unbounded, replica.scan().len()), (Ok(Response::Done), 0));
}

#[test]
fn an_update_is_charged_for_its_copies_and_for_the_elements_that_it_moves() {
    let copy = |name| Update { path: Path::new(name), action: UpdateAction::Set(Term::Path(Path::new("a"))) };
    let copies = WriteAction::Update(key(0), ["b", "c", "d", "e"].map(copy).into());
    assert_past_the_limit(with_items(1, &small_maps(12_000)).apply(single(copies)));

    let path = |index| Path { steps: vec![Step::Index(index)], ..Path::new("a") };
    let removals = (0..500).map(|index| Update { path: path(index), action: UpdateAction::Remove }).collect();
    let mut replica = with_items(1, &Value::List(vec![Value::Null; 100_000]));
    assert_past_the_limit(replica.apply(single(WriteAction::Update(key(0), removals))));
}

#[test]
fn a_costly_filter_shortens_pages_unless_one_item_exceeds_the_limit() {
    let replica = with_items(100, &text(&"x".repeat(4000)));
    let pages = replica.pages(Read { filter: examining(400), ..read() }, |read| Query::Scan(read, None));
    assert!(pages.len() > 3 && pages.concat().len() == 100);
    let scan = Query::Scan(Read { filter: examining(200), ..read() }, None);
    assert_past_the_limit(with_items(1, &large_text()).tables.query(&scan));
}

#[test]
fn items_that_weigh_more_than_the_limit_can_be_read_and_deleted_and_expire_one_by_one() {
    let heavy = Value::List(vec![Value::BinarySet([vec![7]].into()); 150_000]);
    assert!(heavy.weight() > MAX_WORK_BYTES);
    let mut replica = with_items(3, &heavy);
    let get = |n| Get { table: "t".to_owned(), key: key(n), projection: Some(vec![Path::new("v")]) };
    replica.tables.query(&Query::Get(get(0))).unwrap();
    assert_past_the_limit(replica.tables.query(&Query::TransactGet(vec![get(0), get(1)])));
    replica.apply(single(WriteAction::Delete(key(0)))).unwrap();
    replica.apply(change(TableChange::TimeToLive("v".to_owned(), true))).unwrap();
    replica.now_secs = 2;
    replica.expire();
    assert_eq!(replica.store.len(), 2, "the table and one item remain");
}

#[test]
fn under_memory_limits_no_item_grows_past_its_weight_but_a_heavier_one_can_change() {
    let mut replica = with_items(1, &small_maps(5_000));
    let mut apply = |action| {
        replica.tables.apply_within(single(action), Timestamp::EPOCH, &Work::with_memory_limits(), &mut Vec::new())
    };
    let set = |n, name, term| {
        WriteAction::Update(key(n), vec![Update { path: Path::new(name), action: UpdateAction::Set(term) }])
    };
    apply(set(0, "v", Term::Value(number(2)))).unwrap();
    apply(set(1, "a", Term::Value(small_maps(4_000)))).unwrap();
    let put = WriteAction::Put(key(2).into_iter().chain(item([("a", small_maps(5_000))])).collect());
    for growing in [set(0, "b", Term::Value(number(1))), set(1, "b", Term::Path(Path::new("a"))), put] {
        assert!(apply(growing).unwrap_err().to_string().contains("4 MiB in memory"));
    }
}

#[test]
fn a_request_is_cheap_only_if_both_its_items_and_its_expression_are_small() {
    let cheap = |value: &Value, times| {
        let tables = with_items(1, value).tables;
        let write = Write { condition: examining(times), ..write(WriteAction::Check(key(0))) };
        let read = crate::Read { table: "t".to_owned(), filter: examining(times), ..Default::default() };
        let scan = crate::Query::Scan(read, None);
        let result = tables.query_if_cheap(&scan);
        assert!(result.as_ref().is_none_or(|result| *result == tables.query(&scan)));
        (tables.cheap_work(&Command::Write(Box::new(write), ReturnValues::None)).is_some(), result.is_some())
    };
    let medium = text(&"x".repeat(20_000));
    assert_eq!([cheap(&text("lease"), 100), cheap(&medium, 1)], [(true, true); 2]);
    assert_eq!([cheap(&medium, 100), cheap(&large_text(), 1), cheap(&small_maps(2000), 1)], [(false, false); 3]);
    let deletion = Command::DeleteTable("t".to_owned());
    assert_eq!([1, 20].map(|count| with_items(count, &medium).tables.cheap_work(&deletion).is_some()), [true, false]);
}
