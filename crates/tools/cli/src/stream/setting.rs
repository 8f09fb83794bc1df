//! One setting of a stream, with its value: how it is read, written in a file and changed.

use super::distribution::Strategy;
use super::{retention_of, set_retention, wait_until_active};
use crate::rights::if_allowed;
use anabranch_client::proto::*;
use anabranch_client::{Client, ErrorKind, StreamCap, StreamStorage, stream_ref};
use anabranch_types::limits::{RECORD_BYTES_DEFAULT, RETENTION_DEFAULT};
use clap::ValueEnum;
use std::collections::BTreeMap;
use std::time::Duration;

/// An on-demand stream can start a reshard at any time. Lasting rejections share its error code, so retries end.
const RESHARDS_AWAITED_MAX: u32 = 3;
/// The master key that a stream gets unless another one is named.
pub(crate) const KEY_DEFAULT: &str = "alias/aws/kinesis";
/// The keys of a table of limits, in the order of [`Setting::rates`].
pub(crate) const RATE_KEYS: [&str; 5] =
    ["write_bytes", "write_records", "read_bytes", "read_calls", "consumer_read_bytes"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// You set the number of shards.
    Provisioned,
    /// The number of shards follows the traffic.
    #[value(alias = "on_demand")]
    OnDemand,
}

impl From<Mode> for StreamMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Provisioned => StreamMode::Provisioned,
            Mode::OnDemand => StreamMode::OnDemand,
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Setting {
    Mode(Mode),
    Shards(u32),
    Distribution(Strategy),
    RetentionHours(u64),
    LocalRetention(Option<Duration>),
    MaxRecordBytes(u64),
    /// In a file, a rate of 0 was omitted.
    Limits(StreamLimits),
    Cap(StreamCap),
    /// The master key.
    Encryption(Option<String>),
    Protected(bool),
    Tags(BTreeMap<String, String>),
    /// Empty for none.
    Policy(String),
}

impl Setting {
    /// The settings of a stream that was created with nothing but its name, except those that the nodes' configuration
    /// decides.
    pub fn defaults() -> Vec<Setting> {
        vec![
            Setting::Mode(Mode::Provisioned),
            Setting::Shards(1),
            Setting::Distribution(Strategy::UserPartitionKey),
            Setting::RetentionHours(RETENTION_DEFAULT.as_secs() / super::HOUR_SECONDS),
            Setting::MaxRecordBytes(RECORD_BYTES_DEFAULT),
            Setting::Limits(StreamLimits { mode: LimitsMode::Default.into(), ..StreamLimits::default() }),
            Setting::Cap(StreamCap::Default),
            Setting::Encryption(None),
            Setting::Protected(false),
            Setting::Tags(BTreeMap::new()),
            Setting::Policy(String::new()),
        ]
    }

    /// All settings but the tags and the policy, which need rights of their own.
    pub fn of_stream(summary: &DescribeStreamSummaryResponse, storage: &StreamStorage) -> Vec<Setting> {
        let is_auto = summary.record_distribution_strategy() == RecordDistributionStrategy::Auto;
        let limits = summary.limits.unwrap_or_default();
        let is_custom = limits.mode() == LimitsMode::Custom;
        vec![
            Setting::Mode(mode_of(summary)),
            Setting::Shards(summary.open_shard_count),
            Setting::Distribution(if is_auto { Strategy::Auto } else { Strategy::UserPartitionKey }),
            Setting::RetentionHours(retention_of(summary)),
            Setting::LocalRetention(storage.tier.as_ref().and_then(|tier| tier.local_retention)),
            Setting::MaxRecordBytes(summary.max_record_bytes),
            Setting::Limits(if is_custom { limits } else { StreamLimits { mode: limits.mode, ..Default::default() } }),
            Setting::Cap(storage.cap),
            Setting::Encryption(summary.encryption_key_id.clone()),
            Setting::Protected(storage.is_protected),
        ]
    }

    pub async fn tags_of(client: &Client, stream: &str) -> anyhow::Result<Setting> {
        let request = ListTagsForResourceRequest { resource: resource(stream) };
        let listed =
            client.call(request, |c, it| async move { c.resources().list_tags_for_resource(it).await }).await?;
        Ok(Setting::Tags(listed.tags.into_iter().map(|tag| (tag.key, tag.value)).collect()))
    }

    pub async fn policy_of(client: &Client, stream: &str) -> anyhow::Result<Setting> {
        let request = GetResourcePolicyRequest { resource: resource(stream) };
        let found = client.call(request, |c, it| async move { c.resources().get_resource_policy(it).await }).await?;
        Ok(Setting::Policy(if found.policy == "{}" { String::new() } else { found.policy }))
    }

