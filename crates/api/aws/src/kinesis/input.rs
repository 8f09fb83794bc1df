//! Request parsing that several operations share.

use super::{Operation, unsupported};
use crate::encoding::Encoded;
use crate::model::{self, Fields, MODEL};
use anabranch_service::{ApiError, ResourceArn, StreamSelector, messages};
use anabranch_types::{KmsKeyId, RecordDistribution, ShardId, StreamArn, StreamMode, StreamName};

/// Parses a request and checks its types, then its constraints, as AWS does. Then rejects unsupported features.
pub(super) fn checked(operation: Operation, body: &Encoded) -> Result<Fields, ApiError> {
    let fields = model::read(MODEL.input(operation), body)?;
    model::check(&fields)?;
    unsupported::check(&fields)?;
    Ok(fields)
}

/// Takes `StreamName` and `StreamARN` of an operation that needs one of them.
pub(super) fn stream(fields: &mut Fields) -> Result<StreamSelector, ApiError> {
    match optional_stream(fields)? {
        Some(stream) => Ok(stream),
        None => model::absent("streamName"),
    }
}

/// Takes `StreamName` and `StreamARN`. Returns `None` if both are absent.
pub(super) fn optional_stream(fields: &mut Fields) -> Result<Option<StreamSelector>, ApiError> {
    let name = fields.text("StreamName").map(|name| stream_name(&name));
    let arn = stream_arn(fields)?;
    if let (Some(name), Some(arn)) = (&name, &arn)
        && *name != arn.name
    {
        return Err(messages::stream_name_and_arn_differ(name, arn));
    }
    let named = name.is_some() || arn.is_some();
    Ok(named.then_some(StreamSelector { name, arn }))
}

pub(super) fn stream_arn(fields: &mut Fields) -> Result<Option<StreamArn>, ApiError> {
    let parse = |arn: String| StreamArn::parse(&arn).map_err(|_| messages::invalid_stream_arn("StreamARN"));
    fields.text("StreamARN").map(parse).transpose()
}

/// Takes `ResourceARN`, which the model requires.
pub(super) fn resource(fields: &mut Fields) -> Result<ResourceArn, ApiError> {
    let arn = fields.text("ResourceARN").expect("the model requires it");
    ResourceArn::parse(&arn).map_err(|_| messages::invalid_resource_arn())
}

/// Converts a name that has passed the constraint check.
pub(super) fn stream_name(checked: &str) -> StreamName {
    StreamName::new(checked).expect("the model's constraints on names match the type's")
}

/// Takes a count such as `Limit`, which the constraint check has found to be at least 1.
pub(super) fn count(fields: &mut Fields, name: &str) -> Option<usize> {
    fields.integer(name).map(|count| usize::try_from(count).expect("the model's minimum is 1"))
}

/// Takes the size of a page. The model allows sizes above `size_max`, but AWS returns no more than that.
pub(super) fn page_size(fields: &mut Fields, name: &str, size_max: usize) -> Option<usize> {
    count(fields, name).map(|size| size.min(size_max))
}

/// Takes `RetentionPeriodHours`, which the model requires.
pub(super) fn hours(fields: &mut Fields) -> i64 {
    fields.integer("RetentionPeriodHours").expect("the model requires it")
}

/// Takes `StreamModeDetails`.
pub(super) fn stream_mode(fields: &mut Fields) -> Option<StreamMode> {
    let mode = fields.fields("StreamModeDetails")?.text("StreamMode").expect("the model requires it");
    Some(StreamMode::parse(&mode).expect("the model's modes match the type's"))
}

/// Takes `RecordDistributionStrategy`.
pub(super) fn distribution(fields: &mut Fields) -> RecordDistribution {
    let parse = |text: String| RecordDistribution::parse(&text).expect("the model's strategies match the type's");
    fields.text("RecordDistributionStrategy").map(parse).unwrap_or_default()
}

/// Takes `WarmThroughputMiBps`.
pub(super) fn warm_throughput(fields: &mut Fields) -> Option<u32> {
    let mibps = fields.integer("WarmThroughputMiBps")?;
    Some(u32::try_from(mibps).expect("the model's minimum is 0 and integers have 32 bits"))
}

/// Takes `MaxRecordSizeInKiB`.
pub(super) fn max_record_kib(fields: &mut Fields) -> Option<u32> {
    let kib = fields.integer("MaxRecordSizeInKiB")?;
    Some(u32::try_from(kib).expect("the model's bounds are 1,024 and 10,240"))
}

/// Takes `EncryptionType` and `KeyId`, which the model requires.
pub(super) fn kms_key(fields: &mut Fields) -> Result<KmsKeyId, ApiError> {
    if fields.text("EncryptionType").expect("the model requires it") != "KMS" {
        return Err(messages::encryption_type_not_kms());
    }
    let id = fields.text("KeyId").expect("the model requires it");
    Ok(KmsKeyId::new(&id).expect("the model's constraints on key ids match the type's"))
}

pub(super) fn name_of(stream: &StreamSelector) -> &StreamName {
    let name = stream.name.as_ref().or(stream.arn.as_ref().map(|arn| &arn.name));
    name.expect("a selector has a name or an arn")
}

/// Takes the shard `member` of a request about `stream`.
pub(super) fn shard_of(
    fields: &mut Fields,
    member: &str,
    stream: &StreamSelector,
    account: anabranch_types::AccountId,
) -> Result<Option<ShardId>, ApiError> {
    let parse =
        |shard: String| ShardId::parse(&shard).map_err(|_| messages::shard_not_found(&shard, name_of(stream), account));
    fields.text(member).map(parse).transpose()
}
