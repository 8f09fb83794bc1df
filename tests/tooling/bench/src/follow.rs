//! Reads a backlog with gRPC Follow.

use crate::args::Args;
use crate::backlog::{self, Shard};
use crate::link::{self, Responses, frame};
use anabranch_client::Connection;
use anabranch_proto::v1::starting_position::{Here, Start};
use anabranch_proto::v1::{FollowRequest, StartingPosition, StreamRef, stream_ref};
use anabranch_types::{ChunkList, Chunks};
use anyhow::Context;
use bytes::Bytes;

const PATH: &str = "/anabranch.v1.Records/Follow";
/// Requests the forms that our client receives. A server ignores those that it lacks.
pub const PACKED: &[(&str, &str)] = &[("anabranch-packed", "1"), ("anabranch-compressed", "zstd")];

/// Runs the load and prints the report.
pub async fn run(args: &Args) -> anyhow::Result<()> {
    let metadata = if args.value_or("packed", true)? { PACKED } else { &[] };
    backlog::run(args, |shard| read(shard, metadata)).await
}

/// Calls Follow.
pub async fn open(
    connection: &Connection,
    stream: String,
    shard_id: String,
    start: Start,
    metadata: &[(&str, &str)],
) -> anyhow::Result<Responses> {
    let request = frame(&FollowRequest {
        stream: Some(StreamRef { by: Some(stream_ref::By::Name(stream)) }),
        shard_id,
        position: Some(StartingPosition { start: Some(start) }),
    });
    Responses::of_one_message(connection, PATH, metadata, request).await
}

async fn read(shard: Shard, metadata: &[(&str, &str)]) -> anyhow::Result<()> {
    let connection = link::connect(shard.address).await?;
    let mut responses = open(&connection, shard.stream, shard.id, Start::TrimHorizon(Here {}), metadata).await?;
    loop {
        let followed: Followed = responses.message().await?.context("the shard was closed")?;
        shard.received_tx.send(followed.count()?).await?;
    }
}

/// A `FollowResponse` whose records are only counted. The field numbers are those of `anabranch/v1/records.proto`.
#[derive(Clone, PartialEq, prost::Message)]
struct Followed {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Skipped>,
    #[prost(bytes = "bytes", tag = "4")]
    chunks: Bytes,
}

impl Followed {
    /// Expands and visits every record, as a consumer must.
    fn count(self) -> anyhow::Result<u64> {
        let lists = if self.chunks.is_empty() { Vec::new() } else { vec![ChunkList::parse(self.chunks)?.expand()?] };
        Ok((self.records.len() + Chunks::from_lists(lists).len()) as u64)
    }
}

/// A `Record` whose fields are skipped.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Skipped {}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_proto::v1;
    use anabranch_types::{Counter, RecordOut, Timestamp};
    use prost::Message;

    #[test]
    fn it_decodes_the_servers_message() {
        let record = v1::Record { partition_key: "key".to_owned(), data: "data".into(), ..v1::Record::default() };
        let sent = v1::FollowResponse { records: vec![record; 2], millis_behind_latest: 9, ..Default::default() };
        let decoded = Followed::decode(&*sent.encode_to_vec()).expect("the same fields");
        assert_eq!(decoded.records.len(), 2);
        let (counter, arrival) = (Counter::ZERO, Timestamp::EPOCH);
        let record = RecordOut { counter, arrival, partition_key: Some("key".into()), data: "data".into() };
        let chunks = Chunks::from_iter([record]).into_lists()[0].bytes().repeat(3).into();
        let sent = v1::FollowResponse { chunks, ..Default::default() };
        assert_eq!(Followed::decode(&*sent.encode_to_vec()).expect("the same fields").count().expect("valid"), 3);
    }
}
