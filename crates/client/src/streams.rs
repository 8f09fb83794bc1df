//! The most common operations on streams. [`Client::call`] reaches all others.

use crate::proto::{self, shard_filter::Filter, stream_ref::By};
use crate::{Client, Error};
use anabranch_types::{HashKey, HashKeyRange};
use futures::future::BoxFuture;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tonic::Response;

/// Refers to a stream by its name or its ARN.
pub fn stream_ref(stream: &str) -> Option<proto::StreamRef> {
    let by = if stream.starts_with("arn:") { By::Arn } else { By::Name };
    Some(proto::StreamRef { by: Some(by(stream.to_owned())) })
}

/// Refers to a consumer group.
pub fn group_ref(stream: &str, group: &str) -> Option<proto::GroupRef> {
    Some(proto::GroupRef { stream: stream_ref(stream), name: group.to_owned() })
}

/// A missing or invalid range counts as the whole space.
pub(crate) fn hash_key_range(range: Option<&proto::HashKeyRange>) -> HashKeyRange {
    let parse = |range: &proto::HashKeyRange| {
        HashKeyRange::new(HashKey::parse(&range.start).ok()?, HashKey::parse(&range.end).ok()?).ok()
    };
    range.and_then(parse).unwrap_or(HashKeyRange::FULL)
}

/// These methods wait, retry and fail as [`Client::call`] does. Those that change a stream use [`Client::call_once`]:
/// after [`ErrorKind::UnknownOutcome`](crate::ErrorKind::UnknownOutcome) or a cancellation, check whether the change
/// was made.
impl Client {
    /// Creates a provisioned stream. It is active when this returns.
    pub async fn create_stream(&self, name: &str, shard_count: u32) -> Result<(), Error> {
        let request = proto::CreateStreamRequest { name: name.to_owned(), shard_count, ..Default::default() };
        self.call_once(request, |c, request| async move { c.streams().create_stream(request).await }).await.map(drop)
    }

    /// Deletes a stream with its records and groups. It fails if the stream has registered consumers.
    pub async fn delete_stream(&self, stream: &str) -> Result<(), Error> {
        let request = proto::DeleteStreamRequest { stream: stream_ref(stream), enforce_consumer_deletion: false };
        self.call_once(request, |c, request| async move { c.streams().delete_stream(request).await }).await.map(drop)
    }

    /// Describes a stream without its shards.
    pub async fn describe_stream(&self, stream: &str) -> Result<proto::DescribeStreamSummaryResponse, Error> {
        let request = proto::DescribeStreamSummaryRequest { stream: stream_ref(stream) };
        self.call(request, |c, request| async move { c.streams().describe_stream_summary(request).await }).await
    }

    /// Lists all streams, ordered by name.
    pub async fn list_streams(&self) -> Result<Vec<proto::StreamSummary>, Error> {
        let mut streams = Vec::new();
        let mut next_token = None;
        loop {
            let request = proto::ListStreamsRequest { next_token, limit: Some(10_000), exclusive_start_name: None };
            let page = self.call(request, |c, request| async move { c.streams().list_streams(request).await }).await?;
            streams.extend(page.streams);
            next_token = page.next_token;
            if next_token.is_none() {
                return Ok(streams);
            }
        }
    }

    /// Lists the shards that are open or still hold records, ordered by ID.
    pub async fn list_shards(&self, stream: &str) -> Result<Vec<proto::Shard>, Error> {
        self.filter_shards(stream, None).await
    }

    /// Reads the clock of a node, to compare with arrival times. It needs the right to list the shards of `stream`.
    /// It returns the local time if the node is too old to report its own.
    pub async fn server_time(&self, stream: &str) -> Result<SystemTime, Error> {
        let request =
            proto::ListShardsRequest { stream: stream_ref(stream), max_results: Some(1), ..Default::default() };
        let millis = self.call(request, |c, request| async move {
            let response = c.streams().list_shards(request).await?;
            let text = response.metadata().get("anabranch-time").and_then(|value| value.to_str().ok());
            Ok(Response::new(text.and_then(|text| text.parse().ok())))
        });
        let time = millis.await?.and_then(|millis| UNIX_EPOCH.checked_add(Duration::from_millis(millis)));
        Ok(time.unwrap_or_else(SystemTime::now))
    }

    pub(crate) fn filter_shards<'a>(
        &'a self,
        stream: &'a str,
        filter: Option<Filter>,
    ) -> BoxFuture<'a, Result<Vec<proto::Shard>, Error>> {
        Box::pin(async move {
            let filter = filter.map(|filter| proto::ShardFilter { filter: Some(filter) });
            let mut request = proto::ListShardsRequest { stream: stream_ref(stream), filter, ..Default::default() };
            let mut shards = Vec::new();
            loop {
                let page =
                    self.call(request, |c, request| async move { c.streams().list_shards(request).await }).await?;
                shards.extend(page.shards);
                if page.next_token.is_none() {
                    return Ok(shards);
                }
                request = proto::ListShardsRequest { next_token: page.next_token, ..Default::default() };
            }
        })
    }
}
