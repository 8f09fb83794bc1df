//! Which service gets a request.

use super::*;
use serde_json::{Value, json};

fn two_services() -> HttpServer {
    let server = HttpServer::new(FakeService::named("kinesis"), options(), Env::simulated(NOW, 1));
    server.with_service(FakeService::named("dynamodb"))
}

fn signed_for(service: &str, secret: &str) -> Request<Full<Bytes>> {
    ClientSigner { service, secret, ..ClientSigner::default() }.post(JSON, "List", "{}")
}

async fn send(server: &HttpServer, request: Request<Full<Bytes>>) -> Value {
    serde_json::from_str(&read(server.handle(request).await).await.1).expect("JSON")
}

#[tokio::test]
async fn a_request_goes_to_the_service_that_it_is_signed_for() {
    let server = two_services();
    // The second round uses cached signing keys.
    for service in ["kinesis", "dynamodb", "kinesis", "dynamodb"] {
        let response = send(&server, signed_for(service, SECRET)).await;
        assert_eq!(response, json!({"service": service, "caller": ACCESS_KEY}));
    }
}

#[tokio::test]
async fn the_service_in_the_signature_renders_a_signature_error() {
    let response = send(&two_services(), signed_for("dynamodb", "another secret")).await;
    assert_eq!((&response["service"], &response["code"]), (&json!("dynamodb"), &json!("InvalidSignatureException")));
}

#[tokio::test]
async fn a_signature_for_one_service_is_invalid_for_another() {
    let server = two_services();
    send(&server, signed_for("kinesis", SECRET)).await;
    let mut request = signed_for("kinesis", SECRET);
    let relabelled = request.headers()["authorization"].to_str().expect("ASCII").replace("kinesis", "dynamodb");
    request.headers_mut().insert("authorization", relabelled.parse().expect("ASCII"));
    assert_eq!(send(&server, request).await["code"], "InvalidSignatureException");
}

#[tokio::test]
async fn a_presigned_request_is_routed_by_its_query() {
    let mut request = unsigned(&[], "{}");
    let uri = "/?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=A%2F20150830%2Fus-east-1%2Fdynamodb%2Faws4_request";
    *request.uri_mut() = uri.parse().expect("a uri");
    assert_eq!(send(&two_services(), request).await["service"], "dynamodb");
}

#[tokio::test]
async fn the_default_service_rejects_unsigned_requests_and_malformed_service_names() {
    let server = two_services();
    let response = send(&server, unsigned(&[], "{}")).await;
    assert_eq!(response["service"], "kinesis");
    assert_eq!(response["code"], "MissingAuthenticationTokenException");
    let response = send(&server, signed_for("<s3>", SECRET)).await;
    assert_eq!(response["service"], "kinesis");
    assert_eq!(response["message"], "Credential should be scoped to correct service: 'kinesis'.");
}

#[tokio::test]
async fn a_service_rejects_the_unsigned_requests_that_it_recognizes() {
    let mut request = unsigned(&[], "{}");
    *request.uri_mut() = "/service/dynamodb".parse().expect("a path");
    let response = send(&two_services(), request).await;
    assert_eq!(response["service"], "dynamodb");
    assert_eq!(response["code"], "MissingAuthenticationTokenException");
}
