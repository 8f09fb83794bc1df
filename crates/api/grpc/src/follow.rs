//! Follow: streams a shard's records as they are committed.

mod body;
mod messages;

pub(crate) use body::FollowBody;

use crate::call::Call;
use crate::errors::CallError;
use crate::follow::body::Message;
use crate::streaming::send_all;
use crate::wire;
use anabranch_api::{ApiError, FollowPage, FollowPages, GetShardIterator, ReadRecords};
use anabranch_proto::latest::FollowRequest;
use futures::{TryStreamExt, stream};
use tokio::sync::mpsc;
use tonic::Status;

/// Starts to read at the requested position.
///
/// # Errors
/// Those of GetShardIterator, and invalid fields.
pub(crate) async fn begin(call: &Call, request: FollowRequest) -> Result<FollowPages, CallError> {
    let stream = wire::stream_in(request.stream)?;
    let start = wire::position_in(request.position)?;
    let context = call.context();
    let iterator =
        call.service.get_shard_iterator(&context, GetShardIterator { stream, shard: request.shard_id, start });
    Ok(call.service.follow(&context, iterator.await?).await?)
}

/// Sends `pages` to the end of the shard. `is_packed` says whether the client accepts chunks.
///
/// # Errors
/// Those of [`send_all`].
pub(crate) async fn run(
    call: Call,
    pages: FollowPages,
    is_packed: bool,
    queue: mpsc::Sender<Message>,
) -> Result<(), Status> {
    let bytes_max = call.shared.options.limits.follow_bytes;
    let split = |page: FollowPage| {
        let records = match page.records {
            records if call.accepts_compressed => records,
            ReadRecords::Packed { epoch, chunks } if is_packed => {
                ReadRecords::Packed { epoch, chunks: chunks.expand()? }
            }
            records => ReadRecords::Unpacked(records.unpack()?),
        };
        Ok::<_, ApiError>(stream::iter(messages::split(FollowPage { records, ..page }, bytes_max).map(Ok)))
    };
    let messages = pages.and_then(|page| std::future::ready(split(page))).try_flatten();
    send_all(&call, messages.map_err(<CallError as From<ApiError>>::from), &queue).await
}
