//! Bad input gets a typed error, does not crash the node or grow its memory, and does not affect other clients (I10).

mod attack;
mod bad_signatures;

use self::attack::{Attack, BadRequest};
use self::bad_signatures::{bad_for_anyone, bad_where_verified};
use crate::harness::client::Client;
use crate::harness::node::{self, Node};
use crate::harness::streams;
use anabranch_aws_api::Encoding;
use anabranch_aws_api::kinesis::bad_inputs::bad_inputs;
use serde_json::{Value, json};

/// Nesting that overflows the stack of a parser which recurses without a limit.
const BOMB_DEPTH: usize = 1_000_000;
const SERIALIZATION: &str = "SerializationException";
/// The default account.
const ACCOUNT: &str = "000000000000";

#[test]
fn bad_input_gets_the_right_error_and_does_not_affect_other_clients() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let node = Node::serving(&mut node::dev(folder.path(), &["--no-limits"]));
    Attack::on(node, "dev", requests).run();
}

#[test]
fn a_server_rejects_bad_signatures_and_bad_input() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let node = Node::serving(&mut node::server(folder.path(), &folder.path().join("data")));
    Attack::on(node, "server", |node| {
        let mut requests = requests(node);
        requests.extend(bad_where_verified());
        requests
    })
    .run();
}

/// The requests that every node must reject.
fn requests(node: &Node) -> Vec<BadRequest> {
    let mut requests: Vec<BadRequest> = bad_inputs(ACCOUNT)
        .into_iter()
        .map(|bad| {
            let body = bad.body.bytes.to_vec();
            BadRequest::signed(bad.operation.name(), body, bad.code.http_status(), bad.code.name())
                .encoded_in(bad.body.encoding)
                .with_message(bad.message)
        })
        .collect();
    assert!(requests.len() > 1_000, "only {} inputs come from the model", requests.len());
    requests.extend(bad_bodies());
    requests.extend(bad_cbor());
    requests.extend(bad_heads());
    requests.extend(bad_tokens(&mut node.client()));
    requests.extend(bad_for_anyone());
    requests
}

fn bad_bodies() -> Vec<BadRequest> {
    let put = |data: &str| {
        let records = json!([{"Data": data, "PartitionKey": "k"}]);
        json!({"StreamName": "orders", "Records": records}).to_string().into_bytes()
    };
    let rejected = |operation: &str, body: &[u8]| BadRequest::signed(operation, body.to_vec(), 400, SERIALIZATION);
    let bomb = |open: &str| open.repeat(BOMB_DEPTH).into_bytes();
    vec![
        BadRequest::signed("PutRecord", vec![b'a'; 20 << 20], 413, "RequestEntityTooLargeException"),
        BadRequest::signed("PutRecord", vec![b'['; (16 << 20) + 1], 413, "RequestEntityTooLargeException"),
        rejected("PutRecords", &bomb("[")),
        rejected("PutRecords", &bomb("{\"Records\":")),
        rejected("PutRecords", &[b"{\"StreamName\":\"orders\",\"Records\":".to_vec(), bomb("[")].concat()),
        rejected("PutRecord", &[b"{\"Unknown\":".to_vec(), bomb("[{\"a\":")].concat()),
        rejected("PutRecords", &put("not base64!")),
        rejected("PutRecords", &put("YWJj=")),
        rejected("PutRecords", &put("YR==")),
        rejected("PutRecord", b"\x00\x01\x02\x03"),
        rejected("PutRecord", "\u{feff}{}".as_bytes()),
        rejected("ListStreams", b"\"ListStreams\""),
    ]
}

/// Deep nesting and huge declared lengths, which exhaust a careless CBOR parser's stack or memory.
fn bad_cbor() -> Vec<BadRequest> {
    let rejected =
        |body: Vec<u8>| BadRequest::signed("PutRecords", body, 400, SERIALIZATION).encoded_in(Encoding::Cbor);
    let records = |value: &[u8]| [b"\xbf\x6aStreamName\x66orders\x67Records", value].concat();
    let announced = |first: u8| [vec![first], vec![0x7f], vec![0xff; 7]].concat();
    let mut bad: Vec<BadRequest> =
        [0x81, 0x9f, 0xc1, 0xd8].into_iter().map(|first| rejected(vec![first; BOMB_DEPTH])).collect();
    bad.push(rejected(b"\xbf\x61a".repeat(BOMB_DEPTH)));
    bad.push(rejected(records(&[0x9f; BOMB_DEPTH])));
    // Bytes, texts, lists and maps of 2^63 - 1 entries, at the beginning and where the model wants a list.
    for first in [0x5b, 0x7b, 0x9b, 0xbb] {
        bad.push(rejected(announced(first)));
        bad.push(rejected(records(&announced(first))));
    }
    bad.push(rejected(records(&[announced(0x9b), vec![0xf6; 1 << 20]].concat())));
    bad
}

