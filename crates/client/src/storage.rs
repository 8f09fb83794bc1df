//! Operations on the data that a stream keeps. They are newer than [`proto`](crate::proto).

use crate::proto::streams_client::StreamsClient;
use crate::proto::{
    DescribeStreamStorageRequest, LimitsMode, SetShortRetentionRequest, StreamRef, UpdateStreamCapRequest,
    UpdateStreamProtectionRequest,
};
use crate::tier::{StreamTier, tier_in};
use crate::{Client, Error, stream_ref};
use anabranch_types::StreamCap;
use std::num::NonZeroU64;
use std::time::Duration;

/// A stream's size, cap and protection.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamStorage {
    /// The bytes of one copy, before compression. `None` if no replica of some shard responded.
    pub stored_bytes: Option<u64>,
    /// The stream's setting.
    pub cap: StreamCap,
    /// The cap in force, which may be the nodes' default.
    pub cap_bytes: Option<NonZeroU64>,
    /// Whether deletion, trimming and a shorter retention are rejected.
    pub is_protected: bool,
    /// `None` unless the stream is or was tiered. `stored_bytes` and the cap count only the records on disk.
    pub tier: Option<StreamTier>,
    /// How long the oldest records can outlive the retention period, after a shutdown or a clock step.
    pub expiry_delay: Duration,
}

pub(crate) fn reference(stream: &str) -> Option<StreamRef> {
    stream_ref(stream)
}

/// These methods wait, retry and fail as [`Client::call`] does, and the changes as [`Client::call_once`].
impl Client {
    /// Measures a stream's stored bytes, and returns them with its cap and protection.
    pub async fn describe_stream_storage(&self, stream: &str) -> Result<StreamStorage, Error> {
        let send = |c, request| async move { StreamsClient::new(c).describe_stream_storage(request).await };
        let storage =
            self.call(DescribeStreamStorageRequest { stream: reference(stream), consistent: false }, send).await?;
        let cap_bytes = storage.cap_bytes.and_then(NonZeroU64::new);
        let cap = match (storage.cap_mode(), cap_bytes) {
            (LimitsMode::Custom, Some(bytes)) => StreamCap::Custom { bytes },
            (LimitsMode::Off, _) => StreamCap::Off,
            _ => StreamCap::Default,
        };
        let tier = storage.tier.map(tier_in);
        Ok(StreamStorage {
            stored_bytes: storage.stored_bytes,
            cap,
            cap_bytes,
            is_protected: storage.is_protected,
            tier,
            expiry_delay: storage.expiry_delay.and_then(|delay| delay.try_into().ok()).unwrap_or_default(),
        })
    }

    /// Sets the stored bytes from which a stream's puts are throttled. Only an operator may call it.
    pub async fn update_stream_cap(&self, stream: &str, cap: StreamCap) -> Result<(), Error> {
        let (mode, cap_bytes) = match cap {
            StreamCap::Default => (LimitsMode::Default, 0),
            StreamCap::Custom { bytes } => (LimitsMode::Custom, bytes.get()),
            StreamCap::Off => (LimitsMode::Off, 0),
        };
        let request = UpdateStreamCapRequest { stream: reference(stream), mode: mode.into(), cap_bytes };
        let send = |c, request| async move { StreamsClient::new(c).update_stream_cap(request).await };
        self.call_once(request, send).await.map(drop)
    }

    /// Protects a stream from deletion, trimming and a shorter retention. Only an operator may turn that off.
    pub async fn update_stream_protection(&self, stream: &str, is_protected: bool) -> Result<(), Error> {
        let request = UpdateStreamProtectionRequest { stream: reference(stream), is_protected: Some(is_protected) };
        let send = |c, request| async move { StreamsClient::new(c).update_stream_protection(request).await };
        self.call_once(request, send).await.map(drop)
    }

    /// Sets a retention period of 1 to 23 whole hours. Older records are deleted.
    pub async fn set_short_retention(&self, stream: &str, retention: Duration) -> Result<(), Error> {
        let request = SetShortRetentionRequest { stream: reference(stream), retention: retention.try_into().ok() };
        let send = |c, request| async move { StreamsClient::new(c).set_short_retention(request).await };
        self.call_once(request, send).await.map(drop)
    }
}
