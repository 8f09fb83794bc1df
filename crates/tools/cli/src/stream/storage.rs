//! A stream's stored bytes, cap and protection, as the commands print them.

use crate::admin::text::size;
use crate::output::{cell, print};
use anabranch_client::{Client, StreamCap};
use serde::Serialize;
use std::num::NonZeroU64;

#[derive(Serialize)]
pub(super) struct Storage {
    stored_bytes: Option<u64>,
    cap_mode: &'static str,
    cap_bytes: Option<NonZeroU64>,
    pub protected: bool,
}

impl Storage {
    /// `None` if the call fails. An older server does not have it, and the other calls report any other cause.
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
        })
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
