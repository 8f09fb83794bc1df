//! The `[tier]` table: the object storage for the older records of tiered streams.

use super::{ChannelsConfig, Secret, Violation};
use anabranch_s3::{S3Credentials, S3Options};
use anabranch_storage::TierOptions;
use anabranch_types::limits::{LOCAL_RETENTION_MIN, RETENTION_MAX};
use serde::Deserialize;
use std::time::Duration;

/// The catalog stores the location.
const LOCATION_BYTES_MAX: usize = 1_024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierConfig {
    pub options: TierOptions,
    pub store: S3Options,
    /// Whether a missing directory is created. For a server, it may be a file system that is not mounted.
    pub may_create: bool,
}

#[derive(Deserialize, Default, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub(super) struct TierFile {
    location: Option<String>,
    endpoint: Option<String>,
    region: Option<String>,
    access_key: Option<String>,
    secret_key: Option<Secret>,
    instance_credentials: bool,
    grace_seconds: Option<u32>,
    local_retention_seconds: Option<u32>,
}

fn violation(key: &'static str, rule: impl Into<String>) -> Violation {
    Violation { key, element: 0, rule: rule.into().into() }
}

impl TierConfig {
    /// Long enough to notice a wrong deletion, and to restore a backup from before it.
    pub const GRACE_DEFAULT: Duration = Duration::from_hours(7 * 24);

    pub(super) fn warning(&self) -> Option<String> {
        let location = &self.options.location;
        let has_store = self.store.endpoint.is_some() || !matches!(self.store.credentials, S3Credentials::Missing);
        (has_store && !location.starts_with("s3://")).then(|| {
            format!("the tier has S3 settings, but {location:?} is a directory: for a bucket, write s3://BUCKET/PREFIX")
        })
    }

    pub(super) fn violation(&self, channels: &ChannelsConfig) -> Option<Violation> {
        let TierOptions { location, grace, local_retention } = &self.options;
        let is_in_range = |span: &Duration| (LOCAL_RETENTION_MIN..=RETENTION_MAX).contains(span);
        if !is_in_range(grace) {
            return Some(violation("tier.grace_seconds", "must be from 1 to 31536000"));
        }
        if !local_retention.iter().all(is_in_range) {
            return Some(violation("tier.local_retention_seconds", "must be from 1 to 31536000"));
        }
        let bucket_and_prefix = location.strip_prefix("s3://");
        if !(1..=LOCATION_BYTES_MAX).contains(&location.len())
            || (bucket_and_prefix.is_none() && location.contains("://"))
        {
            return Some(violation("tier.location", "must be s3://BUCKET/PREFIX or a directory"));
        }
        let folder = format!("{}/", bucket_and_prefix?.trim_end_matches('/'));
        if let Err(rule) = self.store.builder(folder.split('/').next()?) {
            return Some(violation("tier", rule));
        }
        // The users of channels choose the keys of their objects.
        let mut permitted =
            channels.buckets.iter().map(|bucket| format!("{}/", bucket.to_string().trim_end_matches('/')));
        let overlaps = permitted.any(|other| other.starts_with(&folder) || folder.starts_with(&other));
        let rule = "must not overlap a bucket or folder to which channels may write";
        (overlaps && channels.store.endpoint == self.store.endpoint).then(|| violation("tier.location", rule))
    }
}

impl TierFile {
    pub fn resolve(self) -> Result<Option<TierConfig>, Violation> {
        let Some(location) = self.location.clone() else {
            return if self == TierFile::default() { Ok(None) } else { Err(violation("tier", "needs tier.location")) };
        };
        let credentials = match (self.access_key, self.secret_key, self.instance_credentials) {
            (Some(id), Some(secret), false) => S3Credentials::Keys { id, secret: secret.expose().into(), token: None },
            (None, None, true) => S3Credentials::Instance,
            _ if !location.starts_with("s3://") => S3Credentials::Missing,
            _ => return Err(violation("tier", "needs either access_key and secret_key, or instance_credentials")),
        };
        let span = |seconds: u32| Duration::from_secs(seconds.into());
        let options = TierOptions {
            location,
            grace: self.grace_seconds.map_or(TierConfig::GRACE_DEFAULT, span),
            local_retention: self.local_retention_seconds.map(span),
        };
        let region = self.region.unwrap_or_else(|| ChannelsConfig::REGION_DEFAULT.to_owned());
        let store = S3Options { endpoint: self.endpoint, region, credentials };
        Ok(Some(TierConfig { options, store, may_create: false }))
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{EXAMPLE, NodeConfig};
    use std::path::Path;

    const KEYS: &str = "access_key = 'id'\nsecret_key = 'hunter2'";

    fn parse(tier: &str, channels: &str) -> Result<NodeConfig, String> {
        let text = EXAMPLE.replace("[tier]", &format!("[tier]\n{tier}"));
        let text = text.replace("[channels]", &format!("[channels]\n{channels}"));
        NodeConfig::from_toml(Path::new("node.toml"), &text).map_err(|error| error.to_string())
    }

    #[test]
    fn a_tier_needs_a_location_and_explicit_credentials() {
        assert_eq!(parse("", "").unwrap().tier, None);
        let valid = format!("location = 's3://lake/tier'\n{KEYS}");
        assert!(!format!("{:?}", parse(&valid, "").unwrap()).contains("hunter2"));
        for (keys, expected) in [
            ("location = 's3://lake'", "either access_key"),
            ("location = 'gs://lake'", "s3://BUCKET/PREFIX"),
            ("local_retention_seconds = 3600", "needs tier.location"),
            (KEYS, "needs tier.location"),
            (format!("{valid}\ngrace_seconds = 0").as_str(), "from 1 to"),
            (format!("{valid}\nendpoint = 'store:9000'").as_str(), "http://"),
        ] {
            let error = parse(keys, "").unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn no_channel_may_write_to_the_folder_of_the_tier() {
        let tier = format!("location = 's3://lake/tier'\n{KEYS}");
        for (bucket, is_valid) in [("lake", false), ("lake/tier/a", false), ("lake/tiers", true), ("other", true)] {
            assert_eq!(parse(&tier, &format!("buckets = ['{bucket}']\n{KEYS}")).is_ok(), is_valid, "{bucket}");
        }
    }
}