    /// Its key in a file.
    pub fn key(&self) -> &'static str {
        match self {
            Setting::Mode(_) => "mode",
            Setting::Shards(_) => "shards",
            Setting::Distribution(_) => "distribution",
            Setting::RetentionHours(_) => "retention",
            Setting::LocalRetention(_) => "local_retention",
            Setting::MaxRecordBytes(_) => "max_record_size",
            Setting::Limits(_) => "limits",
            Setting::Cap(_) => "cap",
            Setting::Encryption(_) => "encryption",
            Setting::Protected(_) => "protected",
            Setting::Tags(_) => "tags",
            Setting::Policy(_) => "policy",
        }
    }

    /// Its value in a file.
    pub fn value(&self) -> toml::Value {
        let size = |bytes| toml::Value::from(super::limits::size(bytes).replace(' ', ""));
        match self {
            Setting::Mode(mode) => name_of(mode).into(),
            Setting::Shards(count) => (*count).into(),
            Setting::Distribution(strategy) => name_of(strategy).into(),
            Setting::RetentionHours(hours) => span(hours * super::HOUR_SECONDS).into(),
            Setting::LocalRetention(local) => local.map_or("off".to_owned(), |local| span(local.as_secs())).into(),
            Setting::MaxRecordBytes(bytes) => size(*bytes),
            Setting::Limits(limits) if limits.mode() == LimitsMode::Custom => {
                let rate = |(key, rate): (&str, u64)| {
                    let count = || i64::try_from(rate).map_or_else(|_| rate.to_string().into(), toml::Value::from);
                    (key.to_owned(), if key.ends_with("bytes") { size(rate) } else { count() })
                };
                let rates = Setting::rates(&mut limits.clone()).map(|rate| *rate);
                toml::Table::from_iter(RATE_KEYS.into_iter().zip(rates).map(rate)).into()
            }
            Setting::Limits(limits) if limits.mode() == LimitsMode::Off => "off".into(),
            Setting::Limits(_) | Setting::Cap(StreamCap::Default) => "default".into(),
            Setting::Cap(StreamCap::Off) => "off".into(),
            Setting::Cap(StreamCap::Custom { bytes }) => size(bytes.get()),
            Setting::Encryption(key) => key.as_deref().map_or(false.into(), Into::into),
            Setting::Protected(is_protected) => (*is_protected).into(),
            Setting::Tags(tags) => tags.clone().into(),
            Setting::Policy(text) => text.as_str().into(),
        }
    }

    pub fn rates(limits: &mut StreamLimits) -> [&mut u64; 5] {
        [
            &mut limits.write_bytes_per_second,
            &mut limits.write_records_per_second,
            &mut limits.read_bytes_per_second,
            &mut limits.read_calls_per_second,
            &mut limits.consumer_read_bytes_per_second,
        ]
    }

    /// Changes the setting from `current`, and waits until that is done, if the caller may describe the stream.
    pub async fn set(&self, client: &Client, name: &str, current: Option<&Setting>) -> anyhow::Result<()> {
        let is_in_use = |error: &anyhow::Error| {
            error.downcast_ref::<anabranch_client::Error>().is_some_and(|error| error.kind() == ErrorKind::InUse)
        };
        let mut sent = self.send(client, name, current).await;
        for _ in 0..RESHARDS_AWAITED_MAX {
            if !sent.as_ref().is_err_and(is_in_use) {
                break;
            }
            if_allowed(wait_until_active(client, name).await)?;
            sent = self.send(client, name, current).await;
        }
        sent?;
        if_allowed(wait_until_active(client, name).await)?;
        Ok(())
    }

    async fn send(&self, client: &Client, name: &str, current: Option<&Setting>) -> anyhow::Result<()> {
        let stream = stream_ref(name);
        match self {
            Setting::Mode(mode) => {
                let mode = StreamMode::from(*mode).into();
                let request = UpdateStreamModeRequest { stream, mode, warm_throughput_mibps: None };
                client.call(request, |c, it| async move { c.streams().update_stream_mode(it).await }).await?;
            }
            Setting::Shards(target) => scale_in_steps(client, name, *target).await?,
            Setting::Distribution(strategy) => super::distribution::set(client, name, *strategy).await?,
            Setting::RetentionHours(hours) => {
                // If another client has made it longer since, the server rejects an increase that would remove records.
                let from = if let Some(Setting::RetentionHours(from)) = current { *from } else { 0 };
                set_retention(client, name, from, *hours).await?;
            }
            Setting::LocalRetention(local) => client.update_local_retention(name, *local).await?,
            Setting::MaxRecordBytes(bytes) => {
                let request = UpdateMaxRecordSizeRequest { stream, max_record_bytes: *bytes };
                client.call(request, |c, it| async move { c.streams().update_max_record_size(it).await }).await?;
            }
            Setting::Limits(limits) => {
                let request = UpdateStreamLimitsRequest { stream, limits: Some(*limits) };
                client.call_once(request, |c, it| async move { c.streams().update_stream_limits(it).await }).await?;
            }
            Setting::Cap(cap) => client.update_stream_cap(name, *cap).await?,
            Setting::Encryption(Some(key)) => {
                let request = StartStreamEncryptionRequest { stream, key_id: key.clone() };
                client.call_once(request, |c, it| async move { c.streams().start_stream_encryption(it).await }).await?;
            }
            Setting::Encryption(None) => {
                let Some(key_id) = super::describe_latest(client, name).await?.encryption_key_id else { return Ok(()) };
                let request = StopStreamEncryptionRequest { stream, key_id };
                client.call_once(request, |c, it| async move { c.streams().stop_stream_encryption(it).await }).await?;
            }
            Setting::Protected(is_protected) => client.update_stream_protection(name, *is_protected).await?,
            Setting::Tags(tags) => set_tags(client, name, tags, current).await?,
            Setting::Policy(text) => set_policy(client, name, text).await?,
        }
        Ok(())
    }
}

