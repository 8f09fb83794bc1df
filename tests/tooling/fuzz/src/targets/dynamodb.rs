//! DynamoDB requests and expressions, compiled and then run against the state machine.

use anabranch_dynamodb_api::{Action, Operation, Scope};
use anabranch_table::Tables;
use anabranch_types::{AccountId, Region, Timestamp};
use serde_json::{Value, json};

const SETUP: &str = r#"CreateTable {"TableName":"tbl","BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"k","KeyType":"HASH"},{"AttributeName":"r","KeyType":"RANGE"}],"AttributeDefinitions":[{"AttributeName":"k","AttributeType":"S"},{"AttributeName":"r","AttributeType":"N"}]}
PutItem {"TableName":"tbl","Item":{"k":{"S":"a"},"r":{"N":"1"},"n":{"N":"2"},"s":{"SS":["a"]},"l":{"L":[{"M":{"b":{"B":"AA=="}}}]}}}"#;

/// Runs lines of the form `Operation {json}`. Afterwards the rows must load to the same state.
pub fn requests(bytes: &[u8]) {
    let mut tables = Tables::default();
    for line in SETUP.lines().chain(String::from_utf8_lossy(bytes).lines()) {
        if let Some((operation, body)) = line.split_once(' ') {
            send(&mut tables, operation, body);
        }
    }
    tables.expire(Timestamp::from_millis(1_000_000), &mut Vec::new());
    let mut loaded = Tables::default();
    for (key, value) in tables.rows() {
        loaded.load_row(&key, &value).expect("a row that was written can be loaded");
    }
    assert_eq!(loaded, tables);
}

/// Uses the text as each kind of expression, with the placeholders that it mentions.
pub fn expressions(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let mut request = json!({"TableName": "tbl"});
    let values =
        [(":s", json!({"S": "a"})), (":n", json!({"N": "1"})), (":l", json!({"L": []})), (":t", json!({"SS": ["a"]}))];
    for (name, value) in values.into_iter().filter(|(name, _)| text.contains(name)) {
        request["ExpressionAttributeValues"][name] = value;
    }
    if text.contains("#n") {
        request["ExpressionAttributeNames"]["#n"] = json!("n");
    }
    let uses = [
        ("Query", "KeyConditionExpression"),
        ("Scan", "FilterExpression"),
        ("Scan", "ProjectionExpression"),
        ("UpdateItem", "UpdateExpression"),
    ];
    let lines = uses.map(|(operation, parameter)| {
        let mut request = request.clone();
        request[parameter] = json!(text);
        if operation == "UpdateItem" {
            request["Key"] = json!({"k": {"S": "a"}, "r": {"N": "1"}});
        }
        format!("{operation} {request}")
    });
    requests(lines.join("\n").as_bytes());
}

/// Every response must be JSON, no request may cause a server error, and a failed command must change no row.
fn send(tables: &mut Tables, operation: &str, body: &str) {
    let Some(operation) = Operation::named(operation) else { return };
    let scope = Scope { account: AccountId::DEFAULT, region: Region::parse("us-east-1").expect("a valid region") };
    let response = operation.parse(body.as_bytes(), scope).and_then(|(action, renderer)| {
        assert_eq!(operation.is_read, matches!(action, Action::Query(_)));
        let mut changes = Vec::new();
        let result = match action {
            Action::Command(command) => tables.apply(command, Timestamp::EPOCH, &mut changes),
            Action::Query(query) => tables.query(&query),
        };
        assert!(result.is_ok() || changes.is_empty());
        renderer.render(result)
    });
    let body = response.unwrap_or_else(|error| {
        assert_eq!(error.status, 400, "{error:?}");
        error.into_json()
    });
    assert!(serde_json::from_slice::<Value>(&body).is_ok_and(|json| json.is_object()));
}