/// Methods, targets and content types that are not served.
fn bad_heads() -> Vec<BadRequest> {
    let raw = |line: &'static str, headers: &[(&str, &str)], status: u16, code: &'static str| {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        BadRequest::raw(line, headers, b"{}".to_vec(), status, code)
    };
    let host = ("host", "localhost");
    let json_type = ("content-type", "application/x-amz-json-1.1");
    let target = ("x-amz-target", "Kinesis_20131202.ListStreams");
    let long = "x".repeat(20 << 10);
    let mut bad = vec![
        raw("GET / HTTP/1.1", &[host], 403, "AccessDeniedException"),
        raw("GET /orders HTTP/1.1", &[host], 403, "AccessDeniedException"),
        raw("PUT / HTTP/1.1", &[host, json_type, target], 403, "AccessDeniedException"),
        raw("DELETE / HTTP/1.1", &[host, json_type, target], 403, "AccessDeniedException"),
        raw("BREW / HTTP/1.1", &[host], 403, "AccessDeniedException"),
        raw("POST / HTTP/1.1", &[host], 403, "AccessDeniedException"),
        raw("POST / HTTP/1.1", &[host, ("content-type", "text/html"), target], 404, "UnknownOperationException"),
        raw("POST / HTTP/1.1", &[host, json_type, ("x-long", &long)], 431, "RequestHeaderFieldsTooLargeException"),
        raw("POST / HTTP/1.1", &[host, ("content-type", "application/x-amz-cbor-1.1"), target], 400, SERIALIZATION),
    ];
    for name in ["Kinesis_20131202.Nonsense", "Kinesis_20131202.", "DynamoDB_20120810.ListTables", ".", "\u{e9}"] {
        bad.push(raw("POST / HTTP/1.1", &[host, json_type, ("x-amz-target", name)], 400, "UnknownOperationException"));
    }
    bad
}

/// Iterators and page tokens that are forged, are used for the wrong operation, or refer to a deleted stream.
fn bad_tokens(client: &mut Client) -> Vec<BadRequest> {
    streams::create(client, "tokens", 2);
    let shard = streams::shards(client, "tokens").remove(0).id;
    let iterator = streams::oldest(client, "tokens", &shard);
    let page = client.must("ListShards", &json!({"StreamName": "tokens", "MaxResults": 1}));
    let page = page["NextToken"].as_str().expect("a second page");
    streams::create(client, "gone", 1);
    let shard = streams::shards(client, "gone").remove(0).id;
    let orphan = streams::oldest(client, "gone", &shard);
    client.must("DeleteStream", &json!({"StreamName": "gone"}));

    let get = |iterator: &str, code: &'static str| call("GetRecords", &json!({"ShardIterator": iterator}), code);
    let mut bad = vec![get("AAAA", "InvalidArgumentException"), get(page, "InvalidArgumentException")];
    for at in (0..iterator.len()).step_by(7) {
        let mut forged = iterator.clone().into_bytes();
        forged[at] = if forged[at] == b'A' { b'B' } else { b'A' };
        bad.push(get(&String::from_utf8(forged).expect("ASCII"), "InvalidArgumentException"));
        bad.push(get(&iterator[..at.max(1)], "InvalidArgumentException"));
    }
    // In the long-running test it also expires.
    bad.push(get(&orphan, "ResourceNotFoundException").or_code("ExpiredIteratorException"));
    bad.push(call("ListShards", &json!({"NextToken": iterator}), "InvalidArgumentException"));
    bad.push(call("DescribeStream", &json!({"StreamName": "absent"}), "ResourceNotFoundException"));
    let put = json!({"StreamName": "absent", "Records": [{"Data": "YQ==", "PartitionKey": "k"}]});
    bad.push(call("PutRecords", &put, "ResourceNotFoundException"));
    bad
}

fn call(operation: &str, body: &Value, code: &'static str) -> BadRequest {
    BadRequest::signed(operation, body.to_string().into_bytes(), 400, code)
}
