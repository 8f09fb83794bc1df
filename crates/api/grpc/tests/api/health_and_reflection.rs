//! Health and reflection.

use crate::harness::{Harness, account};
use anabranch_grpc_api::{GrpcLimits, GrpcOptions};
use anabranch_http::Verification;
use anabranch_proto::health::v1::health_check_response::ServingStatus;
use anabranch_proto::health::v1::health_client::HealthClient;
use anabranch_proto::health::v1::{HealthCheckRequest, HealthCheckResponse};
use anabranch_runtime::SLOW_AFTER;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::uri::PathAndQuery;
use http_body_util::Full;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

fn of(service: &str) -> HealthCheckRequest {
    HealthCheckRequest { service: service.to_owned() }
}

const SERVING: i32 = ServingStatus::Serving as i32;
const NOT_SERVING: i32 = ServingStatus::NotServing as i32;

#[tokio::test(start_paused = true)]
async fn a_node_is_healthy_once_it_has_a_service() {
    let harness = Harness::closed(GrpcOptions::new(account(), Verification::FormOnly));
    let mut client = HealthClient::new(harness.link().await);
    let status = |response: Result<tonic::Response<HealthCheckResponse>, tonic::Status>| {
        response.map(|response| response.into_inner().status).map_err(|status| status.code())
    };
    assert_eq!(status(client.check(of("")).await), Ok(NOT_SERVING));
    harness.backend.set(harness.fake.clone());
    let ours = ["Streams", "Records", "Consumers", "Resources", "Account"].map(|name| format!("anabranch.v1.{name}"));
    for service in ours.iter().map(String::as_str).chain(["", "grpc.health.v1.Health"]) {
        assert_eq!(status(client.check(of(service)).await), Ok(SERVING), "{service}");
    }
    assert_eq!(status(client.check(of("x")).await), Err(Code::NotFound));
}

#[tokio::test(start_paused = true)]
async fn a_health_watch_reports_the_drain_and_does_not_delay_it() {
    let harness = Harness::open();
    let mut client = HealthClient::new(harness.link().await);
    let mut watched = client.watch(of("")).await.expect("watched").into_inner();
    assert_eq!(watched.message().await.expect("a message").map(|results_of| results_of.status), Some(SERVING));
    let unknown = client.watch(of("x")).await.expect("watched").into_inner().message().await;
    assert_eq!(
        unknown.expect("a message").map(|results_of| results_of.status),
        Some(ServingStatus::ServiceUnknown as i32)
    );
    let draining = harness.server.api_tasks();
    let drained = tokio::spawn(async move { draining.shutdown(Duration::from_secs(1)).await });
    assert_eq!(watched.message().await.expect("a message").map(|results_of| results_of.status), Some(NOT_SERVING));
    assert_eq!(watched.message().await.expect_err("over").code(), Code::Unavailable);
    drained.await.expect("no panic").expect("nothing delays the drain");
}

#[tokio::test(start_paused = true)]
async fn health_watches_are_limited_and_checks_are_not() {
    let limits = GrpcLimits { public_streams_max: 1, ..GrpcLimits::default() };
    let harness = Harness::with(GrpcOptions { limits, ..GrpcOptions::new(account(), Verification::FormOnly) });
    let mut client = HealthClient::new(harness.link().await);
    let watched = client.watch(of("")).await.expect("watched");
    assert_eq!(client.watch(of("")).await.expect_err("one too many").code(), Code::Unimplemented);
    let silent = stream::pending::<ServerReflectionRequest>();
    let reflected = ServerReflectionClient::new(harness.link().await).server_reflection_info(silent).await;
    assert_eq!(reflected.expect_err("one too many").code(), Code::ResourceExhausted);
    let _others = harness.memory.charge(harness.memory.free_bytes()).expect("all of it");
    client.check(of("")).await.expect("Check needs neither a permit nor memory");
    drop(watched);
    while client.watch(of("")).await.is_err() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_health_request_times_out_like_any_other() {
    let harness = Harness::open();
    let mut client = Grpc::new(harness.link().await);
    client.ready().await.expect("a connection");
    let codec = ProstCodec::<HealthCheckRequest, HealthCheckResponse>::default();
    let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
    let responded = client.streaming(Request::new(stream::pending()), path, codec).await;
    assert_eq!(responded.expect_err("no request arrived").code(), Code::DeadlineExceeded);
}

/// Sends one reflection request.
async fn query(harness: &Harness, request: MessageRequest) -> ServerReflectionResponse {
    let mut client = ServerReflectionClient::new(harness.link().await);
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(request) };
    let mut results = client.server_reflection_info(stream::iter([request])).await.expect("sent").into_inner();
    results.message().await.expect("a response").expect("a response")
}

