//! CreateChannel, DescribeChannel, UpdateChannel and DeleteChannel.

use super::channel_input::{arn, read_create, read_update};
use super::members::Members;
use crate::kinesis::Call;
use crate::model::Fields;
use anabranch_service::{ApiError, Channel, DeleteChannel, DescribeChannel};
use anabranch_types::{ChannelCompression, RecordFormat, S3Bucket};
use bytes::Bytes;
use serde_json::json;

pub(crate) async fn create_channel(call: Call<'_>, fields: Fields) -> Result<Bytes, ApiError> {
    let request = read_create(fields)?;
    Ok(encode(call, description(&call.service.create_channel(call.context, request).await?, "CREATING")))
}

pub(crate) async fn describe_channel(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let channel = arn(&mut fields)?;
    let found = call.service.describe_channel(call.context, DescribeChannel { channel }).await?;
    Ok(encode(call, description(&found.channel, "ACTIVE").value("ChannelStatusReason", found.status_reason)))
}

pub(crate) async fn update_channel(call: Call<'_>, fields: Fields) -> Result<Bytes, ApiError> {
    let request = read_update(fields)?;
    Ok(encode(call, description(&call.service.update_channel(call.context, request).await?, "UPDATING")))
}

pub(crate) async fn delete_channel(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let channel = arn(&mut fields)?;
    call.service.delete_channel(call.context, DeleteChannel { channel }).await.map(|()| Bytes::new())
}

fn encode(call: Call<'_>, description: Members) -> Bytes {
    call.encode(&Members::default().structure("ChannelDescription", description))
}

fn description(channel: &Channel, status: &str) -> Members {
    let settings = &channel.settings;
    let format = match settings.format {
        RecordFormat::ByteArray => "BYTE_ARRAY",
        RecordFormat::String => "STRING",
        RecordFormat::Json => "JSON",
    };
    let stream = Members::stream(channel).value("RecordConfiguration", json!({"RecordFormatType": format}));
    let encryption = settings.kms_key.as_ref().map(|key| json!({"EncryptionType": "KMS", "KeyId": key.as_str()}));
    let logs = Members::default()
        .value("Enabled", settings.logging.enabled)
        .value("LogGroupName", settings.logging.group.as_deref())
        .value("LogStreamName", settings.logging.stream.as_deref());
    Members::identity(channel, status)
        .value("ServiceExecutionRoleARN", settings.role_arn.as_str())
        .list("StreamConfigurationList", vec![stream])
        .structure("S3DestinationConfiguration", destination(channel))
        .value("EncryptionConfiguration", encryption)
        .structure("LoggingConfiguration", Members::default().structure("CloudWatchLogs", logs))
}

fn destination(channel: &Channel) -> Members {
    let settings = &channel.settings;
    let partition = channel.arn.region.partition();
    let bucket = |bucket: &S3Bucket| {
        Members::default()
            .value("BucketARN", format!("arn:{partition}:s3:::{}", bucket.name))
            .value("ExpectedBucketOwner", bucket.owner.to_string())
    };
    let compression = match settings.compression {
        ChannelCompression::None => "NONE",
        ChannelCompression::Gzip => "GZIP",
        ChannelCompression::Zstd => "ZSTD",
    };
    let storage = bucket(&settings.bucket)
        .value("OutputKeyTemplate", settings.key_template.as_str())
        .value("StorageClass", settings.storage_class.as_str())
        .value("CompressionType", compression);
    let dead_letters =
        bucket(&settings.dead_letter_bucket).value("ErrorOutputPrefix", settings.dead_letter_prefix.as_str());
    Members::default()
        .value("DataFreshnessInSeconds", settings.freshness.as_secs())
        .structure("StorageConfiguration", storage)
        .structure("DeadLetterQueueS3Configuration", dead_letters)
}
