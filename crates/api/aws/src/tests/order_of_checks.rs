//! The precedence of errors, and the headers of every response.

use super::*;
use crate::kinesis::bad_inputs::as_json;
use anabranch_http::{EndpointResponse, EndpointRoutes};
use serde_json::{Value, json};

const JSON: (&str, &str) = ("content-type", "application/x-amz-json-1.1");
const CBOR: (&str, &str) = ("content-type", "application/x-amz-cbor-1.1");
const PLAIN: (&str, &str) = ("content-type", "application/json");
const TARGET: (&str, &str) = ("x-amz-target", "Kinesis_20131202.ListStreams");
const ACCESS_DENIED: &str = "<AccessDeniedException>\n  <Message>Unable to determine service/operation name to be \
                             authorized</Message>\n</AccessDeniedException>\n";
const SERIALIZATION: &str = r#"{"__type":"SerializationException"}"#;
const UNKNOWN: &str = r#"{"__type":"UnknownOperationException"}"#;
const MISSING: &str = r#"{"__type":"MissingAuthenticationTokenException","message":"Missing Authentication Token"}"#;

async fn send(request: Request<Full<Bytes>>) -> (u16, String, Option<String>) {
    let response = server(options()).handle(request).await;
    let content_type = response.headers().get("content-type").map(|value| value.to_str().expect("ASCII").to_owned());
    let (status, text) = read(response).await;
    (status, text, content_type)
}

async fn send_unsigned(headers: &[(&str, &str)], body: &'static str) -> (u16, String) {
    let (status, text, _) = send(unsigned(headers, body)).await;
    (status, text)
}

#[tokio::test]
async fn other_methods_than_post_name_no_operation() {
    for method in ["GET", "PUT", "DELETE", "OPTIONS", "HEAD", "BREW"] {
        let mut request = signed("ListStreams", "{}");
        *request.method_mut() = method.parse().expect("a method");
        let body = if method == "HEAD" { "" } else { ACCESS_DENIED };
        assert_eq!(send(request).await, (403, body.to_owned(), Some("text/xml".to_owned())), "{method}");
    }
}

#[tokio::test]
async fn an_empty_body_comes_before_the_content_type() {
    assert_eq!(send_unsigned(&[JSON, TARGET], "").await, (400, SERIALIZATION.to_owned()));
    assert_eq!(send_unsigned(&[JSON], "").await, (400, UNKNOWN.to_owned()));
    let (status, text, content_type) = send(unsigned(&[("content-type", "text/plain"), TARGET], "")).await;
    assert_eq!((status, content_type.as_deref()), (400, Some("application/x-amz-cbor-1.1")));
    assert!(text.contains("SerializationException"), "{text}");
}

#[tokio::test]
async fn an_unknown_content_type_comes_before_an_unreadable_body() {
    assert_eq!(
        send_unsigned(&[("content-type", "application/x-amz-json-1.0")], "{").await,
        (403, ACCESS_DENIED.to_owned())
    );
    assert_eq!(send_unsigned(&[TARGET], "{").await, (404, "<UnknownOperationException/>\n".to_owned()));
    assert_eq!(send_unsigned(&[("content-type", ""), TARGET], "{").await.0, 404);
}

#[tokio::test]
async fn parameters_and_case_of_the_content_type_do_not_matter() {
    let odd = ("content-type", "Application/X-Amz-Json-1.1; charset=utf-8");
    assert_eq!(send_unsigned(&[odd, TARGET], "{}").await, (400, MISSING.to_owned()));
}

