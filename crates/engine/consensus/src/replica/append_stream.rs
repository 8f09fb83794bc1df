//! The receiving side of an append stream.
//!
//! Entries pass the same admission as proposals on the leader: the log must have space, and the in-flight limit
//! applies. openraft therefore never blocks on a full log. A follower with a full log still flushes, purges, votes and
//! receives heartbeats, and it resumes once it has space.

use crate::group::Group;
use crate::message::response::append_response;
use crate::message::{KIND_APPEND, decode_append_request};
use crate::raft_types::RaftTypes;
use crate::replica::{ReplicaError, ReplicaResponses, stopped};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The error that ended the stream.
type End = Arc<Mutex<Option<ReplicaError>>>;

pub(crate) fn append_stream(group: Group, messages: BoxStream<'static, Bytes>) -> ReplicaResponses {
    let end = End::default();
    // openraft's task would hold the request stream until the next message. Release it when the responses are dropped.
    let (responses_live, responses_dropped) = oneshot::channel::<()>();
    let requests = requests(group.clone(), messages, Arc::clone(&end));
    let requests = requests.take_until(responses_dropped.map(drop));
    let responses = group.raft().stream_append(requests).map(|response| match response {
        Ok(response) => Ok(append_response(KIND_APPEND, &response)),
        Err(fatal) => Err(stopped(fatal)),
    });
    let error = futures::stream::once(async move { end.lock().take() }).filter_map(|end| async { end.map(Err) });
    let responses = responses.chain(error);
    let responses = responses.map(move |response| {
        let _live = &responses_live;
        response
    });
    responses.boxed()
}

/// Decodes and admits the requests in `messages`. Ends at the first error.
fn requests(
    group: Group,
    messages: BoxStream<'static, Bytes>,
    end: End,
) -> impl Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + 'static {
    futures::stream::unfold((group, messages, end), |(group, mut messages, end)| async {
        match request(&group, messages.next().await?).await {
            Ok(request) => Some((request, (group, messages, end))),
            Err(rejected) => {
                *end.lock() = Some(rejected);
                None
            }
        }
    })
}

async fn request(group: &Group, message: Bytes) -> Result<AppendEntriesRequest<RaftTypes>, ReplicaError> {
    let (envelope, mut request) = decode_append_request(message, KIND_APPEND)?;
    group.check_envelope(envelope)?;
    let commands = || {
        request.entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(command) => Some(command.bytes.len()),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        })
    };
    if commands().next().is_none() {
        return Ok(request);
    }
    let bytes = commands().sum();
    crate::metrics::entries_received(bytes);
    let admission = group.admit_replicated(bytes).await.map_err(stopped)?;
    for entry in &mut request.entries {
        if let EntryPayload::Normal(command) = &mut entry.payload {
            command.admission = Some(admission.clone());
        }
    }
    Ok(request)
}
