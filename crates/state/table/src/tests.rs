//! Tests of the state machine. The semantics of expressions are tested through JSON, in `anabranch-dynamodb-api`.

mod format;
mod kcl;
mod limits;
mod model;
mod number;
mod work;

use std::collections::BTreeMap;

use anabranch_types::Timestamp;
use proptest::test_runner::{Config, RngSeed};

use crate::*;

fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

fn text(text: &str) -> Value {
    Value::String(text.to_owned())
}

fn number(value: u64) -> Value {
    Value::Number(value.into())
}

fn item<const N: usize>(attributes: [(&str, Value); N]) -> Item {
    attributes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// A table whose partition key is the string `k`.
fn definition(name: &str) -> TableDefinition {
    TableDefinition {
        name: name.to_owned(),
        attributes: [("k".to_owned(), ValueType::String)].into(),
        key: KeySchema { partition: "k".to_owned(), sort: None },
        ..TableDefinition::default()
    }
}

/// Creates the index `by-v` on the number `v`.
fn create_index() -> TableChange {
    let key = KeySchema { partition: "v".to_owned(), sort: None };
    let index = IndexDefinition {
        name: "by-v".to_owned(),
        local: false,
        key,
        projection: IndexProjection::All,
        throughput: None,
    };
    TableChange::CreateIndex(index, [("v".to_owned(), ValueType::Number)].into())
}

fn write(action: WriteAction) -> Write {
    Write { table: "t".to_owned(), action, condition: None, return_old_on_failure: false }
}

fn single(action: WriteAction) -> Command {
    Command::Write(Box::new(write(action)), ReturnValues::None)
}

fn change(change: TableChange) -> Command {
    Command::ChangeTable("t".to_owned(), vec![change])
}

fn read() -> Read {
    Read { table: "t".to_owned(), ..Read::default() }
}

#[test]
fn imported_rows_rebuild_the_tables_and_can_be_repeated() {
    let (mut source, mut restored, mut changes) = (Tables::default(), Tables::default(), Vec::new());
    let put = single(WriteAction::Put(item([("k", text("a\0b")), ("v", number(1))])));
    for command in [Command::CreateTable(definition("t")), change(create_index()), put] {
        source.apply(command, Timestamp::from_millis(5), &mut Vec::new()).unwrap();
    }
    for (key, value) in source.exported_rows().chain(source.exported_rows()) {
        restored.import_row(&key, &value, &mut changes).unwrap();
    }
    assert_eq!((&restored, changes.len()), (&source, 2));
    let mut other = Tables::default();
    other.apply(Command::CreateTable(definition("t")), Timestamp::EPOCH, &mut changes).unwrap();
    let (key, value) = source.exported_rows().next().unwrap();
    assert_eq!(other.import_row(&key, &value, &mut changes), Err(TableError::TableExists("t".to_owned())));
}

/// The state machine together with the rows that a store would hold.
#[derive(Default)]
struct Replica {
    tables: Tables,
    store: BTreeMap<Vec<u8>, Vec<u8>>,
    now_secs: u64,
}

impl Replica {
    fn with_table(definition: TableDefinition) -> Self {
        let mut replica = Replica::default();
        replica.apply(Command::CreateTable(definition)).unwrap();
        replica
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.now_secs * 1000)
    }

    fn apply(&mut self, command: Command) -> Result<Response, TableError> {
        let mut changes = Vec::new();
        let result = self.tables.apply(command, self.now(), &mut changes);
        assert!(result.is_ok() || changes.is_empty(), "a failed command changed rows");
        self.save(changes);
        result
    }

    fn expire(&mut self) {
        let (mut changes, due) = (Vec::new(), self.tables.has_expired(self.now()));
        self.tables.expire(self.now(), &mut changes);
        assert_eq!(due, !changes.is_empty());
        self.save(changes);
    }

    fn save(&mut self, changes: Vec<RowChange>) {
        for (key, value) in changes {
            match value {
                Some(value) => self.store.insert(key, value),
                None => self.store.remove(&key),
            };
        }
    }

    fn assert_restart_changes_nothing(&self) {
        assert!(self.tables.rows().eq(self.store.clone()));
        let mut loaded = Tables::default();
        self.store.iter().for_each(|(key, value)| loaded.load_row(key, value).unwrap());
        assert_eq!(loaded, self.tables);
    }

    /// Follows the pages of a query or scan to their end.
    fn pages(&self, mut read: Read, query: impl Fn(Read) -> Query) -> Vec<Vec<Item>> {
        let mut pages = Vec::new();
        loop {
            let Response::Page(page) = self.tables.query(&query(read.clone())).unwrap() else { panic!("not a page") };
            pages.push(page.items.unwrap().iter().map(EncodedItem::decode).collect());
            read.start_after = page.last_key;
            if read.start_after.is_none() {
                return pages;
            }
        }
    }

    fn scan(&self) -> Vec<Item> {
        self.pages(read(), |read| Query::Scan(read, None)).concat()
    }
}

#[test]
fn a_transaction_needs_the_actions_of_its_parts_and_a_query_needs_its_index() {
    let other = Write { table: "u".to_owned(), ..write(WriteAction::Check(Item::new())) };
    let writes = vec![write(WriteAction::Put(Item::new())), other, write(WriteAction::Put(Item::new()))];
    let on = |action, table| Access { action, table: Some(table), index: None };
    assert_eq!(Command::BatchWrite(writes.clone()).accesses(), [on("BatchWriteItem", "t"), on("BatchWriteItem", "u")]);
    assert_eq!(
        Command::TransactWrite { writes, token: None }.accesses(),
        [on("ConditionCheckItem", "u"), on("PutItem", "t")]
    );

    let tagged = TableDefinition { tags: [("a".to_owned(), String::new())].into(), ..definition("t") };
    assert_eq!(Command::CreateTable(tagged).accesses(), [on("CreateTable", "t"), on("TagResource", "t")]);
    assert_eq!(Command::ChangeTable("t".to_owned(), Vec::new()).accesses(), [on("UpdateTable", "t")]);
    let scan = Query::Scan(Read { index: Some("i".to_owned()), ..read() }, None);
    assert_eq!(scan.accesses(), [Access { index: Some("i"), ..on("Scan", "t") }]);
}