pub(super) fn mode_of(summary: &DescribeStreamSummaryResponse) -> Mode {
    if summary.mode() == StreamMode::OnDemand { Mode::OnDemand } else { Mode::Provisioned }
}

/// The value as it is typed.
pub(super) fn name_of(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// In the largest unit that divides it.
pub(super) fn span(seconds: u64) -> String {
    let units = [("d", 86_400), ("h", 3_600), ("m", 60)];
    let (name, unit) = units.into_iter().find(|(_, unit)| seconds.is_multiple_of(*unit)).unwrap_or(("s", 1));
    format!("{}{name}", seconds / unit)
}

fn resource(stream: &str) -> Option<ResourceRef> {
    Some(ResourceRef { by: Some(resource_ref::By::StreamName(stream.to_owned())) })
}

/// UpdateShardCount may only double or halve.
async fn scale_in_steps(client: &Client, name: &str, target: u32) -> anyhow::Result<()> {
    let mut current = wait_until_active(client, name).await?.open_shard_count;
    while current != target {
        let step = target.clamp(current.div_ceil(2), current.saturating_mul(2));
        let request = UpdateShardCountRequest { stream: stream_ref(name), target_shard_count: step };
        client.call_once(request, |c, it| async move { c.streams().update_shard_count(it).await }).await?;
        current = wait_until_active(client, name).await?.open_shard_count;
        anyhow::ensure!(
            current == step,
            "it has {current} shards, not {step}: the scaling was cancelled, or another reshard followed"
        );
    }
    Ok(())
}

async fn set_tags(
    client: &Client,
    name: &str,
    tags: &BTreeMap<String, String>,
    current: Option<&Setting>,
) -> anyhow::Result<()> {
    // First, because a stream has at most 50 tags.
    if let Some(Setting::Tags(current)) = current {
        let tag_keys: Vec<_> = current.keys().filter(|key| !tags.contains_key(*key)).cloned().collect();
        if !tag_keys.is_empty() {
            let request = UntagResourceRequest { resource: resource(name), tag_keys };
            client.call(request, |c, it| async move { c.resources().untag_resource(it).await }).await?;
        }
    }
    if !tags.is_empty() {
        let request = TagResourceRequest { resource: resource(name), tags: tag_list(tags) };
        client.call(request, |c, it| async move { c.resources().tag_resource(it).await }).await?;
    }
    Ok(())
}

pub(crate) fn tag_list(tags: &BTreeMap<String, String>) -> Vec<Tag> {
    tags.iter().map(|(key, value)| Tag { key: key.clone(), value: value.clone() }).collect()
}

async fn set_policy(client: &Client, name: &str, text: &str) -> anyhow::Result<()> {
    if text.is_empty() {
        let request = DeleteResourcePolicyRequest { resource: resource(name) };
        client.call_once(request, |c, it| async move { c.resources().delete_resource_policy(it).await }).await?;
    } else {
        let request = PutResourcePolicyRequest { resource: resource(name), policy: text.to_owned() };
        client.call(request, |c, it| async move { c.resources().put_resource_policy(it).await }).await?;
    }
    Ok(())
}
