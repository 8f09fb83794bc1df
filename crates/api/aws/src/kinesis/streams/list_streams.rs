//! ListStreams.

use crate::encoding::Encoding;
use crate::kinesis::Call;
use crate::kinesis::input::{page_size, stream_name};
use crate::kinesis::output::{self, StreamModeDetails};
use crate::model::Fields;
use anabranch_service::{ApiError, ListStreams, ListStreamsOutput, StreamSummary};
use anabranch_types::{StreamArn, StreamName, Timestamp, limits};
use bytes::Bytes;
use serde::Serialize;

pub(crate) async fn list_streams(call: Call<'_>, fields: Fields) -> Result<Bytes, ApiError> {
    let page = call.service.list_streams(call.context, read(fields)?).await?;
    Ok(encode(page, call.encoding))
}

fn read(mut fields: Fields) -> Result<ListStreams, ApiError> {
    Ok(ListStreams {
        limit: page_size(&mut fields, "Limit", limits::LIST_STREAMS_DEFAULT),
        after: fields.text("ExclusiveStartStreamName").map(|name| stream_name(&name)),
        next_token: fields.text("NextToken"),
    })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    stream_names: Vec<String>,
    has_more_streams: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
    stream_summaries: Vec<Summary>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Summary {
    #[serde(serialize_with = "output::text")]
    stream_name: StreamName,
    #[serde(rename = "StreamARN", serialize_with = "output::text")]
    stream_arn: StreamArn,
    stream_status: &'static str,
    stream_mode_details: StreamModeDetails,
    #[serde(serialize_with = "output::timestamp")]
    stream_creation_timestamp: Timestamp,
}

impl From<StreamSummary> for Summary {
    fn from(summary: StreamSummary) -> Self {
        Summary {
            stream_name: summary.arn.name.clone(),
            stream_arn: summary.arn,
            stream_status: summary.status.as_str(),
            stream_mode_details: summary.mode.into(),
            stream_creation_timestamp: summary.created,
        }
    }
}

fn encode(page: ListStreamsOutput, encoding: Encoding) -> Bytes {
    output::encode(
        encoding,
        &Output {
            stream_names: page.streams.iter().map(|summary| summary.arn.name.to_string()).collect(),
            has_more_streams: page.next_token.is_some(),
            next_token: page.next_token,
            stream_summaries: page.streams.into_iter().map(Summary::from).collect(),
        },
    )
}
