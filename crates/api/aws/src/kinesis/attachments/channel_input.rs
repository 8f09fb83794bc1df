//! Parses the requests about channels.

use super::{only_stream, structure, text};
use crate::kinesis::consumers::consumer_name;
use crate::kinesis::input::{kms_key, stream_arn};
use crate::kinesis::tags;
use crate::model::{self, Fields};
use anabranch_service::{
    ApiError, CreateChannel, StreamSelector, UpdateChannel, attachment_arn, default_channel_settings, messages,
};
use anabranch_types::{
    AccountId, AttachmentArn, AttachmentKind, ChannelCompression, ChannelLogging, ChannelSettings, RecordFormat,
    S3Bucket, StorageClass,
};
use std::time::Duration;

pub(super) fn arn(fields: &mut Fields) -> Result<AttachmentArn, ApiError> {
    attachment_arn(AttachmentKind::Channel, &text(fields, "ChannelARN"))
}

pub(super) fn read_create(mut fields: Fields) -> Result<CreateChannel, ApiError> {
    let mut entry = only_stream(&mut fields)?;
    let Some(s3) = fields.fields("S3DestinationConfiguration") else {
        return model::absent("s3DestinationConfiguration");
    };
    let settings = ChannelSettings {
        format: record_format(structure(&mut entry, "RecordConfiguration"))?,
        kms_key: fields.fields("EncryptionConfiguration").as_mut().map(kms_key).transpose()?,
        logging: logging(&mut fields).unwrap_or_default(),
        ..destination(text(&mut fields, "ServiceExecutionRoleARN"), s3)?
    };
    let name = consumer_name(&text(&mut fields, "ChannelName"));
    let stream = StreamSelector { name: None, arn: stream_arn(&mut entry)? };
    Ok(CreateChannel { name, stream, settings, tags: tags::read(&mut fields) })
}

pub(super) fn read_update(mut fields: Fields) -> Result<UpdateChannel, ApiError> {
    let freshness = fields.fields("S3DestinationConfiguration").as_mut().map_or(Ok(None), freshness)?;
    Ok(UpdateChannel { channel: arn(&mut fields)?, freshness, logging: logging(&mut fields) })
}

fn destination(role_arn: String, mut s3: Fields) -> Result<ChannelSettings, ApiError> {
    let mut storage = structure(&mut s3, "StorageConfiguration");
    let mut dead_letters = s3.fields("DeadLetterQueueS3Configuration");
    let prefix = dead_letters.as_mut().and_then(|fields| fields.text("ErrorOutputPrefix"));
    let default = default_channel_settings(role_arn, bucket(&mut storage));
    Ok(ChannelSettings {
        freshness: freshness(&mut s3)?.unwrap_or(default.freshness),
        key_template: storage.text("OutputKeyTemplate").unwrap_or(default.key_template),
        storage_class: match storage.text("StorageClass").as_deref() {
            Some("INTELLIGENT_TIERING") => StorageClass::IntelligentTiering,
            Some("GLACIER_IR") => StorageClass::GlacierIr,
            _ => StorageClass::Standard,
        },
        compression: match text(&mut storage, "CompressionType").as_str() {
            "GZIP" => ChannelCompression::Gzip,
            "ZSTD" => ChannelCompression::Zstd,
            _ => ChannelCompression::None,
        },
        dead_letter_bucket: dead_letters.as_mut().map_or(default.dead_letter_bucket, bucket),
        dead_letter_prefix: prefix.unwrap_or(default.dead_letter_prefix),
        ..default
    })
}

fn bucket(fields: &mut Fields) -> S3Bucket {
    let arn = text(fields, "BucketARN");
    let (_, name) = arn.rsplit_once(':').expect("the model's pattern has colons");
    let owner = AccountId::parse(&text(fields, "ExpectedBucketOwner")).expect("the model requires twelve digits");
    S3Bucket { name: name.to_owned(), owner }
}

/// The model has no bounds, and the backend checks them.
fn freshness(s3: &mut Fields) -> Result<Option<Duration>, ApiError> {
    let Some(seconds) = s3.integer("DataFreshnessInSeconds") else { return Ok(None) };
    Ok(Some(Duration::from_secs(u64::try_from(seconds).map_err(|_| messages::invalid_freshness(seconds))?)))
}

fn record_format(mut fields: Fields) -> Result<RecordFormat, ApiError> {
    match (text(&mut fields, "RecordFormatType").as_str(), fields.text("GSRSchemaARN")) {
        ("BYTE_ARRAY", None) => Ok(RecordFormat::ByteArray),
        ("STRING", None) => Ok(RecordFormat::String),
        ("JSON", None) => Ok(RecordFormat::Json),
        _ => Err(messages::not_supported(
            "GSR_JSON and GSRSchemaARN are not supported; use JSON, STRING or BYTE_ARRAY without a schema.",
        )),
    }
}

fn logging(fields: &mut Fields) -> Option<ChannelLogging> {
    let mut logs = fields.fields("LoggingConfiguration")?.fields("CloudWatchLogs")?;
    let enabled = logs.boolean("Enabled")?;
    Some(ChannelLogging { enabled, group: logs.text("LogGroupName"), stream: logs.text("LogStreamName") })
}
