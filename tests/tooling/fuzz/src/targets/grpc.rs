//! Arbitrary messages to every method of the gRPC frontend.
#![allow(clippy::disallowed_methods, reason = "the server's end of a connection is a task of its target")]

use crate::input::Input;
use crate::service::{ApiCall, Service, account};
use crate::time;
use crate::wire::{Client, PIPE_BYTES, framed, messages};
use anabranch_aws_api::KinesisService;
use anabranch_grpc_api::{GrpcApi, GrpcOptions};
use anabranch_http::{HttpOptions, HttpServer, Verification};
use anabranch_memory::MemoryBudget;
use anabranch_proto::v1 as proto;
use anabranch_runtime::Env;
use anabranch_types::{HashKey, Timestamp};
use bytes::Bytes;
use prost::Message;
use std::sync::Arc;
use std::time::Duration;

/// 20150830T123600Z.
const NOW: Timestamp = Timestamp::from_millis(1_440_938_160_000);

/// Longer than the default deadline here.
const TIMEOUT: Duration = Duration::from_secs(7200);

/// The memory budget, far above what an input needs.
const MEMORY_BYTES: usize = 64 << 20;

/// A method's path, and a check that bytes are a valid response of it.
type Method = (&'static str, fn(&[u8]) -> bool);

fn reads<M: Message + Default>(bytes: &[u8]) -> bool {
    M::decode(bytes).is_ok()
}

/// Health and reflection are standard services, but our code decodes their requests.
const METHODS: [Method; 42] = [
    ("/anabranch.v1.Records/PutRecord", reads::<proto::PutRecordResponse>),
    ("/anabranch.v1.Records/PutRecords", reads::<proto::PutRecordsResponse>),
    ("/anabranch.v1.Records/GetShardIterator", reads::<proto::GetShardIteratorResponse>),
    ("/anabranch.v1.Records/GetRecords", reads::<proto::GetRecordsResponse>),
    ("/anabranch.v1.Records/Produce", reads::<proto::ProduceResponse>),
    ("/anabranch.v1.Records/Follow", reads::<proto::FollowResponse>),
    ("/anabranch.v1.Streams/CreateStream", reads::<proto::CreateStreamResponse>),
    ("/anabranch.v1.Streams/DeleteStream", reads::<proto::DeleteStreamResponse>),
    ("/anabranch.v1.Streams/DescribeStream", reads::<proto::DescribeStreamResponse>),
    ("/anabranch.v1.Streams/DescribeStreamSummary", reads::<proto::DescribeStreamSummaryResponse>),
    ("/anabranch.v1.Streams/ListStreams", reads::<proto::ListStreamsResponse>),
    ("/anabranch.v1.Streams/ListShards", reads::<proto::ListShardsResponse>),
    ("/grpc.health.v1.Health/Check", |_| true),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", |_| true),
    ("/anabranch.v1.Streams/SplitShard", reads::<proto::SplitShardResponse>),
    ("/anabranch.v1.Streams/MergeShards", reads::<proto::MergeShardsResponse>),
    ("/anabranch.v1.Streams/UpdateShardCount", reads::<proto::UpdateShardCountResponse>),
    ("/anabranch.v1.Streams/IncreaseStreamRetentionPeriod", reads::<proto::IncreaseStreamRetentionPeriodResponse>),
    ("/anabranch.v1.Streams/DecreaseStreamRetentionPeriod", reads::<proto::DecreaseStreamRetentionPeriodResponse>),
    ("/anabranch.v1.Streams/UpdateMaxRecordSize", reads::<proto::UpdateMaxRecordSizeResponse>),
    ("/anabranch.v1.Streams/UpdateStreamMode", reads::<proto::UpdateStreamModeResponse>),
    ("/anabranch.v1.Streams/UpdateStreamWarmThroughput", reads::<proto::UpdateStreamWarmThroughputResponse>),
    ("/anabranch.v1.Streams/StartStreamEncryption", reads::<proto::StartStreamEncryptionResponse>),
    ("/anabranch.v1.Streams/StopStreamEncryption", reads::<proto::StopStreamEncryptionResponse>),
    ("/anabranch.v1.Streams/EnableEnhancedMonitoring", reads::<proto::EnableEnhancedMonitoringResponse>),
    ("/anabranch.v1.Streams/DisableEnhancedMonitoring", reads::<proto::DisableEnhancedMonitoringResponse>),
    ("/anabranch.v1.Consumers/RegisterStreamConsumer", reads::<proto::RegisterStreamConsumerResponse>),
    ("/anabranch.v1.Consumers/DeregisterStreamConsumer", reads::<proto::DeregisterStreamConsumerResponse>),
    ("/anabranch.v1.Consumers/DescribeStreamConsumer", reads::<proto::DescribeStreamConsumerResponse>),
    ("/anabranch.v1.Consumers/ListStreamConsumers", reads::<proto::ListStreamConsumersResponse>),
    ("/anabranch.v1.Consumers/SubscribeToShard", reads::<proto::SubscribeToShardResponse>),
    ("/anabranch.v1.Resources/TagResource", reads::<proto::TagResourceResponse>),
    ("/anabranch.v1.Resources/UntagResource", reads::<proto::UntagResourceResponse>),
    ("/anabranch.v1.Resources/ListTagsForResource", reads::<proto::ListTagsForResourceResponse>),
    ("/anabranch.v1.Resources/PutResourcePolicy", reads::<proto::PutResourcePolicyResponse>),
    ("/anabranch.v1.Resources/GetResourcePolicy", reads::<proto::GetResourcePolicyResponse>),
    ("/anabranch.v1.Resources/DeleteResourcePolicy", reads::<proto::DeleteResourcePolicyResponse>),
    ("/anabranch.v1.Account/DescribeLimits", reads::<proto::DescribeLimitsResponse>),
    ("/anabranch.v1.Account/DescribeAccountSettings", reads::<proto::DescribeAccountSettingsResponse>),
    ("/anabranch.v1.Account/UpdateAccountSettings", reads::<proto::UpdateAccountSettingsResponse>),
    ("/anabranch.v1.Queues/CreateQueue", reads::<proto::CreateQueueResponse>),
    ("/anabranch.v1.Channels/CreateChannel", reads::<proto::CreateChannelResponse>),
];

/// Every call ends with a status, returns only valid messages of its method, and leaks no memory. A call without a
/// deadline gets one of an hour, because streams can otherwise last forever.
pub fn calls(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let (path, reads) = METHODS[usize::from(input.byte()) % METHODS.len()];
    let (flags, script, timeout) = (input.byte(), input.short(), input.short());
    let mut body = Vec::new();
    while flags & 1 != 0 && !input.is_empty() {
        body.extend_from_slice(&framed(input.long()));
    }
    body.extend_from_slice(&if flags & 2 == 0 { framed(input.rest()) } else { Bytes::copy_from_slice(input.rest()) });
    time::run(async {
        let service = Service::scripted(script);
        let memory = MemoryBudget::new(MEMORY_BYTES);
        let mut client = connect(&service, &memory).await;
        let granted = if timeout.is_empty() { &b"1H"[..] } else { timeout };
        let headers = [("grpc-timeout", granted)];
        let called = client.call(path, &headers, body.into());
        let Ok(response) = tokio::time::timeout(TIMEOUT, called).await else {
            // A malformed `grpc-timeout` means no deadline.
            return assert!(path.ends_with("Produce") || path.ends_with("Follow") || path.contains("grpc."), "{path}");
        };
        let Some(response) = response else { return };
        let returned = messages(&response.body);
        assert!(returned.iter().all(|message| reads(message)), "{path} returned {returned:?}");
        service.take_calls().iter().for_each(within_limits);
        // The call's tasks end after its response.
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(memory.free_bytes(), MEMORY_BYTES, "{path} leaks memory");
    });
}

/// A connection to a port whose service is `service`.
async fn connect(service: &Service, memory: &MemoryBudget) -> Client {
    let env = Env::simulated(NOW, 1);
    let backend = service.backend();
    let grpc = GrpcApi::new(backend.clone(), GrpcOptions::new(account(), Verification::FormOnly), env.clone());
    let memory = memory.clone();
    let options = HttpOptions { memory, ..HttpOptions::new(account(), Verification::FormOnly) };
    let frontend = HttpServer::new(KinesisService::new(backend), options, env).with_protocol(grpc);
    let (client, server) = tokio::io::duplex(PIPE_BYTES);
    tokio::spawn(Arc::new(frontend).serve_connection(server));
    Client::over(client).await
}

fn within_limits(call: &ApiCall) {
    let count = |count: Option<usize>| assert!(count.is_none_or(|count| (1..=10_000).contains(&count)), "{call:?}");
    match call {
        ApiCall::Describe(request) => count(request.limit),
        ApiCall::Streams(request) => count(request.limit),
        ApiCall::Shards(request) => count(request.max_results),
        ApiCall::Records(request) => count(request.limit),
        ApiCall::Puts(request) => assert!((1..=5_000).contains(&request.entries.len()), "{call:?}"),
        ApiCall::Split(request) => assert!(HashKey::parse(&request.at).is_ok(), "{call:?}"),
        ApiCall::Resize(request) => assert!((1_024..=10_240).contains(&request.max_record_kib), "{call:?}"),
        ApiCall::Create(_)
        | ApiCall::Delete(_)
        | ApiCall::Summarize(_)
        | ApiCall::Merge(_)
        | ApiCall::Scale(_)
        | ApiCall::Increase(_)
        | ApiCall::Decrease(_)
        | ApiCall::Put(_)
        | ApiCall::Iterator(_) => {}
        ApiCall::Consumers(request) => count(request.max_results),
        ApiCall::Tag(request) => assert!((1..=200).contains(&request.tags.len()), "{call:?}"),
        ApiCall::Untag(request) => assert!((1..=50).contains(&request.keys.len()), "{call:?}"),
        ApiCall::EnableMonitoring(request) => assert!(!request.metrics.is_empty(), "{call:?}"),
        ApiCall::DisableMonitoring(request) => assert!(!request.metrics.is_empty(), "{call:?}"),
        ApiCall::RegisterConsumer(_)
        | ApiCall::DeregisterConsumer(_)
        | ApiCall::DescribeConsumer(_)
        | ApiCall::Subscribe(_)
        | ApiCall::TagsOf(_)
        | ApiCall::Limits
        | ApiCall::Mode(_)
        | ApiCall::Distribute(_)
        | ApiCall::Warm(_)
        | ApiCall::PutPolicy(_)
        | ApiCall::GetPolicy(_)
        | ApiCall::DeletePolicy(_)
        | ApiCall::StartEncryption(_)
        | ApiCall::StopEncryption(_)
        | ApiCall::AccountSettings
        | ApiCall::UpdateAccount(_) => {}
        ApiCall::AddTags(_) | ApiCall::RemoveTags(_) | ApiCall::ListTags(_) => {
            panic!("tags are those of resources here: {call:?}")
        }
    }
}
