//! The flags of `anabranch dev` for the tier. It shares those of the store with channels.

use crate::config::TierConfig;
use anabranch_cli::retention;
use anabranch_s3::S3Options;
use anabranch_storage::TierOptions;
use clap::Args;
use std::time::Duration;

#[derive(Debug, Clone, Args)]
pub struct TierArgs {
    /// Keep the older records of tiered streams in this directory, or at s3://BUCKET/PREFIX.
    #[arg(long, env = "ANABRANCH_TIER", value_name = "LOCATION")]
    tier: Option<String>,
    /// Delete objects this long after their records have expired, or were trimmed or deleted [default: 7d].
    #[arg(long, env = "ANABRANCH_TIER_GRACE", value_name = "DURATION", requires = "tier", value_parser = retention)]
    tier_grace: Option<Duration>,
    /// Tier every new stream, and keep its records on disk for this long.
    #[arg(long, env = "ANABRANCH_TIER_LOCAL_RETENTION", value_name = "DURATION", requires = "tier", value_parser = retention)]
    tier_local_retention: Option<Duration>,
}

impl TierArgs {
    pub(super) fn config(self, store: &S3Options) -> Option<TierConfig> {
        let options = TierOptions {
            location: self.tier?,
            grace: self.tier_grace.unwrap_or(TierConfig::GRACE_DEFAULT),
            local_retention: self.tier_local_retention,
        };
        Some(TierConfig { options, store: store.clone(), may_create: true })
    }

    pub fn uses_s3(&self) -> bool {
        self.tier.as_ref().is_some_and(|location| location.starts_with("s3://"))
    }

    /// The same settings as arguments for another node, which may start in another directory.
    pub fn flags(&self) -> Vec<String> {
        let Some(location) = &self.tier else { return Vec::new() };
        let absolute = std::path::absolute(location).ok().filter(|_| !location.contains("://"));
        let mut flags = vec![format!("--tier={}", absolute.map_or(location.clone(), |dir| dir.display().to_string()))];
        flags.extend(self.tier_grace.map(|span| format!("--tier-grace={}s", span.as_secs())));
        flags.extend(self.tier_local_retention.map(|span| format!("--tier-local-retention={}s", span.as_secs())));
        flags
    }
}
