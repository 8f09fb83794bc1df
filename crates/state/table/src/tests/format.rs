//! The stored bytes (docs/internals/formats/coordination.md#tables). A failure here means that existing data would be
//! misread.

use super::*;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn full_definition() -> TableDefinition {
    let key = |partition: &str, sort: &str| KeySchema { partition: partition.to_owned(), sort: Some(sort.to_owned()) };
    let (projection, throughput) =
        (IndexProjection::Keys(vec!["x".to_owned()]), Some(Throughput { read: 3, write: 4 }));
    TableDefinition {
        name: "t".to_owned(),
        attributes: [
            ("k".to_owned(), ValueType::String),
            ("s".to_owned(), ValueType::Number),
            ("b".to_owned(), ValueType::Binary),
        ]
        .into(),
        key: key("k", "s"),
        indexes: vec![IndexDefinition {
            name: "i".to_owned(),
            local: true,
            key: key("k", "b"),
            projection,
            throughput,
        }],
        throughput: Some(Throughput { read: 1, write: 2 }),
        deletion_protection: false,
        time_to_live: Some("e".to_owned()),
        recovery_period: Some(35),
        tags: [("a".to_owned(), "b".to_owned())].into(),
    }
}

fn full_item() -> Item {
    let list = vec![
        Value::Bool(true),
        Value::Null,
        Value::StringSet(["a".to_owned()].into()),
        Value::NumberSet([500.into()].into()),
        Value::BinarySet([vec![7]].into()),
        Value::Map(item([("m", number(0))])),
    ];
    let sort = Value::Number("-1.5".parse().unwrap());
    item([("k", text("a\0")), ("s", sort), ("b", Value::Binary(vec![0xff])), ("l", Value::List(list))])
}

fn full_write() -> Write {
    use Comparator::*;
    let path = || Path { attribute: "p".to_owned(), steps: vec![Step::Field("f".to_owned()), Step::Index(2)] };
    let (null, a) = (|| Operand::Value(Value::Null), || Operand::Path(Path::new("a")));
    let comparators = [Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual];
    let condition = Condition::And(vec![
        Condition::Or(comparators.map(|comparator| Condition::Compare(a(), comparator, null())).into()),
        Condition::Between(Operand::Size(path()), a(), null()),
        Condition::In(a(), vec![null()]),
        Condition::Not(Box::new(Condition::Exists(path()))),
        Condition::HasType(a(), null()),
        Condition::BeginsWith(a(), null()),
        Condition::Contains(a(), null()),
    ]);
    let (one, a) = (|| Box::new(Term::Value(number(1))), || Box::new(Term::Path(Path::new("a"))));
    let terms = [
        Term::IfNotExists(path(), one()),
        Term::ListAppend(a(), one()),
        Term::Plus(a(), one()),
        Term::Minus(a(), one()),
    ];
    let others = [UpdateAction::Remove, UpdateAction::Add(number(1)), UpdateAction::Delete(Value::Null)];
    let actions = terms.into_iter().map(UpdateAction::Set).chain(others);
    let updates = actions.map(|action| Update { path: Path::new("u"), action }).collect();
    Write {
        condition: Some(condition),
        return_old_on_failure: true,
        ..write(WriteAction::Update(Item::new(), updates))
    }
}

