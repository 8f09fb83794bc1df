//! Operations on a stream's records in object storage. They are newer than [`proto`](crate::proto).

use crate::proto::streams_client::StreamsClient;
use crate::proto::update_local_retention_request::Setting;
use crate::proto::{self, GiveUpTierRangeRequest, UpdateLocalRetentionRequest, VerifyTierRequest};
use crate::storage::reference;
use crate::{Client, Error};
use std::time::Duration;

/// The part of a stream that is in object storage.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamTier {
    /// How long records stay on the nodes' disks. `None` if the stream's tiering was stopped.
    pub local_retention: Option<Duration>,
    /// The bytes in the tier, before compression. `None` if the leader of some shard did not respond.
    pub tiered_bytes: Option<u64>,
    /// An estimate of the local bytes that are not uploaded yet. `None` as above.
    pub backlog_bytes: Option<u64>,
    /// Whether some objects belong to the cluster that the stream was restored from. This cluster does not delete those.
    pub has_borrowed_objects: bool,
}

/// The result of one step of a verification.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierVerified {
    /// The intact bytes that the step has read, before compression.
    pub verified_bytes: u64,
    /// The bytes of bad objects that the step has uploaded again from disk, before compression.
    pub repaired_bytes: u64,
    /// The position of the next step. `None` once the shard is complete.
    pub next_position: Option<u64>,
    /// The range at which the step has ended, if it has found one.
    pub unreadable: Option<TierRange>,
    /// In a shard's last step: a line for people for each range of objects that a recovery has left unused, with the time
    /// of its deletion. The stream's first shard also reports the shards that the stream has lost.
    pub unused_objects: Vec<String>,
}

/// Records of one shard whose object is missing or corrupt.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierRange {
    /// At or below the number of the first record.
    pub first_sequence_number: String,
    /// At or above the number of the last record. A read at this number starts after the range.
    pub last_sequence_number: String,
    /// The object's key and its fault.
    pub reason: String,
    /// Whether readers may skip the range.
    pub is_given_up: bool,
}

pub(crate) fn tier_in(tier: proto::StreamTier) -> StreamTier {
    StreamTier {
        local_retention: tier.local_retention.and_then(|span| span.try_into().ok()),
        tiered_bytes: tier.tiered_bytes,
        backlog_bytes: tier.backlog_bytes,
        has_borrowed_objects: tier.has_borrowed_objects,
    }
}

fn range_in(range: proto::TierRange) -> TierRange {
    let proto::TierRange { first_sequence_number, last_sequence_number, reason, is_given_up } = range;
    TierRange { first_sequence_number, last_sequence_number, reason, is_given_up }
}

/// Only an operator may call these methods.
impl Client {
    /// Moves a stream's records to the tier, and keeps them on disk for `local_retention`, in whole seconds. `None` stops
    /// that, and leaves the tiered records readable.
    pub async fn update_local_retention(&self, stream: &str, local_retention: Option<Duration>) -> Result<(), Error> {
        let setting = match local_retention {
            Some(span) => span.try_into().ok().map(Setting::LocalRetention),
            None => Some(Setting::Stop(true)),
        };
        let send = |c, request| async move { StreamsClient::new(c).update_local_retention(request).await };
        self.call_once(UpdateLocalRetentionRequest { stream: reference(stream), setting }, send).await.map(drop)
    }

    /// Reads a shard's objects for a few seconds. Start with `position` 0, and repeat the call with each next position.
    pub async fn verify_tier(&self, stream: &str, shard_id: &str, position: u64) -> Result<TierVerified, Error> {
        let request = VerifyTierRequest { stream: reference(stream), shard_id: shard_id.to_owned(), position };
        let send = |c, request| async move { StreamsClient::new(c).verify_tier(request).await };
        let response = self.call(request, send).await?;
        Ok(TierVerified {
            verified_bytes: response.verified_bytes,
            repaired_bytes: response.repaired_bytes,
            next_position: response.next_position,
            unreadable: response.unreadable.map(range_in),
            unused_objects: response.unused_objects,
        })
    }

    /// Lets readers skip the unreadable range that ends with this number. It fails if those records can be read.
    pub async fn give_up_tier_range(&self, stream: &str, last_sequence_number: &str) -> Result<TierRange, Error> {
        let last_sequence_number = last_sequence_number.to_owned();
        let send = |c, request| async move { StreamsClient::new(c).give_up_tier_range(request).await };
        let response =
            self.call(GiveUpTierRangeRequest { stream: reference(stream), last_sequence_number }, send).await?;
        Ok(response.range.map(range_in).unwrap_or_default())
    }
}
