//! A test server and its clients.

use crate::fake::fake;
use crate::net::Link;
use anabranch_grpc_api::{GrpcApi, GrpcOptions};
use anabranch_http::testing::{NOW, NoService};
use anabranch_http::{Backend, HttpOptions, HttpServer, Verification};
use anabranch_memory::MemoryBudget;
use anabranch_proto::v1 as proto;
use anabranch_proto::v1::account_client::AccountClient;
use anabranch_proto::v1::consumers_client::ConsumersClient;
use anabranch_proto::v1::records_client::RecordsClient;
use anabranch_proto::v1::resources_client::ResourcesClient;
use anabranch_proto::v1::streams_client::StreamsClient;
use anabranch_runtime::Env;
use anabranch_service::Kinesis;
use anabranch_service::testing::FakeKinesis;
use anabranch_types::AccountId;
use prost::Message;
use std::sync::Arc;
use tonic::Status;

/// Far more than any test sends.
const WINDOW: u32 = 4 << 20;

pub struct Harness {
    pub fake: Arc<FakeKinesis>,
    pub backend: Backend<dyn Kinesis>,
    pub server: Arc<HttpServer>,
    pub env: Env,
    /// The server's memory budget.
    pub memory: MemoryBudget,
}

pub fn account() -> AccountId {
    AccountId::parse("000000000042").expect("twelve digits")
}

impl Harness {
    /// A server that accepts any credentials.
    pub fn open() -> Harness {
        Harness::with(GrpcOptions::new(account(), Verification::FormOnly))
    }

    pub fn with(options: GrpcOptions) -> Harness {
        let harness = Harness::closed(options);
        harness.backend.set(harness.fake.clone());
        harness
    }

    /// A server whose backend is still starting.
    pub fn closed(options: GrpcOptions) -> Harness {
        let aws = HttpOptions::new(options.account, options.verification.clone());
        Harness::starting(options, aws)
    }

    /// A server that accepts any credentials, with a memory budget of `bytes`.
    pub fn with_memory(bytes: usize) -> Harness {
        Harness::with_http(|options| options.memory = MemoryBudget::new(bytes))
    }

    pub fn with_http(change: impl FnOnce(&mut HttpOptions)) -> Harness {
        let mut aws = HttpOptions::new(account(), Verification::FormOnly);
        change(&mut aws);
        let harness = Harness::starting(GrpcOptions::new(account(), Verification::FormOnly), aws);
        harness.backend.set(harness.fake.clone());
        harness
    }

    fn starting(options: GrpcOptions, aws: HttpOptions) -> Harness {
        let env = Env::simulated(NOW, 1);
        let memory = aws.memory.clone();
        let backend = Backend::starting();
        let grpc = GrpcApi::new(backend.clone(), options, env.clone());
        let server = HttpServer::new(NoService, aws, env.clone()).with_protocol(grpc);
        Harness { fake: fake(env.clone()), backend, server: Arc::new(server), env, memory }
    }

    pub async fn link(&self) -> Link {
        self.link_with_window(WINDOW).await
    }

    pub async fn link_with_window(&self, window: u32) -> Link {
        let (client, server) = tokio::io::duplex(64 << 10);
        self.server.api_tasks().spawn(
            "connection",
            anabranch_runtime::OnFailure::Log,
            Arc::clone(&self.server).serve_connection(server),
        );
        Link::over(client, window).await
    }

    pub async fn records(&self) -> RecordsClient<Link> {
        RecordsClient::new(self.link().await)
    }

    pub async fn streams(&self) -> StreamsClient<Link> {
        StreamsClient::new(self.link().await)
    }

    pub async fn consumers(&self) -> ConsumersClient<Link> {
        ConsumersClient::new(self.link().await)
    }

    pub async fn resources(&self) -> ResourcesClient<Link> {
        ResourcesClient::new(self.link().await)
    }

    pub async fn account(&self) -> AccountClient<Link> {
        AccountClient::new(self.link().await)
    }
}

/// The stream of most tests.
pub fn orders() -> Option<proto::StreamRef> {
    Some(proto::StreamRef { by: Some(proto::stream_ref::By::Name("orders".to_owned())) })
}

pub fn entry(key: &str, data: &str) -> proto::PutEntry {
    proto::PutEntry { partition_key: key.to_owned(), explicit_hash_key: None, data: data.to_owned().into() }
}

/// Decodes the typed details of a status. A google.rpc.Status has its details in field 3.
pub fn details(status: &Status) -> proto::Error {
    #[derive(Clone, PartialEq, Message)]
    struct RpcStatus {
        #[prost(message, repeated, tag = "3")]
        details: Vec<prost_types::Any>,
    }
    let details = RpcStatus::decode(status.details()).expect("a google.rpc.Status").details;
    assert_eq!(details.len(), 1, "{status:?}");
    proto::Error::decode(&*details[0].value).expect("an Error")
}
