//! Measures all channels, and removes the progress of deleted channels and expired shards. It runs on the leader of the
//! coordination group, so that one node reports each channel.

use crate::limits::MONITOR_INTERVAL;
use crate::{Delivery, channels, shard_io};
use anabranch_channel::{ChannelKey, Command, Cursor, Progress, Totals, utc};
use anabranch_gateway::ChannelHandle;
use anabranch_metric_store::KinesisMetric;
use anabranch_service::{ApiError, ChannelDelivery};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

type Value = fn(&ChannelDelivery) -> u64;

#[rustfmt::skip]
const METRICS: [(&str, &str, Value); 7] = [
    ("anabranch_channel_lag_seconds", "Age of the oldest undelivered record.", |own| own.lag.as_secs()),
    ("anabranch_channel_failing", "Whether delivery fails now.", |own| own.failure.is_some().into()),
    ("anabranch_channel_records_total", "Delivered records.", |own| own.delivered_records),
    ("anabranch_channel_bytes_total", "Size of their objects.", |own| own.delivered_bytes),
    ("anabranch_channel_dead_letters_total", "Records of the wrong format, and misrouted parts of aggregates.", |own| own.dead_letter_records),
    ("anabranch_channel_expired_records_total", "Lower bound of the records that expired undelivered.", |own| own.expired_records),
    ("anabranch_channel_expired_until_timestamp_seconds", "End of the period in which those arrived, or 0.", |own| own.expired.map_or(0, |(_, until)| until.as_secs())),
];

/// `metrics` is replaced whole, so the series of a deleted channel disappear.
pub(crate) async fn run(delivery: Arc<Delivery>, metrics: Arc<Mutex<String>>) {
    // Once it is known that no progress is stored, a cluster without channels sends no more queries.
    let mut is_clean = false;
    let mut expiring = BTreeSet::new();
    loop {
        delivery.env.sleep(MONITOR_INTERVAL).await;
        let is_leader = {
            let view = delivery.gateway.view().load();
            is_clean &= channels(&view.map).is_empty() && view.map.pending_restore().is_none();
            view.map.coordination_group().is_some_and(&delivery.leads)
        };
        let mut text = String::new();
        if is_leader && !is_clean {
            is_clean = remove_deleted(&delivery).await == Ok(0);
            text = render(&measure(&delivery, &mut expiring).await);
        }
        *metrics.lock() = text;
    }
}

/// Returns how many channels had progress.
async fn remove_deleted(delivery: &Delivery) -> Result<usize, ApiError> {
    let gateway = &delivery.gateway;
    // In this order, the map has every channel that was created or restored before its progress was listed.
    let keys = gateway.channels_with_progress().await?;
    let map = gateway.newest_map().await?;
    for key in &keys {
        if gateway.channel(&map, *key).is_none() && map.pending_restore().is_none() {
            gateway.change_progress(*key, Command::Delete).await?;
        }
    }
    Ok(keys.len())
}

/// `expiring` has the channels whose current loss is logged.
async fn measure(delivery: &Delivery, expiring: &mut BTreeSet<ChannelKey>) -> Vec<(ChannelHandle, ChannelDelivery)> {
    let gateway = &delivery.gateway;
    let mut measured = Vec::new();
    let map = Arc::clone(&gateway.view().load().map);
    expiring.retain(|key| gateway.channel(&map, *key).is_some());
    for key in channels(&map) {
        let Ok(progress) = gateway.channel_progress(key).await else { break };
        // A shard has expired only if a map that is newer than its cursor lacks it.
        let newest = gateway.newest_map().await;
        let Some(channel) = gateway.channel(newest.as_ref().unwrap_or(&map), key) else { continue };
        if newest.is_ok() {
            add_missing(delivery, &channel, &progress).await;
            remove_expired(delivery, &channel, &progress).await;
        }
        let status = channel.status(&progress).await;
        // A step logs a loss only once delivery continues, which may never happen.
        if status.expired == progress.totals.expired {
            expiring.remove(&key);
        } else if let Some((from, _)) = status.expired
            && expiring.insert(key)
        {
            let name = &channel.definition.name;
            tracing::error!(channel = %name, from = utc(from), "records are expiring undelivered: repair the channel, or raise the retention");
        }
        channel.record(&[(KinesisMetric::DeliveryFreshness, status.lag.as_secs())]);
        measured.push((channel, status));
    }
    measured
}

/// Gives a cursor to each closed shard that no gateway has reached. It would otherwise expire without a report.
async fn add_missing(delivery: &Delivery, channel: &ChannelHandle, progress: &Progress) {
    for shard in channel.map.shards() {
        if shard.is_open() || progress.cursors.contains_key(&shard.epoch()) {
            continue;
        }
        let cursor = Some(Cursor { version: delivery.env.random.u64(), ..channel.first_cursor(shard) });
        let add = Command::Swap { shard: shard.epoch(), expected: None, cursor, added: Totals::default() };
        if delivery.gateway.change_progress(channel.key(), add).await != Ok(true) {
            return;
        }
    }
}

async fn remove_expired(delivery: &Delivery, channel: &ChannelHandle, progress: &Progress) {
    let horizon = delivery.env.now().minus(channel.map.stream.retention);
    for (&shard, cursor) in &progress.cursors {
        if channel.map.shard(shard.shard).is_some_and(|listed| listed.epoch() == shard) {
            continue;
        }
        let added = cursor.expiry(horizon);
        let remove = Command::Swap { shard, expected: Some(cursor.version), cursor: None, added };
        if delivery.gateway.change_progress(channel.key(), remove).await != Ok(true) {
            return;
        }
        shard_io::report(channel, shard.shard, added);
    }
}

fn render(measured: &[(ChannelHandle, ChannelDelivery)]) -> String {
    let mut text = String::new();
    for (name, help, value) in METRICS.into_iter().filter(|_| !measured.is_empty()) {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        text += &format!("# HELP {name} {help}\n# TYPE {name} {kind}\n");
        for (channel, status) in measured {
            // Neither name can contain a character that a label would have to escape.
            let stream = &channel.map.stream.name;
            let channel = &channel.definition.name;
            text += &format!("{name}{{stream=\"{stream}\",channel=\"{channel}\"}} {}\n", value(status));
        }
    }
    text
}
