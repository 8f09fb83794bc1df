//! The job over gRPC: Produce and Follow, in the forms that our client uses.

use super::progress::due_us;
use super::{Api, Reader, Writer, tls_config};
use crate::args::Args;
use crate::link::{Link, Responses, frame};
use crate::produce::response::Response;
use crate::{follow, produce};
use anabranch_client::{Client, Connection};
use anabranch_proto::packed_batch;
use anabranch_proto::v1::produce_request::Step;
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_proto::v1::{AcknowledgeFailure, FollowResponse, ProduceBatch, ProduceRecord, ProduceRequest, PutEntry};
use anabranch_types::ChunkList;
use anyhow::Context;
use bytes::Bytes;
use std::net::SocketAddr;

pub struct Grpc(Connection);

/// A Produce call with one batch in flight, which its credits always cover.
pub struct Producer {
    link: Link,
    is_packed: bool,
    next_number: u64,
}

impl Api for Grpc {
    type Writer = Producer;
    type Reader = Responses;

    async fn connect(args: &Args, address: SocketAddr) -> anyhow::Result<Grpc> {
        Ok(Grpc(Client::new(tls_config(args, address)?)?.connect().await?))
    }

    async fn writer(self, stream: &str) -> anyhow::Result<Producer> {
        let mut link = produce::open(&self.0, stream, true).await?;
        let first: Response = link.responses.message().await?.context("Produce ended before its first credits")?;
        Ok(Producer { link, is_packed: first.packed, next_number: 1 })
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

impl Producer {
    async fn send(&self, step: Step) -> anyhow::Result<()> {
        self.link.requests_tx.send(frame(&ProduceRequest { step: Some(step) })).await.context("Produce ended early")
    }
}

impl Writer for Producer {
    async fn put(&mut self, records: Vec<(String, Bytes)>) -> anyhow::Result<Vec<String>> {
        let count = records.len();
        let first = self.next_number;
        self.next_number += count as u64;
        let numbered = (first..).zip(records).map(|(number, (partition_key, data))| {
            let entry = Some(PutEntry { partition_key, explicit_hash_key: None, data });
            ProduceRecord { number, entry, ..Default::default() }
        });
        let mut batch =
            ProduceBatch { batch: first, settled_below: first, records: numbered.collect(), ..Default::default() };
        if self.is_packed {
            packed_batch::pack(&mut batch);
        }
        self.send(Step::Batch(batch)).await?;

        let mut stored = 0;
        let mut errors = Vec::new();
        while stored + errors.len() < count {
            let response: Response = self.link.responses.message().await?.context("Produce ended early")?;
            stored += response.stored.len();
            stored += response.stored_ranges.iter().map(|range| range.numbers.len()).sum::<usize>();
            for failed in response.failed {
                if failed.blocked_by.is_none() {
                    self.send(Step::AcknowledgeFailure(AcknowledgeFailure { number: failed.number })).await?;
                }
                errors.push(failed.error.unwrap_or_default().message);
            }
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
