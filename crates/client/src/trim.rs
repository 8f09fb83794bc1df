//! Removes a stream's oldest records.

use crate::proto::streams_client::StreamsClient;
use crate::proto::trim_stream_request::Before;
use crate::proto::{self, DescribeTrimRequest, TrimStreamRequest};
use crate::{Client, Error, stream_ref};
use anabranch_types::SequenceNumber;
use std::time::SystemTime;

/// The records from this point on stay.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TrimPoint {
    /// An arrival time, in all shards. It must not be in the future.
    Time(SystemTime),
    /// A record, in its own shard.
    SequenceNumber(String),
}

/// The result of [`Client::trim_stream`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trim {
    /// Identifies the trim in [`Client::describe_trim`].
    pub id: u64,
    /// The number of shards that have lost records.
    pub shard_count: u32,
}

/// A node whose disk may still hold trimmed records.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErasingNode {
    /// The node's id.
    pub id: u64,
    /// The node's name. It can be empty.
    pub name: String,
    /// The node does not respond. It erases the records when it returns.
    pub is_down: bool,
    /// Why the node cannot finish, and the remedy.
    pub obstacle: Option<String>,
}

/// Trimmed records that a reader has passed over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrimGap {
    pub(crate) last: SequenceNumber,
    /// When the last of them arrived.
    pub last_arrival: SystemTime,
}

impl TrimGap {
    pub(crate) fn parse(gap: proto::TrimGap) -> Option<Self> {
        let last = SequenceNumber::parse(&gap.last_sequence_number).ok()?;
        Some(TrimGap { last, last_arrival: gap.last_arrival?.try_into().ok()? })
    }

    /// Whether any of them follows this position in the same shard. The rest of an aggregated record counts.
    pub fn is_after(&self, position: &crate::Position) -> bool {
        let Ok(number) = SequenceNumber::parse(&position.sequence_number) else { return true };
        match position.sub_sequence_number {
            Some(_) => number.counter <= self.last.counter,
            None => number.counter < self.last.counter,
        }
    }
}

impl Client {
    /// Permanently removes the records before a point. They are unreadable when this returns.
    ///
    /// # Errors
    /// That of the last attempt. The call is safe to repeat.
    pub async fn trim_stream(&self, stream: &str, before: TrimPoint) -> Result<Trim, Error> {
        let before = match before {
            TrimPoint::Time(time) => Before::Time(time.into()),
            TrimPoint::SequenceNumber(number) => Before::SequenceNumber(number),
        };
        let request = TrimStreamRequest { stream: stream_ref(stream), before: Some(before) };
        let done =
            self.call(request, |c, request| async move { StreamsClient::new(c).trim_stream(request).await }).await?;
        Ok(Trim { id: done.trim, shard_count: done.shard_count })
    }

    /// Lists the nodes that have not finished erasing the records of a trim.
    ///
    /// # Errors
    /// That of the last attempt.
    pub async fn describe_trim(&self, stream: &str, id: u64) -> Result<Vec<ErasingNode>, Error> {
        let request = DescribeTrimRequest { stream: stream_ref(stream), trim: id };
        let described =
            self.call(request, |c, request| async move { StreamsClient::new(c).describe_trim(request).await });
        let nodes = described.await?.nodes.into_iter();
        Ok(nodes
            .map(|node| ErasingNode { id: node.id, name: node.name, is_down: node.is_down, obstacle: node.obstacle })
            .collect())
    }
}