#[tokio::test(start_paused = true)]
async fn reflection_lists_every_service_and_finds_messages() {
    let harness = Harness::open();
    let response = query(&harness, MessageRequest::ListServices(String::new())).await;
    let Some(MessageResponse::ListServicesResponse(list)) = response.message_response else { panic!("{response:?}") };
    let mut names: Vec<_> = list.service.into_iter().map(|service| service.name).collect();
    names.sort();
    let expected = [
        "anabranch.v1.Account",
        "anabranch.v1.Channels",
        "anabranch.v1.ConsumerGroups",
        "anabranch.v1.Consumers",
        "anabranch.v1.QueueRecords",
        "anabranch.v1.Queues",
        "anabranch.v1.Records",
        "anabranch.v1.Resources",
        "anabranch.v1.Streams",
        "grpc.health.v1.Health",
        "grpc.reflection.v1.ServerReflection",
        "grpc.reflection.v1alpha.ServerReflection",
    ];
    assert_eq!(names, expected);
    let response =
        query(&harness, MessageRequest::FileContainingSymbol("anabranch.v1.ProduceRequest".to_owned())).await;
    let Some(MessageResponse::FileDescriptorResponse(files)) = response.message_response else {
        panic!("{response:?}")
    };
    assert_eq!(files.file_descriptor_proto.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_open_reflection_call_does_not_hold_up_the_drain() {
    let harness = Harness::open();
    let mut client = ServerReflectionClient::new(harness.link().await);
    let silent = stream::pending::<ServerReflectionRequest>();
    let mut results = client.server_reflection_info(silent).await.expect("sent").into_inner();
    harness.server.api_tasks().shutdown(Duration::from_secs(1)).await.expect("nothing delays the drain");
    assert!(results.message().await.is_ok_and(|response| response.is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_reflection_call_whose_memory_others_need_ends_without_its_connection() {
    let harness = Harness::open();
    let link = harness.link().await;
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let question = ServerReflectionRequest { host: String::new(), message_request };
    let questions = stream::iter([question]).chain(stream::pending());
    let results = ServerReflectionClient::new(link.clone()).server_reflection_info(questions).await;
    let mut results = results.expect("sent").into_inner();
    results.message().await.expect("a response").expect("a response");
    tokio::time::advance(SLOW_AFTER).await;
    let large = http::Request::post("/").body(Full::new(Bytes::from(vec![b'{'; 9 << 20]))).expect("well formed");
    assert_eq!(harness.server.handle(large).await.status(), 400, "it is not signed");
    assert!(results.message().await.expect("its connection stays open").is_none());
    HealthClient::new(link).check(of("")).await.expect("its connection stays open");
}

#[tokio::test(start_paused = true)]
async fn unread_reflection_responses_yield_their_memory_and_fail_alone() {
    let harness = Harness::open();
    let frozen = harness.link_with_window(1 << 10).await;
    // A response repeats its request.
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let large = || {
        stream::iter([ServerReflectionRequest { host: "h".repeat(1 << 20), message_request: message_request.clone() }])
    };
    let mut unread = Vec::new();
    for _ in 0..8 {
        let results = ServerReflectionClient::new(frozen.clone()).server_reflection_info(large()).await;
        unread.push(results.expect("sent").into_inner());
        tokio::time::sleep(SLOW_AFTER).await;
    }

    // The first attempts may only start the eviction.
    let mut client = ServerReflectionClient::new(harness.link().await);
    let mut is_served = false;
    for _ in 0..3 {
        is_served |= client.server_reflection_info(large()).await.expect("sent").into_inner().message().await.is_ok();
    }
    assert!(is_served);
    assert!(unread[0].message().await.is_err(), "the oldest response was evicted");
    HealthClient::new(frozen).check(of("")).await.expect("its connection stays open");
}

#[tokio::test(start_paused = true)]
async fn v1alpha_reflection_is_served_without_credentials() {
    use anabranch_http::testing::OneKey;
    use tonic_reflection::pb::v1alpha::{self, server_reflection_request, server_reflection_response};
    let verification = anabranch_http::Verification::Full(std::sync::Arc::new(OneKey));
    let harness = Harness::with(anabranch_grpc_api::GrpcOptions::new(crate::harness::account(), verification));
    let symbol = server_reflection_request::MessageRequest::FileContainingSymbol("anabranch.v1.Records".to_owned());
    let request = v1alpha::ServerReflectionRequest { host: String::new(), message_request: Some(symbol) };
    let client = v1alpha::server_reflection_client::ServerReflectionClient::new(harness.link().await);
    let mut client = client.send_compressed(tonic::codec::CompressionEncoding::Gzip);
    let mut results = client.server_reflection_info(stream::iter([request])).await.expect("sent").into_inner();
    let response = results.message().await.expect("a response").and_then(|response| response.message_response);
    let is_file = matches!(response, Some(server_reflection_response::MessageResponse::FileDescriptorResponse(_)));
    assert!(is_file, "{response:?}");
}
