//! The operations on streams and their shards.

mod create_stream;
mod describe_stream;
mod describe_stream_summary;
mod list_shards;
mod list_streams;
mod settings;
mod update_shard_count;

pub(super) use create_stream::create_stream;
pub(super) use describe_stream::describe_stream;
pub(super) use describe_stream_summary::describe_stream_summary;
pub(super) use list_shards::list_shards;
pub(super) use list_streams::list_streams;
pub(super) use settings::*;
pub(super) use update_shard_count::update_shard_count;

use super::Call;
use super::input::stream;
use crate::model::Fields;
use anabranch_service::{ApiError, DeleteStream, MergeShards, SplitShard};
use bytes::Bytes;

pub(super) async fn delete_stream(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let enforce_consumer_deletion = fields.boolean("EnforceConsumerDeletion").unwrap_or(false);
    let request = DeleteStream { stream: stream(&mut fields)?, enforce_consumer_deletion };
    call.service.delete_stream(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn split_shard(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = SplitShard {
        stream: stream(&mut fields)?,
        shard: fields.text("ShardToSplit").expect("the model requires it"),
        at: fields.text("NewStartingHashKey").expect("the model requires it"),
    };
    call.service.split_shard(call.context, request).await?;
    Ok(Bytes::new())
}

pub(super) async fn merge_shards(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let request = MergeShards {
        stream: stream(&mut fields)?,
        shard: fields.text("ShardToMerge").expect("the model requires it"),
        adjacent: fields.text("AdjacentShardToMerge").expect("the model requires it"),
    };
    call.service.merge_shards(call.context, request).await?;
    Ok(Bytes::new())
}
