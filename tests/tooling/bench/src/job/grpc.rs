//! The job over gRPC: our client's producer, and Follow in the form that our client uses.

use super::progress::due_us;
use super::{Api, Reader, Writer, tls_config};
use crate::args::Args;
use crate::follow;
use crate::link::Responses;
use anabranch_client::{Client, Connection, Producer, ProducerConfig, UserRecord};
use anabranch_proto::v1::FollowResponse;
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_types::ChunkList;
use anyhow::Context;
use bytes::Bytes;
use std::net::SocketAddr;
use std::time::Duration;

pub struct Grpc(Connection);

impl Api for Grpc {
    type Writer = Producer;
    type Reader = Responses;

    async fn connect(args: &Args, address: SocketAddr) -> anyhow::Result<Grpc> {
        Ok(Grpc(Client::new(tls_config(args, address)?)?.connect().await?))
    }

    async fn writer(args: &Args, address: SocketAddr) -> anyhow::Result<Producer> {
        let mut config = ProducerConfig::new(args.text("stream")?);
        config.max_buffer_bytes = args.value_or("buffer-bytes", config.max_buffer_bytes)?;
        config.aggregate = args.value_or("aggregate", false)?;
        let default_ms = config.max_buffer_time.as_millis() as u64;
        config.max_buffer_time = Duration::from_millis(args.value_or("buffer-ms", default_ms)?);
        Ok(Producer::new(&Client::new(tls_config(args, address)?)?, config))
    }

    async fn register(&self, stream: &str, _application: usize) -> anyhow::Result<String> {
        Ok(stream.to_owned())
    }

    async fn reader(&self, source: &str, shard: &str) -> anyhow::Result<Responses> {
        let start = Start::Latest(Here {});
        let mut responses = follow::open(&self.0, source.to_owned(), shard.to_owned(), start, follow::PACKED).await?;
        // The first message fixes the position.
        responses.receive().await?;
        Ok(responses)
    }
}

impl Writer for Producer {
    async fn put(&self, records: Vec<(String, Bytes)>) -> anyhow::Result<Vec<String>> {
        let mut receipts = Vec::with_capacity(records.len());
        for (key, data) in records {
            receipts.push(Producer::put(self, UserRecord::new(key, data)).await?);
        }

        let mut errors = Vec::new();
        for receipt in receipts {
            errors.extend(receipt.unhurried().await.err().map(|error| error.to_string()));
        }
        Ok(errors)
    }
}

impl Reader for Responses {
    async fn receive(&mut self) -> anyhow::Result<Vec<u64>> {
        let message: FollowResponse = self.message().await?.context("the shard was closed")?;
        if message.chunks.is_empty() {
            return message.records.iter().map(|record| due_us(record.partition_key.as_bytes())).collect();
        }
        let records = ChunkList::parse(message.chunks)?.into_records()?;
        records.map(|record| due_us(&record.partition_key.unwrap_or_default())).collect()
    }
}
