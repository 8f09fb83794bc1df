//! Properties of generated histories.

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

fn any_write() -> impl Strategy<Value = Write> {
    let key = || select(["a", "b", "c", "d"].as_slice()).prop_map(|key| item([("k", text(key))]));
    let value = || prop_oneof![4 => (0..40u64).prop_map(number), 1 => Just(text("x"))];
    let action = prop_oneof![value().prop_map(UpdateAction::Add), Just(UpdateAction::Remove)];
    let action = prop_oneof![
        (key(), value()).prop_map(|(key, v)| WriteAction::Put(key.into_iter().chain(item([("v", v)])).collect())),
        (key(), action)
            .prop_map(|(key, action)| WriteAction::Update(key, vec![Update { path: Path::new("v"), action }])),
        key().prop_map(WriteAction::Delete),
        key().prop_map(WriteAction::Check),
    ];
    let condition = proptest::option::weighted(0.2, Just(Condition::Exists(Path::new("v"))));
    (action, condition).prop_map(|(action, condition)| Write { condition, ..write(action) })
}

fn any_command() -> impl Strategy<Value = Command> {
    prop_oneof![
        12 => any_write().prop_map(|write| Command::Write(Box::new(write), ReturnValues::AllNew)),
        3 => vec(any_write(), 1..4).prop_map(Command::BatchWrite),
        6 => (vec(any_write(), 1..4), proptest::option::of("[xy]"))
            .prop_map(|(writes, token)| Command::TransactWrite { writes, token }),
        3 => Just(change(create_index())),
        1 => Just(change(TableChange::DeleteIndex("by-v".to_owned()))),
        2 => any::<bool>().prop_map(|enable| change(TableChange::TimeToLive("v".to_owned(), enable))),
        3 => Just(Command::CreateTable(definition("t"))),
        1 => Just(Command::CreateTable(definition("t-2"))),
        1 => Just(Command::DeleteTable("t".to_owned())),
    ]
}

/// Sort keys of one type that share prefixes, and that contain the bytes which the key encoding treats specially.
fn sort_keys() -> impl Strategy<Value = Vec<Value>> {
    let binary = vec(select([0, 1, 0xfe, 0xff].as_slice()), 1..4).prop_map(Value::Binary);
    let string = "[\0aé\u{ffff}\u{10000}]{1,3}".prop_map(Value::String);
    let number =
        (-30..30, -2..2).prop_map(|(digits, scale)| Value::Number(format!("{digits}e{scale}").parse().unwrap()));
    prop_oneof![vec(binary, 3..30), vec(string, 3..30), vec(number, 3..30)]
}

/// Returns every key condition on `a` and `b`, each with the filter that means the same.
fn key_conditions(a: &Value, b: &Value) -> Vec<(KeyCondition, Condition)> {
    use Comparator::*;
    let (path, constant) = (|| Operand::Path(Path::new("s")), |value: &Value| Operand::Value(value.clone()));
    let (low, high) = (a.min(b), a.max(b));
    let mut conditions = Vec::from([Equal, Less, LessOrEqual, Greater, GreaterOrEqual].map(|comparator| {
        (KeyCondition::Compare(comparator, a.clone()), Condition::Compare(path(), comparator, constant(a)))
    }));
    conditions.push((
        KeyCondition::Between(low.clone(), high.clone()),
        Condition::Between(path(), constant(low), constant(high)),
    ));
    if a.value_type() != ValueType::Number {
        conditions.push((KeyCondition::BeginsWith(a.clone()), Condition::BeginsWith(path(), constant(a))));
    }
    conditions
}

proptest! {
    #![proptest_config(seeded(128))]

    #[test]
    fn a_restart_after_any_history_changes_nothing(history in vec((any_command(), 0..100u64), 1..40)) {
        let mut replica = Replica::with_table(definition("t"));
        for (command, step) in history {
            prop_assert_eq!(row::decode::<Command>(&row::encode(&command)), Ok(command.clone()));
            // Failures are part of the history: `apply` checks that they change no rows.
            let result = replica.apply(command);
            prop_assert_eq!(row::decode::<Result<Response, TableError>>(&row::encode(&result)), Ok(result));
            replica.now_secs += if step == 0 { 600 } else { step % 3 };
            if step % 4 == 1 {
                replica.expire();
            }
            replica.assert_restart_changes_nothing();
        }
    }

    #[test]
    fn a_query_returns_what_a_filter_would_in_sort_order(mut keys in sort_keys(), limit in 1..5u32, forward: bool, indexed: bool) {
        let (a, b) = (keys.remove(0), keys[0].clone());
        keys.sort();
        keys.dedup();
        let mut table = definition("t");
        table.attributes.insert("s".to_owned(), a.value_type());
        table.key.sort = Some("s".to_owned());
        let (key, projection) = (table.key.clone(), IndexProjection::All);
        table.indexes.push(IndexDefinition { name: "i".to_owned(), local: true, key, projection, throughput: None });
        let mut replica = Replica::with_table(table);
        let items = |partition| Vec::from_iter(keys.iter().map(|key| item([("k", text(partition)), ("s", key.clone())])));
        for item in ["p", "p\0", "pp"].into_iter().flat_map(items) {
            replica.apply(single(WriteAction::Put(item))).unwrap();
        }

        for (condition, filter) in key_conditions(&a, &b) {
            let mut expected = items("p");
            expected.retain(|item| filter.matches(item, &Work::unbounded()).unwrap());
            if !forward {
                expected.reverse();
            }
            let keys = [("k".to_owned(), KeyCondition::Compare(Comparator::Equal, text("p"))), ("s".to_owned(), condition)];
            let read = Read { limit: Some(limit), index: indexed.then(|| "i".to_owned()), ..read() };
            let pages = replica.pages(read, |read| Query::Partition { read, keys: keys.to_vec(), forward });
            prop_assert_eq!(pages.concat(), expected, "{:?}", filter);
        }
    }

    #[test]
    fn the_segments_of_a_scan_hold_each_item_once(keys in btree_set("[a-z]{1,3}", 0..40), total in 1..9u32, limit in 1..9u32) {
        let mut replica = Replica::with_table(definition("t"));
        let items = Vec::from_iter(keys.iter().map(|key| item([("k", text(key))])));
        for item in &items {
            replica.apply(single(WriteAction::Put(item.clone()))).unwrap();
        }
        let segment = |index| {
            replica.pages(Read { limit: Some(limit), ..read() }, |read| Query::Scan(read, Some(Segment { index, total })))
        };
        let mut scanned: Vec<_> = (0..total).flat_map(segment).flatten().collect();
        scanned.sort();
        prop_assert_eq!(scanned, items);
    }
}
