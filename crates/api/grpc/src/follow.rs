//! Follow: streams a shard's records as they are committed.

mod body;

pub(crate) use body::FollowBody;

use crate::call::Call;
use crate::errors::CallError;
use crate::follow::body::Message;
use crate::wire;
use anabranch_proto::v1::{FollowRequest, FollowResponse};
use anabranch_service::{ApiError, FollowPage, GetShardIterator, ReadRecords};
use anabranch_types::CHUNK_LIST_BYTES_MAX;
use futures::{Stream, TryStreamExt, stream};

/// The messages from the requested position to the end of the shard. `is_packed` says whether the client accepts chunks.
///
/// # Errors
/// Those of GetShardIterator, and invalid fields.
pub(crate) async fn begin(
    call: &Call,
    request: FollowRequest,
    is_packed: bool,
) -> Result<impl Stream<Item = Result<Message, CallError>> + use<>, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let start = wire::position_in(request.position)?;
    let context = call.context();
    let iterator =
        call.service.get_shard_iterator(&context, GetShardIterator { stream, shard: request.shard_id, start });
    let pages = call.service.follow(&context, iterator.await?).await?;

    let accepts_compressed = call.accepts_compressed;
    let messages = pages.map_ok(move |page| {
        page.grant
            .iter()
            .filter(|_| accepts_compressed)
            .for_each(|grant| grant.resize(page.records.chunks.list_bytes()));
        stream::iter(split(page).map(move |part| message(part, is_packed, accepts_compressed)))
    });
    Ok(messages.try_flatten().map_err(<CallError as From<ApiError>>::from))
}

/// At least one part. Each holds as much as a list may hold once it is expanded.
fn split(page: FollowPage) -> impl Iterator<Item = FollowPage> {
    let mut rest = Some(page);
    std::iter::from_fn(move || {
        let page = rest.as_mut()?;
        let Some(chunks) = page.records.chunks.split_off_first(CHUNK_LIST_BYTES_MAX) else { return rest.take() };
        let span = page.records.chunks.last()?.arrival.millis_since(chunks.last()?.arrival);
        Some(FollowPage {
            records: ReadRecords { epoch: page.records.epoch, chunks },
            millis_behind_latest: page.millis_behind_latest.saturating_add(span).max(1),
            child_shards: Vec::new(),
            trimmed: page.trimmed.take(),
            grant: page.grant.clone(),
        })
    })
}

fn message(page: FollowPage, is_packed: bool, accepts_compressed: bool) -> Result<Message, ApiError> {
    let FollowPage { mut records, millis_behind_latest, child_shards, trimmed, grant } = page;
    if !accepts_compressed {
        records.chunks = records.chunks.expand()?;
    }
    let (records, packed) = wire::records_out(records, is_packed || accepts_compressed)?;
    let packed = packed.unwrap_or_default();
    let fields = FollowResponse {
        records,
        millis_behind_latest,
        child_shards: child_shards.into_iter().map(wire::child_out).collect(),
        sequence_number_base: packed.sequence_number_base,
        trimmed: trimmed.map(wire::gap_out),
        ..FollowResponse::default()
    };
    Ok(Message { fields, lists: packed.chunks, grant })
}
