//! ListQueues and ListChannels.

use super::members::Members;
use crate::kinesis::Call;
use crate::kinesis::consumers::required_stream;
use crate::kinesis::input::count;
use crate::model::Fields;
use anabranch_service::{ApiError, AttachmentPage, ListAttachments, StreamFilter};
use anabranch_types::AttachmentKind;
use bytes::Bytes;

pub(crate) async fn list_queues(call: Call<'_>, fields: Fields) -> Result<Bytes, ApiError> {
    let page = call.service.list_queues(call.context, read(fields)?).await?;
    Ok(call.encode(&summaries("QueueSummaries", page)))
}

pub(crate) async fn list_channels(call: Call<'_>, fields: Fields) -> Result<Bytes, ApiError> {
    let page = call.service.list_channels(call.context, read(fields)?).await?;
    Ok(call.encode(&summaries("ChannelSummaries", page)))
}

fn read(mut fields: Fields) -> Result<ListAttachments, ApiError> {
    let mut streams = Vec::new();
    for mut entry in fields.structures("StreamFilter").unwrap_or_default() {
        let stream = required_stream(&mut entry)?;
        streams.push(StreamFilter { stream, created: entry.timestamp("StreamCreationTimestamp") });
    }
    Ok(ListAttachments { streams, next_token: fields.text("NextToken"), max_results: count(&mut fields, "MaxResults") })
}

fn summaries(name: &str, page: AttachmentPage) -> Members {
    let summaries = page.attachments.iter().map(|attached| {
        Members::identity(attached, "ACTIVE")
            .value("ChannelDestinationType", (attached.arn.kind == AttachmentKind::Channel).then_some("S3"))
            .list("Streams", vec![Members::stream(attached)])
    });
    Members::default().list(name, summaries.collect()).value("NextToken", page.next_token)
}
