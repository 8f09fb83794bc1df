//! `anabranch channel describe`.

use crate::args::Listing;
use crate::attachment::Identity;
use crate::output::{self, cell, counted, facts, lag, timestamp};
use anabranch_client::proto::{Channel, DescribeChannelRequest};
use anabranch_client::{Client, Error};
use indicatif::HumanBytes;
use serde::Serialize;
use std::time::{Duration, UNIX_EPOCH};

#[derive(Serialize)]
struct Description {
    #[serde(flatten)]
    identity: Identity,
    bucket: String,
    key_template: String,
    format: &'static str,
    compression: &'static str,
    storage_class: &'static str,
    freshness_seconds: u32,
    dead_letter_bucket: String,
    dead_letter_prefix: String,
    kms_key_id: Option<String>,
    status_reason: Option<String>,
    delivery: Option<Delivery>,
}

#[derive(Serialize)]
struct Delivery {
    lag_millis: u64,
    records: u64,
    bytes: u64,
    objects: u64,
    dead_letters: u64,
    expired_records: u64,
    expired_from: Option<String>,
    expired_until: Option<String>,
    failure: Option<String>,
}

pub(super) async fn get(client: &Client, arn: &str) -> Result<Channel, Error> {
    let request = DescribeChannelRequest { channel_arn: arn.to_owned() };
    let described = client.call(request, |c, it| async move { c.channels().describe_channel(it).await }).await?;
    Ok(described.channel.unwrap_or_default())
}

pub(super) async fn run(client: &Client, arn: &str, listing: Listing) -> anyhow::Result<()> {
    let channel = get(client, arn).await?;
    let identity = Identity::of_channel(&channel);
    let settings = channel.settings.unwrap_or_default();
    let time = |millis: u64| timestamp(UNIX_EPOCH + Duration::from_millis(millis));
    let if_any = |text: String| (!text.is_empty()).then_some(text);
    let description = Description {
        identity,
        key_template: settings.key_template().to_owned(),
        format: settings.format().as_str_name().trim_start_matches("RECORD_FORMAT_"),
        compression: settings.compression().as_str_name().trim_start_matches("CHANNEL_COMPRESSION_"),
        storage_class: settings.storage_class().as_str_name().trim_start_matches("STORAGE_CLASS_"),
        freshness_seconds: settings.freshness_seconds(),
        dead_letter_bucket: settings.dead_letter_bucket.unwrap_or_default(),
        dead_letter_prefix: settings.dead_letter_prefix.unwrap_or_default(),
        kms_key_id: settings.kms_key_id,
        bucket: settings.bucket,
        status_reason: if_any(channel.status_reason),
        delivery: channel.delivery.map(|delivery| Delivery {
            lag_millis: delivery.lag_millis,
            records: delivery.delivered_records,
            bytes: delivery.delivered_bytes,
            objects: delivery.delivered_objects,
            dead_letters: delivery.dead_letter_records,
            expired_records: delivery.expired_records,
            expired_from: delivery.expired_from_millis.map(time),
            expired_until: delivery.expired_until_millis.map(time),
            failure: if_any(delivery.failure),
        }),
    };
    output::list(listing, &description, to_text)
}

fn to_text(channel: &Description) -> String {
    let delivery = channel.delivery.as_ref();
    let totals = |all: &Delivery| {
        format!("{} in {} ({})", counted(all.records, "record"), counted(all.objects, "object"), HumanBytes(all.bytes))
    };
    facts([
        ("name", channel.identity.name.clone()),
        ("arn", channel.identity.arn.clone()),
        ("stream", channel.identity.stream.clone()),
        ("created", cell(channel.identity.created.as_ref())),
        ("objects", format!("s3://{}/{}", channel.bucket, channel.key_template)),
        ("dead letters to", format!("s3://{}/{}", channel.dead_letter_bucket, channel.dead_letter_prefix)),
        ("format", channel.format.to_owned()),
        ("compression", channel.compression.to_owned()),
        ("storage class", channel.storage_class.to_owned()),
        ("kms key", cell(channel.kms_key_id.as_ref())),
        ("freshness", format!("{}s", channel.freshness_seconds)),
        ("lag", lag(delivery.map(|delivery| delivery.lag_millis))),
        ("delivered", cell(delivery.map(totals))),
        ("dead letters", cell(delivery.map(|delivery| delivery.dead_letters))),
        ("problems", channel.status_reason.clone().unwrap_or_else(|| "none".to_owned())),
    ])
}