#[tokio::test]
async fn plain_json_is_read_and_then_not_served() {
    let output = |name: &str| format!(r#"{{"Output":{{"__type":"com.amazon.coral.service#{name}"}},"Version":"1.0"}}"#);
    assert_eq!(send_unsigned(&[PLAIN, TARGET], "hello").await, (400, output("SerializationException")));
    assert_eq!(send_unsigned(&[PLAIN, TARGET], "{}").await, (404, output("UnknownOperationException")));
}

/// Returns the CBOR response as JSON.
async fn send_cbor(request: Request<Full<Bytes>>) -> (u16, Value) {
    let response = server(options()).handle(request).await;
    assert_eq!(response.headers()["content-type"], Encoding::Cbor.media_type());
    let status = response.status().as_u16();
    let bytes = response.into_body().collect().await.expect("the body is complete").to_bytes();
    (status, as_json(&Encoded { encoding: Encoding::Cbor, bytes }).expect("CBOR"))
}

#[tokio::test]
async fn a_cbor_request_gets_a_cbor_response() {
    let (status, response) = send_cbor(signed_as(Encoding::Cbor, "ListStreams", &b"\xbf\xff"[..])).await;
    assert_eq!((status, &response["HasMoreStreams"]), (200, &json!(false)));
    let create = &b"\xa2\x6aStreamName\x61s\x6aShardCount\x01"[..];
    assert_eq!(send_cbor(signed_as(Encoding::Cbor, "CreateStream", create)).await, (200, Value::Null));
}

#[tokio::test]
async fn cbor_requests_get_cbor_errors_in_the_same_order() {
    let map = &b"\xa0"[..];
    let serialization = json!({"__type": "SerializationException"});
    for body in ["\u{7f}", "{}", "\u{1}", "  "] {
        assert_eq!(send_cbor(unsigned(&[CBOR], body)).await, (400, serialization.clone()), "{body}");
        assert_eq!(send_cbor(signed_as(Encoding::Cbor, "ListStreams", body)).await.0, 400, "{body}");
    }
    assert_eq!(send_cbor(unsigned(&[CBOR, TARGET], "")).await, (400, serialization));
    let unknown = json!({"__type": "UnknownOperationException"});
    assert_eq!(send_cbor(unsigned(&[CBOR], map)).await, (400, unknown.clone()));
    assert_eq!(send_cbor(signed_as(Encoding::Cbor, "ListStream", map)).await, (400, unknown));
    let missing = json!({"__type": "MissingAuthenticationTokenException", "message": "Missing Authentication Token"});
    assert_eq!(send_cbor(unsigned(&[CBOR, TARGET], map)).await, (400, missing));
    let type_error = "class java.lang.String can not be converted to an Integer";
    let type_error = json!({"__type": "SerializationException", "message": type_error});
    let many = &b"\xa1\x65Limit\x64many"[..];
    assert_eq!(send_cbor(signed_as(Encoding::Cbor, "ListStreams", many)).await, (400, type_error));
    let large = unsigned(&[CBOR, TARGET, ("x-large", &"a".repeat(20 << 10))], map);
    assert_eq!(send_cbor(large).await.0, 431);
}

#[tokio::test]
async fn an_unreadable_body_comes_before_an_unknown_target_and_a_missing_signature() {
    for body in ["hello", "{", "5", "null", "{}{}", "\"{}\"", "  "] {
        assert_eq!(send_unsigned(&[JSON, TARGET], body).await, (400, SERIALIZATION.to_owned()), "{body}");
        assert_eq!(send_unsigned(&[JSON], body).await, (400, SERIALIZATION.to_owned()), "{body}");
    }
    assert_eq!(send(signed("ListStreams", "hello")).await.1, SERIALIZATION);
}

#[tokio::test]
async fn an_unknown_target_comes_before_a_missing_signature() {
    let targets =
        ["Kinesis_20131202.ListStream", "Kinesis_20131203.ListStreams", "ListStreams", "", "Kinesis_20131202."];
    for target in targets {
        assert_eq!(send_unsigned(&[JSON, ("x-amz-target", target)], "{}").await, (400, UNKNOWN.to_owned()), "{target}");
    }
    assert_eq!(send_unsigned(&[JSON, TARGET], "{}").await, (400, MISSING.to_owned()));
}

#[tokio::test]
async fn a_missing_signature_is_reported_even_without_memory_for_the_body() {
    let (status, text, _) = send(unsigned(&[JSON, TARGET], vec![b'{'; 9 << 20])).await;
    assert_eq!((status, text), (400, MISSING.to_owned()));
}

#[tokio::test]
async fn a_missing_signature_comes_before_types_and_constraints() {
    assert_eq!(send_unsigned(&[JSON, TARGET], r#"{"Limit":"many"}"#).await, (400, MISSING.to_owned()));
    let (status, text, _) = send(signed("ListStreams", r#"{"Limit":"many"}"#)).await;
    assert_eq!(status, 400);
    assert!(text.starts_with(r#"{"__type":"SerializationException","Message":""#), "{text}");
}

#[tokio::test]
async fn a_good_call_reaches_the_service_with_its_identity() {
    let server = server(options());
    let response = server.handle(signed("ListStreams", "{}")).await;
    let request_id = response.headers()["x-amzn-requestid"].to_str().expect("ASCII").to_owned();
    assert_eq!(read(response).await.0, 200);
    let contexts = server.backend.contexts();
    let context = &contexts[0];
    assert_eq!(request_id.replace('-', ""), context.request_id.to_string());
    assert_eq!((&*context.principal.access_key, context.region.as_str()), (ACCESS_KEY, "us-east-1"));
    assert_eq!(context.account.to_string(), ACCOUNT);
    assert!(context.deadline.since_start() >= HttpTimeouts::default().request);
}

#[tokio::test]
async fn an_operation_without_output_returns_zero_bytes_of_json() {
    let response = server(options()).handle(signed("CreateStream", r#"{"StreamName":"s","ShardCount":1}"#)).await;
    assert_eq!(
        (&response.headers()["content-length"], &response.headers()["content-type"]),
        (&"0".parse().expect("0"), &"application/x-amz-json-1.1".parse().expect("ASCII"))
    );
    assert_eq!(read(response).await, (200, String::new()));
}

#[tokio::test]
async fn every_response_carries_ids_date_and_length() {
    let requests =
        [signed("ListStreams", "{}"), unsigned(&[JSON], "{}"), unsigned(&[], ""), unsigned(&[("origin", "o")], "x")];
    for request in requests {
        let response = server(options()).handle(request).await;
        let header = |name: &str| response.headers()[name].to_str().expect("ASCII").to_owned();
        let parsed = uuid::Uuid::parse_str(&header("x-amzn-requestid")).expect("a UUID");
        assert_eq!(parsed.get_version_num(), 4);
        assert_eq!(header("x-amz-id-2").len(), 96);
        assert_eq!(header("date"), "Sun, 30 Aug 2015 12:36:00 GMT");
        let length = header("content-length");
        assert!(response.headers().contains_key("content-type"));
        let body = response.into_body().collect().await.expect("the body is complete").to_bytes();
        assert_eq!(length, body.len().to_string());
    }
}

#[tokio::test]
async fn a_starting_node_serves_endpoints_and_rejects_calls() {
    let endpoints = EndpointRoutes::new(|_, _| {
        let ready =
            EndpointResponse { status: http::StatusCode::OK, content_type: "text/plain", body: "ready\n".into() };
        Some(Box::pin(std::future::ready(ready)))
    });
    let backend = Backend::starting();
    let service = KinesisService::new(backend.clone());
    let server = HttpServer::new(service, HttpOptions { endpoints, ..options() }, Env::simulated(NOW, 1));
    let get = Request::builder().uri("/health/ready").body(Full::new(Bytes::new())).expect("well formed");
    assert_eq!(read(server.handle(get).await).await, (200, "ready\n".to_owned()));
    let (status, text) = read(server.handle(signed("ListStreams", "{}")).await).await;
    assert_eq!((status, text.contains("ServiceUnavailable")), (503, true), "{text}");

    backend.set(fake_backend());
    assert_eq!(read(server.handle(signed("ListStreams", "{}")).await).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_backend_that_never_returns_times_out() {
    let body = r#"{"StreamName":"s","PartitionKey":"k","Data":"YQ=="}"#;
    let begun = tokio::time::Instant::now();
    let (status, text, _) = send(signed("PutRecord", body)).await;
    assert_eq!(begun.elapsed().as_secs(), 155, "a record may need long between nodes");
    assert_eq!(status, 500);
    assert!(text.contains("InternalFailure"), "{text}");
    let (status, text, _) = send(signed("DescribeStream", r#"{"StreamName":"s"}"#)).await;
    assert_eq!((status, text.contains("ServiceUnavailable")), (503, true), "a read may be retried: {text}");
    assert_eq!(begun.elapsed().as_secs(), 155 + 35);
}

#[tokio::test]
async fn a_large_head_is_rejected_before_other_checks() {
    let large = "a".repeat(20 << 10);
    let response = server(options()).handle(unsigned(&[JSON, TARGET, ("x-large", &large)], "{}")).await;
    assert_eq!(response.status(), 431);
}
