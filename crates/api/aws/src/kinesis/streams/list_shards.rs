//! ListShards.

use crate::encoding::Encoding;
use crate::kinesis::Call;
use crate::kinesis::input::{optional_stream, page_size, shard_of, stream_arn, stream_name};
use crate::kinesis::output;
use crate::kinesis::shard::WireShard;
use crate::model::Fields;
use anabranch_service::{
    ApiError, ErrorCode, ListShards, ListShardsOutput, RequestContext, ShardFilter, ShardPage, StreamSelector, messages,
};
use anabranch_types::{AccountId, limits};
use bytes::Bytes;
use serde::Serialize;

/// Members that a page token replaces. The stream's name and ARN may accompany a token, because paginators and
/// producers always send them. The backend compares them with the token.
const DECIDED_BY_TOKEN: [&str; 3] = ["StreamCreationTimestamp", "ExclusiveStartShardId", "ShardFilter"];

/// The message for a time filter without a timestamp. Source: a recorded AWS response.
const TIMESTAMP_MISSING: &str =
    "Timestamp must be provided when the ShardFilter Type is AT_TIMESTAMP or FROM_TIMESTAMP.";

pub(crate) async fn list_shards(call: Call<'_>, fields: Fields) -> Result<Bytes, ApiError> {
    let page = call.service.list_shards(call.context, read(call.context, fields)?).await?;
    Ok(encode(page, call.encoding))
}

fn read(context: &RequestContext, mut fields: Fields) -> Result<ListShards, ApiError> {
    let max_results = page_size(&mut fields, "MaxResults", limits::LIST_SHARDS_DEFAULT);
    let page = match fields.text("NextToken") {
        Some(token) => {
            if let Some(member) = DECIDED_BY_TOKEN.into_iter().find(|member| fields.get(member).is_some()) {
                return Err(messages::token_together_with(member));
            }
            let named = fields.text("StreamName").map(|name| stream_name(&name));
            ShardPage::Next { token, stream_name: named, stream_arn: stream_arn(&mut fields)? }
        }
        None => {
            let stream = optional_stream(&mut fields)?.ok_or_else(messages::neither_token_nor_stream)?;
            first_page(&mut fields, stream, context.account)?
        }
    };
    Ok(ListShards { page, max_results })
}

fn first_page(fields: &mut Fields, stream: StreamSelector, account: AccountId) -> Result<ShardPage, ApiError> {
    let after = shard_of(fields, "ExclusiveStartShardId", &stream, account)?;
    let created = fields.timestamp("StreamCreationTimestamp");
    let filter = match fields.fields("ShardFilter") {
        Some(_) if after.is_some() => {
            return Err(messages::contradiction("ExclusiveStartShardId and ShardFilter cannot be provided together."));
        }
        Some(mut filter) => shard_filter(&mut filter, &stream, account)?,
        None => ShardFilter::FromTrimHorizon,
    };
    Ok(ShardPage::First { stream, after, filter, created })
}

fn shard_filter(fields: &mut Fields, stream: &StreamSelector, account: AccountId) -> Result<ShardFilter, ApiError> {
    let kind = fields.text("Type").expect("the model requires it");
    let shard = shard_of(fields, "ShardId", stream, account)?;
    let timestamp = fields.timestamp("Timestamp");
    if shard.is_some() != (kind == "AFTER_SHARD_ID") {
        return Err(messages::contradiction("ShardFilter: ShardId goes with Type AFTER_SHARD_ID, and only with it."));
    }
    if timestamp.is_none() && kind.ends_with("_TIMESTAMP") {
        return Err(ApiError::new(ErrorCode::InvalidArgument, TIMESTAMP_MISSING));
    }
    if timestamp.is_some() && !kind.ends_with("_TIMESTAMP") {
        return Err(messages::contradiction(
            "ShardFilter: Timestamp goes with Type AT_TIMESTAMP or FROM_TIMESTAMP, and only with them.",
        ));
    }
    Ok(match (kind.as_str(), shard, timestamp) {
        ("AFTER_SHARD_ID", Some(shard), _) => ShardFilter::AfterShardId(shard),
        ("AT_TIMESTAMP", _, Some(timestamp)) => ShardFilter::AtTimestamp(timestamp),
        ("FROM_TIMESTAMP", _, Some(timestamp)) => ShardFilter::FromTimestamp(timestamp),
        ("AT_TRIM_HORIZON", ..) => ShardFilter::AtTrimHorizon,
        ("FROM_TRIM_HORIZON", ..) => ShardFilter::FromTrimHorizon,
        ("AT_LATEST", ..) => ShardFilter::AtLatest,
        (other, ..) => unreachable!("the model has no shard filter {other}"),
    })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    shards: Vec<WireShard>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

fn encode(page: ListShardsOutput, encoding: Encoding) -> Bytes {
    let shards = page.shards.into_iter().map(WireShard::from).collect();
    output::encode(encoding, &Output { shards, next_token: page.next_token })
}
