//! Channels. Their texts have the lengths and characters of AWS's API model.

use super::{consumer_name_in, stream_in, tags_in, time_out};
use crate::errors::CallError;
use anabranch_proto::v1 as proto;
use anabranch_service::{
    Attached, Channel, ChannelDescription, CreateChannel, RequestContext, default_channel_settings,
};
use anabranch_types::{ChannelCompression, ChannelSettings, KmsKeyId, RecordFormat, S3Bucket, StorageClass};
use std::time::Duration;

/// The values of each enumeration, in the order of their numbers from 1. The first is the default.
const FORMATS: [RecordFormat; 3] = [RecordFormat::ByteArray, RecordFormat::String, RecordFormat::Json];
const COMPRESSIONS: [ChannelCompression; 3] =
    [ChannelCompression::None, ChannelCompression::Gzip, ChannelCompression::Zstd];
const CLASSES: [StorageClass; 3] = [StorageClass::Standard, StorageClass::IntelligentTiering, StorageClass::GlacierIr];

pub(crate) fn create_in(
    request: proto::CreateChannelRequest,
    context: &RequestContext,
) -> Result<CreateChannel, CallError> {
    let name = consumer_name_in(&request.name, "name")?;
    let stream = stream_in(request.stream)?;
    let settings = settings_in(request.settings.unwrap_or_default(), context);
    let settings = settings.map_err(|error| error.within("settings"))?;
    Ok(CreateChannel { name, stream, settings, tags: tags_in(request.tags)? })
}

fn settings_in(given: proto::ChannelSettings, context: &RequestContext) -> Result<ChannelSettings, CallError> {
    let role_arn = role_in(given.role_arn, context)?;
    let default = default_channel_settings(role_arn, bucket_in(given.bucket, "bucket", context)?);
    let template = given.key_template.unwrap_or(default.key_template);
    let dead_letter_bucket = given.dead_letter_bucket.unwrap_or(default.dead_letter_bucket.name);
    let prefix = given.dead_letter_prefix.unwrap_or(default.dead_letter_prefix);
    let kms_key = given.kms_key_id.map(|id| KmsKeyId::new(&id)).transpose();
    Ok(ChannelSettings {
        format: enum_in(given.format, &FORMATS, "format")?,
        freshness: freshness_in(given.freshness_seconds).unwrap_or(default.freshness),
        key_template: text_in(template, "key_template", 1_024, "!-_.*'()/=:{}")?,
        storage_class: enum_in(given.storage_class, &CLASSES, "storage_class")?,
        compression: enum_in(given.compression, &COMPRESSIONS, "compression")?,
        dead_letter_bucket: bucket_in(dead_letter_bucket, "dead_letter_bucket", context)?,
        dead_letter_prefix: text_in(prefix, "dead_letter_prefix", 512, "!-_.*'()/")?,
        kms_key: kms_key.map_err(|_| CallError::field("kms_key_id", "must have 1 to 2,048 characters"))?,
        ..default
    })
}

pub(crate) fn freshness_in(seconds: Option<u32>) -> Option<Duration> {
    seconds.map(|seconds| Duration::from_secs(seconds.into()))
}

fn role_in(arn: Option<String>, context: &RequestContext) -> Result<String, CallError> {
    let default = || format!("arn:{}:iam::{}:role/anabranch-channel", context.region.partition(), context.account);
    let arn = text_in(arn.unwrap_or_else(default), "role_arn", 512, ":+=,.@-_/")?;
    let parts: Vec<&str> = arn.split(':').collect();
    let is_role = matches!(parts[..], ["arn", _, "iam", "", _, role] if role.starts_with("role/"));
    if is_role { Ok(arn) } else { Err(CallError::field("role_arn", "must be arn:aws:iam::ACCOUNT:role/NAME")) }
}

fn bucket_in(name: String, field: &str, context: &RequestContext) -> Result<S3Bucket, CallError> {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
    if !(3..=63).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return Err(CallError::field(field, "must have 3 to 63 of the characters a-z, 0-9, '.', '_' and '-'"));
    }
    Ok(S3Bucket { name, owner: context.account })
}

fn text_in(text: String, field: &str, length_max: usize, marks: &str) -> Result<String, CallError> {
    if (1..=length_max).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || marks.contains(c)) {
        return Ok(text);
    }
    Err(CallError::field(field, &format!("must have 1 to {length_max} letters, digits and characters of {marks}")))
}

fn enum_in<T: Copy>(number: i32, values: &[T], field: &str) -> Result<T, CallError> {
    let value = usize::try_from(number).ok().and_then(|number| values.get(number.saturating_sub(1)));
    value.copied().ok_or_else(|| CallError::field(field, "must be a value of its enumeration"))
}

fn enum_out<T: PartialEq>(value: T, values: &[T]) -> i32 {
    values.iter().zip(1..).find(|(known, _)| **known == value).map_or(0, |(_, number)| number)
}

pub(crate) fn summary_out<S>(channel: &Attached<S>) -> proto::Channel {
    proto::Channel {
        name: channel.name.to_string(),
        arn: channel.arn.to_string(),
        created: time_out(channel.created),
        stream_arn: channel.stream.to_string(),
        ..proto::Channel::default()
    }
}

pub(crate) fn channel_out(channel: &Channel) -> proto::Channel {
    let settings = channel.settings.clone();
    let settings = Some(proto::ChannelSettings {
        bucket: settings.bucket.name,
        format: enum_out(settings.format, &FORMATS),
        compression: enum_out(settings.compression, &COMPRESSIONS),
        freshness_seconds: settings.freshness.as_secs().try_into().ok(),
        key_template: Some(settings.key_template),
        storage_class: enum_out(settings.storage_class, &CLASSES),
        dead_letter_bucket: Some(settings.dead_letter_bucket.name),
        dead_letter_prefix: Some(settings.dead_letter_prefix),
        kms_key_id: settings.kms_key.map(|key| key.to_string()),
        role_arn: Some(settings.role_arn),
    });
    proto::Channel { settings, ..summary_out(channel) }
}

pub(crate) fn description_out(found: ChannelDescription) -> proto::Channel {
    let delivery = found.delivery.map(|delivery| proto::ChannelDelivery {
        lag_millis: delivery.lag.as_millis().try_into().unwrap_or(u64::MAX),
        delivered_records: delivery.delivered_records,
        delivered_bytes: delivery.delivered_bytes,
        delivered_objects: delivery.delivered_objects,
        dead_letter_records: delivery.dead_letter_records,
        expired_records: delivery.expired_records,
        expired_from_millis: delivery.expired.map(|(from, _)| from.as_millis()),
        expired_until_millis: delivery.expired.map(|(_, until)| until.as_millis()),
        failure: delivery.failure.unwrap_or_default(),
    });
    proto::Channel { delivery, status_reason: found.status_reason.unwrap_or_default(), ..channel_out(&found.channel) }
}
