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
use futures::StreamExt;
use futures::future::{OptionFuture, maybe_done};
use futures::stream::BoxStream;
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::type_config::TypeConfigExt;
use std::collections::VecDeque;
use tokio::sync::mpsc;
use tokio::task::coop::unconstrained;

/// The requests whose responses the transport has not taken yet.
const REQUESTS_MAX: usize = 64;

/// openraft's `stream_append` would also wake the reader of the responses for each request, and with it a second thread.
pub(crate) fn append_stream(group: Group, messages: BoxStream<'static, Bytes>) -> ReplicaResponses {
    let (responses, mut received) = mpsc::channel(REQUESTS_MAX);
    drop(RaftTypes::spawn(async move {
        tokio::select! {
            biased;
            () = responses.closed() => {}
            () = serve(&group, messages, &responses) => {}
        }
    }));
    futures::stream::poll_fn(move |context| received.poll_recv(context)).boxed()
}

/// Passes the requests to openraft in order, without waiting for their syncs. Ends after the first that fails.
async fn serve(
    group: &Group,
    messages: BoxStream<'static, Bytes>,
    responses: &mpsc::Sender<Result<Bytes, ReplicaError>>,
) {
    let requests = futures::stream::unfold(Some(messages), move |messages| async move {
        let mut messages = messages?;
        // Reserved first, so that an unread response never holds up an admission, for which other groups queue.
        let place = responses.reserve().await.ok()?;
        let request = request(group, messages.next().await?).await;
        let rest = request.is_ok().then_some(messages);
        Some(((request, place), rest))
    });
    let mut requests = requests.fuse().boxed();

    let mut pending = VecDeque::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(pending.front_mut()) => {}
            Some((request, place)) = requests.next() => {
                let mut response = Box::pin(maybe_done(async move { (append(group, request).await, place) }));
                // The first poll sends the request. A yield here would let the next one overtake it.
                let _ = futures::poll!(unconstrained(&mut response));
                pending.push_back(response);
                continue;
            }
            else => return,
        }

        let oldest = pending.pop_front().and_then(|mut oldest| oldest.as_mut().take_output());
        let (response, place) = oldest.expect("the oldest request has its response");
        let is_accepted = matches!(response, Ok(Ok(_)));
        place.send(response.map(|response| append_response(KIND_APPEND, &response)));
        if !is_accepted {
            return;
        }
    }
}

async fn append(
    group: &Group,
    request: Result<AppendEntriesRequest<RaftTypes>, ReplicaError>,
) -> Result<AppendResult<RaftTypes>, ReplicaError> {
    group.raft().append_entries(request?).await.map_err(stopped)
}

/// Decodes and admits `message`.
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
    let bytes: usize = commands().sum();
    crate::metrics::entry_received_bytes().increment(bytes as u64);
    let admission = group.admit_replicated(bytes).await.map_err(stopped)?;
    for entry in &mut request.entries {
        if let EntryPayload::Normal(command) = &mut entry.payload {
            command.admission = Some(admission.clone());
        }
    }
    Ok(request)
}
