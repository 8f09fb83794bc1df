//! DescribeStreamSummary.

use crate::gateway::Gateway;
use crate::{convert, resolve};
use anabranch_service::{ApiError, DescribeStreamSummary, RequestContext, StreamDescriptionSummary};
use anabranch_types::AttachmentKind;

pub(crate) async fn describe_stream_summary(
    gateway: &Gateway,
    context: &RequestContext,
    request: DescribeStreamSummary,
) -> Result<StreamDescriptionSummary, ApiError> {
    let map = resolve::stream(gateway, context, &request.stream).await?;
    let max_record_kib = map.stream.max_record_bytes / 1024;

    Ok(StreamDescriptionSummary {
        uid: map.stream.uid,
        arn: convert::arn(context, &map),
        status: convert::status(map.stream.status),
        retention: map.stream.retention,
        created: map.stream.created,
        mode: map.mode(),
        shard_metrics: map.shard_metrics(),
        encryption_key: map.active_key().map(|sealing| sealing.master.clone()),
        open_shard_count: map.open_count(),
        consumer_count: map.consumer_count(),
        queue_count: map.attachment_count(AttachmentKind::Queue),
        channel_count: map.attachment_count(AttachmentKind::Channel),
        max_record_kib: u32::try_from(max_record_kib).expect("a record has at most 10 MiB"),
        warm_throughput: Some(map.warm_throughput_mibps())
            .filter(|warm| *warm > 0)
            .map(|warm| convert::warm_throughput(warm, &map)),
        limits: map.stream.limits,
        distribution: map.distribution().strategy,
    })
}