#[test]
fn the_bytes_of_commands_are_fixed() {
    use ReturnValues::{AllNew, AllOld, UpdatedNew, UpdatedOld};
    let changes = vec![
        create_index(),
        TableChange::DeleteIndex("i".to_owned()),
        TableChange::IndexThroughput("i".to_owned(), Throughput { read: 1, write: 2 }),
        TableChange::Throughput(None),
        TableChange::DeletionProtection(true),
        TableChange::TimeToLive("e".to_owned(), true),
        TableChange::RecoveryPeriod(Some(7)),
        TableChange::Tag([("a".to_owned(), "b".to_owned())].into()),
        TableChange::Untag(vec!["a".to_owned()]),
    ];
    let delete = || write(WriteAction::Delete(Item::new()));
    let golden = [
        (
            Command::CreateTable(full_definition()),
            "00017403016202016b00017301016b01017301016901016b010162010101780103040101020001016501230101610162",
        ),
        (
            Command::ChangeTable("t".to_owned(), changes),
            "01017409000462792d76000176000000010176010101690201690102030004010501650106010707010161016208010161",
        ),
        (Command::DeleteTable("t".to_owned()), "020174"),
        (
            single(WriteAction::Put(full_item())),
            "030174000401620201ff016b00026100016c08060301040501016106010a04070101070901016d0100000173011d01000000",
        ),
        (
            Command::Write(Box::new(full_write()), UpdatedNew),
            "0301740100070175000002017002000166010200010200017500000301016100000102000175000004010161000001020001\
             7500000501016100000102000175000101750002010200017500030401080709060001016100000004000101610001000400\
             0101610002000400010161000300040001016100040004000101610005000401020170020001660102010161000004020101\
             6100010004070301700200016601020401016100000405010161000004060101610000040104",
        ),
        (Command::Write(Box::new(delete()), AllOld), "0301740200000001"),
        (Command::Write(Box::new(delete()), UpdatedOld), "0301740200000002"),
        (Command::Write(Box::new(delete()), AllNew), "0301740200000003"),
        (Command::BatchWrite(vec![delete()]), "0401017402000000"),
        (
            Command::TransactWrite {
                writes: vec![write(WriteAction::Check(Item::new()))],
                token: Some("x".to_owned()),
            },
            "0501017403000000010178",
        ),
    ];
    for (command, bytes) in golden {
        assert_eq!(hex(&row::encode(&command)), bytes, "{command:?}");
    }
}

#[test]
fn an_encoded_item_has_the_bytes_of_the_item_and_finds_its_own_end() {
    let items = [full_item(), Item::new(), full_item()];
    let (bytes, encoded) = (row::encode(&(&items, 7u8)), items.each_ref().map(EncodedItem::new));
    assert_eq!(row::encode(&(&encoded, 7u8)), bytes);
    assert_eq!(encoded.each_ref().map(EncodedItem::decode), items);
    assert_eq!(row::decode(&bytes), Ok((encoded, 7u8)));
    for end in 0..bytes.len() {
        assert!(row::decode::<([EncodedItem; 3], u8)>(&bytes[..end]).is_err());
    }
}

fn full_replica() -> Replica {
    let mut replica = Replica { now_secs: 1, ..Replica::default() };
    replica.apply(Command::CreateTable(full_definition())).unwrap();
    let writes = vec![write(WriteAction::Put(full_item()))];
    replica.apply(Command::TransactWrite { writes, token: Some("x".to_owned()) }).unwrap();
    replica
}

#[test]
fn the_bytes_of_rows_are_fixed() {
    let replica = full_replica();
    let rows = Vec::from_iter(replica.store.iter().flat_map(|(key, value)| [hex(key), hex(value)]));
    let golden = [
        "6474",
        "e807017403016202016b00017301016b01017301016901016b010162010101780103040101020001016501230101610162",
        "69740026fb36476100ff0001007df4b71ae6bf3895ba7e91ae0fffffffff",
        "0401620201ff016b00026100016c08060301040501016106010a04070101070901016d0100000173011d01",
        "7478",
        "a8d724f4999c3f552782424a097b84adf52061",
    ];
    assert_eq!(rows, golden);
    replica.assert_restart_changes_nothing();
}

#[test]
fn unknown_truncated_and_misplaced_rows_are_rejected() {
    let rows = Vec::from_iter(full_replica().store);
    let load = |position: usize, key: &[u8], value: &[u8]| {
        let mut tables = Tables::default();
        rows[..position].iter().for_each(|(key, value)| tables.load_row(key, value).unwrap());
        tables.load_row(key, value)
    };
    for (position, (key, value)) in rows.iter().enumerate() {
        assert!(load(position, key, &value[..value.len() - 1]).is_err());
        assert!(load(position, key, &[value.as_slice(), &[0]].concat()).is_err());
        assert!(load(position, &[key.as_slice(), &[0xff]].concat(), value).is_err());
    }
    assert!(load(0, &rows[1].0, &rows[1].1).is_err(), "an item needs its table");
    assert!(load(0, b"z", b"").is_err());
}
