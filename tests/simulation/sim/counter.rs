//! Clients that read and increment one table item, with and without a condition.

use crate::client::{RESPONSE_TIMEOUT, World, context};
use anabranch_checker::{CounterOperation, Event};
use anabranch_service::TableService;
use anabranch_table::*;
use anabranch_types::RequestId;
use rand::RngExt;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const TABLE: &str = "counters";
const COUNT: &str = "count";

fn key() -> Item {
    Item::from([("id".to_owned(), Value::String("only".to_owned()))])
}

fn count(item: Option<EncodedItem>) -> u64 {
    match item.map(|item| item.decode()).as_ref().map(|item| &item[COUNT]) {
        None => 0,
        Some(Value::Number(number)) => number.to_u64().expect("the counter is a small whole number"),
        Some(other) => panic!("the counter is {other:?}"),
    }
}

fn increment(expected: Option<u64>) -> Command {
    let condition = expected.map(|expected| match expected {
        0 => Condition::Not(Box::new(Condition::Exists(Path::new(COUNT)))),
        _ => {
            let expected = Operand::Value(Value::Number(expected.into()));
            Condition::Compare(Operand::Path(Path::new(COUNT)), Comparator::Equal, expected)
        }
    });
    let add = Update { path: Path::new(COUNT), action: UpdateAction::Add(Value::Number(1.into())) };
    let action = WriteAction::Update(key(), vec![add]);
    let write = Write { table: TABLE.to_owned(), action, condition, return_old_on_failure: true };
    Command::Write(Box::new(write), ReturnValues::AllNew)
}

impl World {
    /// Creates the table, and with it the coordination group, retrying until it exists.
    pub async fn create_table(&self) {
        let mut rng = self.plan.random_for("create table");
        let create = Command::CreateTable(TableDefinition {
            name: TABLE.to_owned(),
            attributes: [("id".to_owned(), ValueType::String)].into(),
            key: KeySchema { partition: "id".to_owned(), sort: None },
            ..TableDefinition::default()
        });
        while self.call_table(&mut rng, Some(create.clone())).await.is_none() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Calls until `stop` is set.
    pub async fn count(self, client: usize, stop: Arc<AtomicBool>) {
        let (mut rng, mut last) = (self.plan.random_for(&format!("counter {client}")), 0);
        while !stop.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(rng.random_range(1..=300))).await;
            let (operation, command) = match rng.random_range(0..3) {
                0 => (CounterOperation::Read, None),
                1 => (CounterOperation::Add, Some(increment(None))),
                _ => (CounterOperation::AddIf(last), Some(increment(Some(last)))),
            };
            last = self.count_once(&mut rng, operation, command).await.unwrap_or(last);
        }
    }

    /// Reads the counter once more, which reveals a lost write.
    pub async fn read_final_count(&self) {
        let mut rng = self.plan.random_for("final count");
        while self.count_once(&mut rng, CounterOperation::Read, None).await.is_none() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn count_once(&self, rng: &mut StdRng, operation: CounterOperation, command: Option<Command>) -> Option<u64> {
        let op = self.history.next_op();
        self.history.record(Event::Count { op, operation });
        let (value, wrote) = match self.call_table(rng, command).await? {
            Ok(Response::Item(item)) => (count(item), operation != CounterOperation::Read),
            Err(TableError::ConditionFailed(item)) => (count(item), false),
            other => panic!("{operation:?} returned {other:?}"),
        };
        self.history.record(Event::Counted { op, value, wrote });
        Some(value)
    }

    /// Executes `command`, or reads the item. `None` if there is no result.
    async fn call_table(&self, rng: &mut StdRng, command: Option<Command>) -> Option<Result<Response, TableError>> {
        let request = RequestId(rng.random());
        let call = self.any_node(rng).call(RESPONSE_TIMEOUT, move |serving| async move {
            let (context, get) =
                (context(&serving, request), Get { table: TABLE.to_owned(), key: key(), projection: None });
            match command {
                Some(command) => serving.coordination.execute(&context, command).await,
                None => serving.coordination.query(&context, Query::Get(get)).await,
            }
        });
        call.await.ok()?.ok()
    }
}
