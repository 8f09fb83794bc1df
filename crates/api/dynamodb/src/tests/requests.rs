use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

#[test]
fn an_invalid_attribute_value_is_rejected_with_its_cause() {
    let put = |value| Fixture::new().call("PutItem", json!({"Item": {"k": {"S": "key"}, "v": value}}));
    let cases = [
        (json!({}), "exactly one"),
        (json!({"S": "a", "N": "1"}), "exactly one"),
        (json!({"X": "a"}), "Unknown AttributeValue type X"),
        (json!({"N": "one"}), "numeric value: one"),
        (json!({"NULL": false}), "value of true"),
        (json!({"SS": []}), "may not be empty"),
        (json!({"NS": ["1", "1.0"]}), "duplicates"),
    ];
    for (value, cause) in cases {
        assert_invalid(put(value), cause);
    }
    for value in [json!({"S": 1}), json!({"B": "!"}), json!({"L": {}}), json!("a")] {
        assert_eq!(put(value).unwrap_err().code, "SerializationException");
    }
}

#[test]
fn unknown_parameters_and_unused_placeholders_are_named() {
    let delete = |request| Fixture::new().on_item("DeleteItem", request);
    assert_invalid(delete(json!({"Future": true})), "does not support the parameter Future");
    assert_invalid(delete(json!({"Expected": {"n": {"Exists": false, "Future": true}}})), "parameter Future");
    assert_invalid(delete(json!({"ExpressionAttributeNames": {"#x": "x"}})), "unused in expressions: keys: {#x}");
    assert_invalid(delete(json!({"ExpressionAttributeValues": {}})), "must not be empty");
    assert_eq!(delete(json!({"Future": null, "ReturnConsumedCapacity": "TOTAL"})).unwrap(), json!({}));
}

#[test]
fn a_table_can_be_named_by_an_arn_of_the_callers_account() {
    let describe = |name: &str| Fixture::new().send("DescribeTable", json!({"TableName": name}).to_string().as_bytes());
    let arn = "arn:aws:dynamodb:eu-west-1:000000000000:table/tbl";
    assert_eq!(describe(arn).unwrap()["Table"]["TableArn"], arn);
    assert_eq!(describe(&arn.replace("000000000000", "111111111111")).unwrap_err().code, "AccessDeniedException");
    assert_invalid(describe(&format!("{arn}/index/i")), "regular expression");
    assert_invalid(describe("ab"), "length from 3 to 255");
}

#[test]
fn a_request_cannot_compile_to_an_unbounded_tree() {
    let (mut fixture, large) = (Fixture::new(), json!({"S": "x".repeat(400_000)}));
    assert_invalid(fixture.send("Scan", &vec![b' '; (5 << 20) + 1]), "limit of 5 MiB");
    assert_invalid(fixture.send("Scan", format!("[{}0]", "0,".repeat(100_000)).as_bytes()), "100000 JSON values");
    assert_eq!(fixture.send("Scan", "[".repeat(50_000).as_bytes()).unwrap_err().code, "SerializationException");

    let repeated = json!({"FilterExpression": "a IN (:v, :v, :v, :v)", "ExpressionAttributeValues": {":v": large}});
    assert_invalid(fixture.call("Scan", repeated), "Repeated names and values");
    let puts = vec![json!({"PutRequest": {"Item": {"v": large}}}); 8];
    let batch = json!({"RequestItems": {"tbl": puts}}).to_string();
    assert_invalid(fixture.send("BatchWriteItem", batch.as_bytes()), "limit of 3 MiB");
}

#[test]
fn a_key_condition_has_one_equality_on_the_partition_key() {
    let query = |expression| Fixture::new().call("Query", json!({"KeyConditionExpression": expression}));
    assert_eq!(query("(:a = k)").unwrap(), json!({"Items": [], "Count": 0, "ScannedCount": 0}));
    let cases = [
        ("k = :a OR k = :bc", "Invalid operator"),
        ("k = s", "Invalid operator"),
        ("k.x = :a", "nested attributes"),
        ("k = :a AND k = :bc", "one condition per key"),
        ("s = :a", "missed key schema element: k"),
        ("k > :a", "not supported"),
        ("k = :a AND s = :a", "not supported"),
        ("k = :1", "does not match schema type"),
    ];
    for (expression, cause) in cases {
        assert_invalid(query(expression), cause);
    }
}

fn attribute_value() -> impl Strategy<Value = Json> {
    let leaf = prop_oneof![
        ".{0,8}".prop_map(|text| json!({"S": text})),
        "-?[1-9][0-9]{0,17}(\\.[0-9]{0,19}[1-9])?".prop_map(|number| json!({"N": number})),
        vec(any::<u8>(), 0..8).prop_map(|bytes| json!({"B": base64_simd::STANDARD.encode_to_string(bytes)})),
        btree_set(".{0,3}", 1..4).prop_map(|set| json!({"SS": set})),
        select(Vec::from_iter(item().as_object().unwrap().values().cloned())),
    ];
    leaf.prop_recursive(4, 16, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(|list| json!({"L": list})),
            btree_map(".{1,3}", inner, 0..4).prop_map(|map| json!({"M": map})),
        ]
    })
}

const TOKENS: &str = "( ) , . [ ] 0 = < <> + - n l m k #dot # : :1 :list :ac é AND OR NOT IN BETWEEN SET REMOVE ADD \
    DELETE size( contains( attribute_exists( if_not_exists( list_append(";

proptest! {
    #![proptest_config(seeded(256))]

    #[test]
    fn any_value_is_returned_as_it_was_put(value in attribute_value()) {
        let (mut fixture, item) = (Fixture::new(), json!({"Item": {"k": {"S": "key"}, "v": value}}));
        let mut request = item.clone();
        request["TableName"] = json!("tbl");
        fixture.send("PutItem", request.to_string().as_bytes()).unwrap();
        prop_assert_eq!(fixture.on_item("GetItem", json!({})).unwrap(), item);
    }

    #[test]
    fn any_tokens_compile_or_give_a_validation_error(
        start in select(["", "n = ", "SET n = ", "REMOVE l"].as_slice()),
        tokens in vec(select(Vec::from_iter(TOKENS.split(' '))), 0..8),
    ) {
        let (mut fixture, expression) = (Fixture::new(), format!("{start}{}", tokens.join(" ")));
        let results = [
            fixture.call("Scan", json!({"FilterExpression": expression})),
            fixture.call("Scan", json!({"ProjectionExpression": expression})),
            fixture.call("Query", json!({"KeyConditionExpression": expression})),
            fixture.on_item("UpdateItem", json!({"UpdateExpression": expression})),
        ];
        for error in results.into_iter().filter_map(Result::err) {
            prop_assert_eq!(error.code, "ValidationException");
        }
    }
}
