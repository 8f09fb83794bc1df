//! Lists and describes queues and channels, with the numbers that the Kinesis API lacks.

use crate::service::ConsoleBackend;
use anabranch_service::{
    ApiError, Attached, CountQueueRecords, DescribeChannel, DescribeQueue, ListAttachments, RequestContext, messages,
};
use anabranch_types::{AttachmentArn, AttachmentId, AttachmentKind, ChannelCompression, RecordFormat};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Queues or channels that one list describes at the same time.
const CONCURRENT_DESCRIPTIONS: usize = 16;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct List {
    #[serde(default)]
    with_details: bool,
}

#[derive(Deserialize)]
pub(crate) struct OfId {
    id: String,
}

impl OfId {
    fn arn(&self, context: &RequestContext, kind: AttachmentKind) -> Result<AttachmentArn, ApiError> {
        let id = AttachmentId::parse(&self.id).ok_or_else(|| messages::attachment_not_found(kind, "with this id"))?;
        Ok(AttachmentArn { region: context.region.clone(), account: context.account, kind, id })
    }
}

#[derive(Serialize)]
pub(crate) struct AttachmentOut {
    id: String,
    arn: String,
    name: String,
    stream: String,
    created: u64,
    #[serde(flatten)]
    details: Value,
}

fn out<S>(one: &Attached<S>, details: Value) -> AttachmentOut {
    AttachmentOut {
        id: one.arn.id.to_string(),
        arn: one.arn.to_string(),
        name: one.name.to_string(),
        stream: one.stream.name.to_string(),
        created: one.created.as_millis(),
        details,
    }
}

pub(crate) async fn list(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    kind: AttachmentKind,
    List { with_details }: List,
) -> Result<Vec<AttachmentOut>, ApiError> {
    let mut all = Vec::new();
    let mut next_token = None;
    loop {
        let request = ListAttachments { next_token, ..ListAttachments::default() };
        let page = match kind {
            AttachmentKind::Queue => backend.list_queues(context, request).await?,
            AttachmentKind::Channel => backend.channels(context, request).await?,
        };
        all.extend(page.attachments.iter().map(|one| out(one, json!({}))));
        next_token = page.next_token;
        if next_token.is_none() {
            break;
        }
    }
    if with_details {
        for some in all.chunks_mut(CONCURRENT_DESCRIPTIONS) {
            let calls: Vec<_> = some.iter_mut().map(|one| add_details(backend, context, kind, one)).collect();
            futures::future::join_all(calls).await;
        }
    }
    Ok(all)
}

/// A failure leaves `one` as it is. Its own page shows the error.
async fn add_details(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    kind: AttachmentKind,
    one: &mut AttachmentOut,
) {
    let request = OfId { id: one.id.clone() };
    let described = match kind {
        AttachmentKind::Queue => queue(backend, context, request).await,
        AttachmentKind::Channel => channel(backend, context, request).await,
    };
    if let Ok(described) = described {
        *one = described;
    }
}

/// The settings are returned even if the records cannot be counted.
pub(crate) async fn queue(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: OfId,
) -> Result<AttachmentOut, ApiError> {
    let arn = request.arn(context, AttachmentKind::Queue)?;
    let queue = backend.describe_queue(context, DescribeQueue { queue: arn.clone() }).await?;
    let counted = backend.count_queue_records(context, CountQueueRecords { queue: arn }).await;
    let problem = counted.as_ref().err().map(|error| format!("The records cannot be counted. {}", error.message));
    let counts = counted.ok().map(|counts| {
        json!({
            "visible": counts.visible,
            "hasMoreVisible": counts.has_more_visible,
            "inFlight": counts.in_flight,
            "deadLetters": counts.dead_letters,
            "oldest": counts.oldest_arrival.map(|time| time.as_millis()),
        })
    });
    let details = json!({
        "start": queue.settings.start.as_millis(),
        "visibilitySeconds": queue.settings.visibility_timeout.as_secs(),
        "maxReceiveCount": queue.settings.max_receive_count,
        "counts": counts,
        "problem": problem,
    });
    Ok(out(&queue, details))
}

pub(crate) async fn channel(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: OfId,
) -> Result<AttachmentOut, ApiError> {
    let channel = request.arn(context, AttachmentKind::Channel)?;
    let described = backend.channel(context, DescribeChannel { channel }).await?;
    let counts = described.delivery.as_ref().map(|delivery| {
        json!({
            "lagMillis": delivery.lag.as_millis() as u64,
            "records": delivery.delivered_records,
            "bytes": delivery.delivered_bytes,
            "objects": delivery.delivered_objects,
            "deadLetters": delivery.dead_letter_records,
            "expiredUntil": delivery.expired.map(|(_, until)| until.as_millis()),
            "isFailing": delivery.failure.is_some(),
        })
    });
    let settings = &described.channel.settings;
    let format = match settings.format {
        RecordFormat::ByteArray => "Bytes",
        RecordFormat::String => "Text",
        RecordFormat::Json => "JSON",
    };
    let compression = match settings.compression {
        ChannelCompression::None => "None",
        ChannelCompression::Gzip => "gzip",
        ChannelCompression::Zstd => "Zstandard",
    };
    let details = json!({
        "bucket": settings.bucket.name,
        "keyTemplate": settings.key_template,
        "format": format,
        "compression": compression,
        "storageClass": settings.storage_class.as_str(),
        "freshnessSeconds": settings.freshness.as_secs(),
        "deadLetterUrl": format!("s3://{}/{}", settings.dead_letter_bucket.name, settings.dead_letter_prefix),
        "counts": counts,
        "problem": described.status_reason,
    });
    Ok(out(&described.channel, details))
}
