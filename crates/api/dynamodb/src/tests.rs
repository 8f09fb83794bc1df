//! Tests that send JSON through the compiler to an in-memory state machine.

mod conditions;
mod requests;
mod updates;

use anabranch_table::Tables;
use anabranch_types::{AccountId, Region, Timestamp};
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value as Json, json};

use crate::{Action, Error, Operation, Scope};

fn seeded(cases: u32) -> Config {
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

fn scope() -> Scope {
    Scope { account: AccountId::DEFAULT, region: Region::parse("eu-west-1").unwrap() }
}

/// The table `tbl` with the partition key `k`, and one item.
struct Fixture(Tables);

impl Fixture {
    fn new() -> Self {
        let mut fixture = Fixture(Tables::default());
        let table = json!({
            "KeySchema": [{"AttributeName": "k", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "k", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
        });
        fixture.call("CreateTable", table).unwrap();
        fixture.call("PutItem", json!({"Item": item()})).unwrap();
        fixture
    }

    fn send(&mut self, operation: &str, body: &[u8]) -> Result<Json, Error> {
        let (action, renderer) = Operation::named(operation).unwrap().parse(body, scope())?;
        let result = match action {
            Action::Command(command) => self.0.apply(command, Timestamp::EPOCH, &mut Vec::new()),
            Action::Query(query) => self.0.query(&query),
        };
        Ok(serde_json::from_slice(&renderer.render(result)?).unwrap())
    }

    /// Sends `request` for the table, with the placeholders that it mentions.
    fn call(&mut self, operation: &str, mut request: Json) -> Result<Json, Error> {
        let text = request.to_string();
        let words: Vec<_> = text.split(|c: char| !c.is_alphanumeric() && c != ':' && c != '#').collect();
        for (parameter, all) in
            [("ExpressionAttributeValues", values()), ("ExpressionAttributeNames", json!({"#dot": "a.b"}))]
        {
            for (name, value) in all.as_object().unwrap().iter().filter(|(name, _)| words.contains(&name.as_str())) {
                request[parameter][name] = value.clone();
            }
        }
        request["TableName"] = json!("tbl");
        self.send(operation, request.to_string().as_bytes())
    }

    /// Like `call`, with the key of the item.
    fn on_item(&mut self, operation: &str, mut request: Json) -> Result<Json, Error> {
        request["Key"] = json!({"k": {"S": "key"}});
        self.call(operation, request)
    }
}

fn item() -> Json {
    json!({
        "k": {"S": "key"}, "n": {"N": "2"}, "s": {"S": "abc"}, "b": {"B": "AAEC"}, "t": {"BOOL": true},
        "z": {"NULL": true}, "a.b": {"N": "1"}, "ss": {"SS": ["a", "b"]}, "ns": {"NS": ["1", "2"]}, "bs": {"BS": ["AQ=="]},
        "l": {"L": [{"N": "1"}, {"S": "a"}, {"N": "3"}]},
        "m": {"M": {"x": {"N": "1"}, "y": {"L": [{"M": {"z": {"N": "3"}}}]}}},
    })
}

fn values() -> Json {
    json!({
        ":1": {"N": "1"}, ":2": {"N": "2.0"}, ":3": {"N": "3"}, ":10": {"N": "10"}, ":a": {"S": "a"}, ":bc": {"S": "bc"},
        ":b0": {"B": "AA=="}, ":b1": {"B": "AQ=="}, ":yes": {"BOOL": true}, ":SS": {"S": "SS"},
        ":ba": {"SS": ["b", "a"]}, ":ac": {"SS": ["a", "c"]}, ":list": {"L": [{"N": "9"}]},
    })
}

#[track_caller]
fn assert_invalid(result: Result<impl std::fmt::Debug, Error>, fragment: &str) {
    let error = result.expect_err(fragment);
    assert!(error.code == "ValidationException" && error.message.contains(fragment), "{fragment}: {error:?}");
}
