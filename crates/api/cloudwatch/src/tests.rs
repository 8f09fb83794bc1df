//! Tests of the codecs. tests/aws/apis/test_cloudwatch.py tests the operations with real clients.

use crate::cloudwatch::QUERY;
use crate::input::Input;
use crate::protocol::Protocol;
use crate::value::Value;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// Structures whose members are in the order that the query decoder gives them.
fn structures(leaf: impl Strategy<Value = Value> + 'static) -> impl Strategy<Value = Value> {
    let structure = |inner: BoxedStrategy<Value>| {
        let members = prop::collection::btree_map("[A-Z][a-z]{2}", inner, 1..4);
        members.prop_map(|members| Value::Map(members.into_iter().map(|(name, value)| (name.into(), value)).collect()))
    };
    let nested = leaf.prop_recursive(3, 40, 12, move |inner| {
        prop_oneof![prop::collection::vec(inner.clone(), 1..13).prop_map(Value::list), structure(inner)]
    });
    structure(nested.boxed())
}

fn texts() -> impl Strategy<Value = Value> {
    any::<String>().prop_map(|text| text.as_str().into())
}

fn scalars() -> impl Strategy<Value = Value> {
    let numbers = any::<i32>().prop_map(|number| Value::Number(f64::from(number) / 4.0));
    prop_oneof![Just(Value::Null), any::<bool>().prop_map(Value::Bool), numbers, texts()]
}

fn flatten(path: &str, value: &Value, pairs: &mut Vec<(String, String)>) {
    match value {
        Value::Text(text) => pairs.push((path[1..].to_owned(), text.to_string())),
        Value::List(items) => {
            (1..).zip(items).for_each(|(nth, item)| flatten(&format!("{path}.member.{nth}"), item, pairs));
        }
        Value::Map(members) => members.iter().for_each(|(name, item)| flatten(&format!("{path}.{name}"), item, pairs)),
        other => panic!("the query protocol has no {other:?}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn json_and_cbor_round_trip_and_reject_every_truncation(value in structures(scalars()), cut: prop::sample::Index) {
        for protocol in [Protocol::Json, Protocol::Cbor] {
            let bytes = protocol.encode("", &value);
            prop_assert_eq!(protocol.decode(&bytes), Ok(value.clone()));
            prop_assert!(protocol.decode(&bytes[..cut.index(bytes.len()).max(1)]).is_err());
        }
    }

    #[test]
    fn query_parameters_nest_in_any_order(value in structures(texts()), turn: prop::sample::Index) {
        let mut pairs = Vec::new();
        flatten("", &value, &mut pairs);
        pairs.sort();
        let turn = turn.index(pairs.len());
        pairs.rotate_left(turn);
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        prop_assert_eq!(QUERY.decode(body.as_bytes()), Ok(value));
    }

    #[test]
    fn any_body_is_a_structure_or_malformed(body: Vec<u8>) {
        for protocol in [QUERY, Protocol::Json, Protocol::Cbor] {
            let decoded = protocol.decode(&body).map_err(|fault| fault.code);
            let is_expected = matches!(decoded, Ok(Value::Map(_)) | Err("MalformedInput"));
            prop_assert!(is_expected, "{:?}", decoded);
        }
    }
}

#[test]
fn cbor_numbers_times_and_texts_are_read_in_every_form() {
    let body = b"\xbf\x7f\x61a\x61b\xff\x9f\x02\x21\xf9\xbe\x00\xf9\x00\x01\xfa\x3f\xc0\x00\x00\xc1\x18\x3c\xff\xff";
    let numbers = [2.0, -2.0, -1.5, 1.0 / 16_777_216.0, 1.5, 60.0].map(Value::Number);
    assert_eq!(Protocol::Cbor.decode(body), Ok(Value::map([("ab", Value::list(numbers))])));
}

#[test]
fn deep_nesting_and_huge_announced_lengths_are_malformed() {
    let repeated = |unit: &[u8]| unit.repeat(100_000);
    for (protocol, body) in [
        (QUERY, repeated(b"a.")),
        (QUERY, b"a.".repeat(20)),
        (QUERY, b"a=1&a=2".to_vec()),
        (Protocol::Json, repeated(b"[")),
        (Protocol::Cbor, repeated(b"\x81")),
        (Protocol::Cbor, repeated(b"\xc1")),
        (Protocol::Cbor, repeated(b"\x7f")),
        (Protocol::Cbor, b"\x9b\x7f\xff\xff\xff\xff\xff\xff\xff".to_vec()),
        (Protocol::Cbor, b"\x7b\x7f\xff\xff\xff\xff\xff\xff\xff".to_vec()),
    ] {
        assert_eq!(protocol.decode(&body).map_err(|fault| fault.code), Err("MalformedInput"), "{:x?}", &body[..2]);
    }
}

#[test]
fn text_stays_text_in_xml() {
    let xml = Protocol::Query("n").encode("R", &Value::map([("M", "</M>&\0".into())]));
    assert_eq!(String::from_utf8(xml).unwrap(), "<R xmlns=\"n\"><M>&lt;/M&gt;&amp;\u{fffd}</M></R>");
}

#[test]
fn an_error_names_the_parameter() {
    let request = QUERY.decode(b"A.member.1.B=1&A.member.2.B=NaN").unwrap();
    let message = |name| Input::new(&request).get("A").list(2, |item| item.get(name).number()).unwrap_err().message;
    assert_eq!(message("B"), "The parameter A.member.2.B must be a number from -2^360 to 2^360.");
    assert_eq!(message("C"), "The parameter A.member.1.C is required.");
}
