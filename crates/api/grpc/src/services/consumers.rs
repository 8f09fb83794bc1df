//! `anabranch.v1.Consumers`.

use crate::call::{Call, into_response};
use crate::errors::CallError;
use crate::streaming;
use crate::subscribe;
use crate::wire;
use anabranch_api::{
    ConsumerPage, DeregisterStreamConsumer, DescribeStreamConsumer, ListStreamConsumers, RegisterStreamConsumer,
};
use anabranch_proto::v1::consumers_server::Consumers;
use anabranch_proto::v1::{
    DeregisterStreamConsumerRequest, DeregisterStreamConsumerResponse, DescribeStreamConsumerRequest,
    DescribeStreamConsumerResponse, ListStreamConsumersRequest, ListStreamConsumersResponse,
    RegisterStreamConsumerRequest, RegisterStreamConsumerResponse, SubscribeToShardRequest, SubscribeToShardResponse,
};
use tonic::{Request, Response, Status};

impl Call {
    async fn register(
        &self,
        request: RegisterStreamConsumerRequest,
    ) -> Result<RegisterStreamConsumerResponse, CallError> {
        let context = self.context();
        let stream = wire::stream_arn_in(request.stream, &context)?;
        let name = wire::consumer_name_in(&request.name, "name")?;
        let input = RegisterStreamConsumer { stream, name, tags: wire::tags_in(request.tags)? };
        let consumer = self.service.register_stream_consumer(&context, input).await?;
        Ok(RegisterStreamConsumerResponse { consumer: Some(wire::consumer_out(consumer)) })
    }

    async fn deregister(
        &self,
        request: DeregisterStreamConsumerRequest,
    ) -> Result<DeregisterStreamConsumerResponse, CallError> {
        let context = self.context();
        let consumer = wire::consumer_in(request.consumer, &context)?;
        self.service.deregister_stream_consumer(&context, DeregisterStreamConsumer { consumer }).await?;
        Ok(DeregisterStreamConsumerResponse {})
    }

    async fn consumer(
        &self,
        request: DescribeStreamConsumerRequest,
    ) -> Result<DescribeStreamConsumerResponse, CallError> {
        let context = self.context();
        let consumer = wire::consumer_in(request.consumer, &context)?;
        let found = self.service.describe_stream_consumer(&context, DescribeStreamConsumer { consumer }).await?;
        Ok(DescribeStreamConsumerResponse { consumer: Some(wire::consumer_out(found)) })
    }

    async fn consumers(&self, request: ListStreamConsumersRequest) -> Result<ListStreamConsumersResponse, CallError> {
        let context = self.context();
        let stream = wire::stream_arn_in(request.stream, &context)?;
        let max_results = wire::limit_in(request.max_results, "max_results")?;
        let page = match request.next_token {
            Some(token) => ConsumerPage::Next { token },
            None => ConsumerPage::First { created: None },
        };
        let input = ListStreamConsumers { stream, page, max_results };
        let page = self.service.list_stream_consumers(&context, input).await?;
        let consumers = page.consumers.into_iter().map(wire::consumer_out).collect();
        Ok(ListStreamConsumersResponse { consumers, next_token: page.next_token })
    }
}

#[tonic::async_trait]
impl Consumers for Call {
    type SubscribeToShardStream = streaming::ResponseStream<SubscribeToShardResponse>;

    async fn register_stream_consumer(
        &self,
        request: Request<RegisterStreamConsumerRequest>,
    ) -> Result<Response<RegisterStreamConsumerResponse>, Status> {
        into_response(self.register(request.into_inner()).await)
    }

    async fn deregister_stream_consumer(
        &self,
        request: Request<DeregisterStreamConsumerRequest>,
    ) -> Result<Response<DeregisterStreamConsumerResponse>, Status> {
        into_response(self.deregister(request.into_inner()).await)
    }

    async fn describe_stream_consumer(
        &self,
        request: Request<DescribeStreamConsumerRequest>,
    ) -> Result<Response<DescribeStreamConsumerResponse>, Status> {
        into_response(self.consumer(request.into_inner()).await)
    }

    async fn list_stream_consumers(
        &self,
        request: Request<ListStreamConsumersRequest>,
    ) -> Result<Response<ListStreamConsumersResponse>, Status> {
        into_response(self.consumers(request.into_inner()).await)
    }

    async fn subscribe_to_shard(
        &self,
        request: Request<SubscribeToShardRequest>,
    ) -> Result<Response<Self::SubscribeToShardStream>, Status> {
        // Acquire the permit first, because subscribing ends the consumer's running subscription.
        let permit = streaming::admit(self)?;
        let subscription = subscribe::begin(self, request.into_inner()).await.map_err(|error| error.to_status())?;
        self.bytes.release_all();
        let run = |messages| subscribe::run(self.clone(), subscription, messages);
        Ok(streaming::open(self, permit, "grpc_subscription", run))
    }
}
