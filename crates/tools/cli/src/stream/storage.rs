//! A stream's stored bytes, cap, protection and tiering, as the commands print them.

use crate::admin::text::size;
use crate::output::{cell, print};
use anabranch_client::{Client, StreamCap};
use anabranch_types::limits::{LOCAL_RETENTION_MIN, RETENTION_MAX};
use serde::Serialize;
use std::num::NonZeroU64;
use std::time::Duration;

const DAY_SECONDS: u64 = 24 * super::HOUR_SECONDS;

/// `None` stops the stream's tiering.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LocalRetention(pub Option<Duration>);

impl LocalRetention {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.eq_ignore_ascii_case("off") {
            return Ok(LocalRetention(None));
        }
        let span =
            crate::values::retention(text).ok().filter(|span| (LOCAL_RETENTION_MIN..=RETENTION_MAX).contains(span));
        span.map(|span| LocalRetention(Some(span))).ok_or("use whole seconds from 1s to 365d, such as 6h, or `off`")
    }
}

#[derive(Serialize)]
pub(super) struct Tier {
    local_retention_seconds: Option<u64>,
    pub tiered_bytes: Option<u64>,
    backlog_bytes: Option<u64>,
    pub has_borrowed_objects: bool,
}

impl Tier {
    /// Follows the retention period in a sentence.
    pub fn setting(&self, retention_hours: u64) -> String {
        let Some(seconds) = self.local_retention_seconds else {
            return "and moves no more of them to the tier".to_owned();
        };
        // The library would print 365 days as months, days and hours.
        let local = match seconds / DAY_SECONDS {
            days @ 2.. if seconds % DAY_SECONDS == 0 => format!("{days}days"),
            _ => humantime::format_duration(Duration::from_secs(seconds)).to_string(),
        };
        if seconds < retention_hours * super::HOUR_SECONDS {
            format!("{local} of them on disk")
        } else {
            format!("all on disk, because the local retention of {local} is not shorter")
        }
    }

    pub fn usage(&self) -> String {
        let [tiered, backlog] = [self.tiered_bytes, self.backlog_bytes].map(|bytes| cell(bytes.map(size)));
        let borrowed = if self.has_borrowed_objects { "; some objects belong to another cluster" } else { "" };
        format!("{tiered}, with a backlog of {backlog}{borrowed}")
    }
}

#[derive(Serialize)]
pub(super) struct Storage {
    pub stored_bytes: Option<u64>,
    cap_mode: &'static str,
    cap_bytes: Option<NonZeroU64>,
    pub protected: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<Tier>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiry_delay_seconds: Option<NonZeroU64>,
}

impl Storage {
    /// `None` if the call fails. The other calls report the cause.
    pub async fn of(client: &Client, stream: &str) -> Option<Self> {
        let storage = client.describe_stream_storage(stream).await.ok()?;
        let cap_mode = match storage.cap {
            StreamCap::Default => "DEFAULT",
            StreamCap::Custom { .. } => "CUSTOM",
            StreamCap::Off => "OFF",
        };
        Some(Storage {
            stored_bytes: storage.stored_bytes,
            cap_mode,
            cap_bytes: storage.cap_bytes,
            protected: storage.is_protected,
            expiry_delay_seconds: NonZeroU64::new(storage.expiry_delay.as_secs()),
            tier: storage.tier.map(|tier| Tier {
                local_retention_seconds: tier.local_retention.map(|span| span.as_secs()),
                tiered_bytes: tier.tiered_bytes,
                backlog_bytes: tier.backlog_bytes,
                has_borrowed_objects: tier.has_borrowed_objects,
            }),
        })
    }

    /// Records that are both on disk and in the tier count twice, so the two are not added.
    pub fn total_size(&self) -> Option<String> {
        let tiered = self.tier.as_ref().and_then(|tier| tier.tiered_bytes).filter(|bytes| *bytes > 0);
        let tiered = tiered.map(|bytes| format!(" on disk, {} in the tier", size(bytes))).unwrap_or_default();
        Some(size(self.stored_bytes?) + &tiered)
    }

    pub fn expiry_delay(&self) -> Option<String> {
        let minutes = self.expiry_delay_seconds?.get().saturating_add(30) / 60;
        Some(format!("delayed by up to {}h {}m, after a shutdown or a clock step", minutes / 60, minutes % 60))
    }

    pub fn has_cap(&self) -> bool {
        self.cap_bytes.is_some()
    }

    pub fn usage(&self) -> String {
        let stored = cell(self.stored_bytes.map(size));
        let Some(cap) = self.cap_bytes else { return format!("{stored}, with no cap") };
        let source = if self.cap_mode == "DEFAULT" { "the default" } else { "a" };
        let effect = if self.stored_bytes >= Some(cap.get()) { ": puts are throttled" } else { "" };
        format!("{stored}, with {source} cap of {}{effect}", size(cap.get()))
    }
}

pub(super) async fn protect(client: &Client, stream: &str, is_protected: bool) -> anyhow::Result<()> {
    client.update_stream_protection(stream, is_protected).await?;
    let state =
        if is_protected { "protected from deletion, trimming and a shorter retention" } else { "not protected" };
    print(&format!("{stream} is {state}"))
}
